/**
 * Whether two values of plain data are equal, regardless of the order of their keys. Identical
 * objects are not compared in depth.
 * @param except keys of both objects whose values are not compared
 */
export function same(a: unknown, b: unknown, except?: readonly string[]): boolean {
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false;
  if (Array.isArray(a) !== Array.isArray(b)) return false;
  if (Array.isArray(a) && Array.isArray(b)) {
    if (a.length !== b.length) return false;
    for (let i = 0; i < a.length; i += 1) if (!same(a[i], b[i])) return false;
    return true;
  }
  const one = a as Record<string, unknown>;
  const other = b as Record<string, unknown>;
  let keys = 0;
  for (const key in one) {
    if (except?.includes(key)) continue;
    keys += 1;
    const value = one[key];
    const second = other[key];
    const equal = value === second ? value !== undefined || key in other : same(value, second);
    if (!equal) return false;
  }
  if (except !== undefined) keys += except.filter((key) => key in other).length;
  return keys === Object.keys(other).length;
}

/** Keeps the result of a computation as long as its input stays the same. */
export class LastResult<T> {
  #last: { input: unknown; result: T } | null = null;

  of(input: unknown, compute: () => T): T {
    if (this.#last !== null && same(this.#last.input, input)) this.#last.input = input;
    else this.#last = { input, result: compute() };
    return this.#last.result;
  }
}
