/**
 * V8 stores a number as a small integer, as a double in an array, or boxed in an object of its own. Only speed tells them apart, but the
 * program's loops take five to ten times as long over the wrong form. So zmpi keeps three rules:
 *
 * 1. A whole number that the program gets is a small integer. A number from a `Float64Array` is not, so it passes through `unboxed`.
 * 2. An array of numbers that the program gets holds small integers or doubles, as one that it has made itself.
 * 3. No loop reads the program's arrays of numbers by index. Once an index has met a list such as `[1, 'a']`, V8 boxes all numbers of
 *    each array that comes there, for ever. An iterator, `at`, `every` and `slice` leave an array as it is.
 */

/** True if V8 can store the number as a small integer. */
export function isInt32(number: number): boolean {
  return Object.is(number | 0, number)
}

/** The same number. If it is whole, a loop that counts from it computes with integers. */
export function unboxed(number: number): number {
  return isInt32(number) ? number | 0 : number
}
