// TypeScript makes this of `export default (n) => n ** 3`.
Object.defineProperty(exports, '__esModule', { value: true })
exports.default = (n) => n ** 3
