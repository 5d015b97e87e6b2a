/** Orders and divides the long test files by their committed durations. */
import { readFileSync, writeFileSync } from 'node:fs';
import type { Results } from './results.ts';

/** Seconds by path. */
export type Durations = Record<string, number>;

const FILE = new URL('durations.json', import.meta.url);
/** For a file that has not been measured. */
const ASSUMED_SECONDS = 100;

export const readDurations = (): Durations => JSON.parse(readFileSync(FILE, 'utf8')) as Durations;

/** Takes the durations of the files that have passed, and forgets those that are not among `files`. */
export function recordDurations(files: readonly string[], results: Results): void {
  const before = readDurations();
  const entries = files.map((file) => [
    file,
    results[file]?.passed ? results[file].seconds : before[file],
  ]);
  writeFileSync(FILE, `${JSON.stringify(Object.fromEntries(entries), null, 2)}\n`);
}

const secondsOf = (file: string, durations: Durations): number =>
  durations[file] ?? ASSUMED_SECONDS;

export const slowestFirst = (files: readonly string[], durations: Durations): string[] =>
  files.toSorted().sort((a, b) => secondsOf(b, durations) - secondsOf(a, durations));

/** Divides the files into parts of about equal duration, in the same way on every machine. */
export function shardsOf(
  files: readonly string[],
  durations: Durations,
  count: number,
): string[][] {
  const shards = Array.from({ length: count }, () => ({ files: [] as string[], seconds: 0 }));
  for (const file of slowestFirst(files, durations)) {
    const shortest = shards.reduce((a, b) => (b.seconds < a.seconds ? b : a));
    shortest.files.push(file);
    shortest.seconds += secondsOf(file, durations);
  }
  return shards.map((shard) => shard.files);
}
