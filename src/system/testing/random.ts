/** Random numbers for tests. They depend only on the seed of the run (see vitest.config.ts). */
export const SEED = Number(process.env['SEED'] ?? 1);

/** A small, fast, seeded random number generator (mulberry32). Returns an integer in [0, limit). */
export function seeded(seed: number): (limit: number) => number {
  let state = seed >>> 0;
  return (limit) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) % limit;
  };
}
