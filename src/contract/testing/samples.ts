import { readFileSync } from 'node:fs';

export const COMMITS = [
  '546ee18',
  'e0737a87',
  '6e4bce50',
  '766d79d2',
  'b3f195a2',
  '1d956de4',
  '3e194bf2',
];

/**
 * Documents and messages that the release at this commit has written, with each field that
 * occurred. Only paths, keys, passwords and the names of machines were replaced.
 */
export const writtenBy = (commit: string) =>
  readFileSync(new URL(`../testdata/${commit}.jsonl`, import.meta.url), 'utf8')
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
