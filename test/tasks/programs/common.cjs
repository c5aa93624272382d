// A module whose names Node does not find without running it.
const tasks = {
  double: (n) => n * 2,
  factor: 3,
  scale(n) {
    return n * this.factor
  },
}
module.exports = tasks
