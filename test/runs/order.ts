/** The order of the long test files: first those that concern the change, then all in turn. */
import { createHash } from 'node:crypto';
import { basename, dirname } from 'node:path';

export interface Change {
  /** The number of commits in the history. */
  commits: number;
  /** The files that have changed, the latest first, and then the tests that read one of them. */
  files: readonly string[];
  /** The files of each earlier commit. */
  history: readonly (readonly string[])[];
}

/** More would leave no time for the rotation. */
const MOST_CONCERNED = 10;

/** With this step, the starting points of any run of consecutive commits are spread evenly. */
const GOLDEN = (Math.sqrt(5) - 1) / 2;

/** The files in a fixed order that mixes their subjects, from the place that this commit gives. */
export function rotated(files: readonly string[], commits: number): string[] {
  const hash = (file: string): string => createHash('sha256').update(file).digest('hex');
  const mixed = [...files].sort((a, b) => (hash(a) < hash(b) ? -1 : 1));
  const first = Math.floor(((commits * GOLDEN) % 1) * mixed.length);
  return [...mixed.slice(first), ...mixed.slice(0, first)];
}

const wordsOf = (path: string): string[] =>
  path
    .replace(/^[^/]+\//, '')
    .replace(/\..*/, '')
    .split(/[/-]/)
    .map((word) => word.replace(/s$/, ''));

/**
 * How much a test concerns the changed code. The tests of whole clusters run the built programs, so
 * their imports do not tell. Their names do, and the commits that have changed both.
 */
function concern(test: string, code: readonly string[], history: Change['history']): number {
  const subject = wordsOf(`test/${basename(test)}`);
  const beside = code.some((file) => dirname(file) === dirname(test) && dirname(test) !== 'test');
  const named = code.some((file) => wordsOf(file).some((word) => subject.includes(word)));
  // A commit of many files says little about any two of them.
  const together = history
    .filter((files) => files.includes(test))
    .map((files) => files.filter((file) => code.includes(file)).length / files.length)
    .reduce((sum, share) => sum + share, 0);
  return Number(beside) + Number(named) / 2 + together;
}

export function inOrder(files: readonly string[], change: Change): string[] {
  const turns = rotated(files, change.commits);
  const changed = change.files.filter((file) => files.includes(file));
  const code = change.files.filter((file) => /(?<!\.test)\.tsx?$/.test(file));
  const concerned = turns
    .filter((file) => !changed.includes(file))
    .map((file) => ({ file, weight: concern(file, code, change.history) }))
    .filter(({ weight }) => weight > 0)
    .sort((a, b) => b.weight - a.weight)
    .slice(0, MOST_CONCERNED)
    .map(({ file }) => file);
  return [...new Set([...changed, ...concerned, ...turns])];
}

export interface Stages {
  first: string[];
  together: string[];
  last: string[];
}

/**
 * A file that runs alone can do so only before or after the others. It comes before them if it is
 * in the first fifth of the order, but only one does, or the others might never get their turn.
 */
export function stagesOf(order: readonly string[], alone: readonly string[]): Stages {
  const lone = order.filter((file) => alone.includes(file));
  const first = lone.slice(0, 1).filter((file) => order.indexOf(file) < order.length / 5);
  return {
    first,
    together: order.filter((file) => !alone.includes(file)),
    last: lone.slice(first.length),
  };
}
