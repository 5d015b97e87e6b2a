/**
 * A block in the language `output` shows what a command prints: the one before it, or an earlier
 * one that its first line names after `$ `. With CAPTURE=1, the tests write these blocks. Otherwise
 * they check that the command still prints something like it.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/built.ts';

/** Which part of the output a page shows. */
export interface Excerpt {
  /** This many lines from the beginning, or if negative from the end. */
  lines?: number;
  /** Lines that are left out. */
  omit?: RegExp;
}

const BLOCK = /^( *)```output\n(?:\1(\$ .*\n))?[^]*?^\1```$/gm;

/** What differs between the test's machines and a reader's, or must not be printed. */
const REPLACED: [RegExp, string][] = [
  [/\r/g, ''],
  [/\/\S*\/pgorbit-lab-\w+\/shared/g, '/mnt/backups'],
  [/(--join pgorbit\S{12})\S+/g, '$1…'],
  [/(postgresql:\/\/\w+:)[^@]+@/g, '$1PASSWORD@'],
  [/\/srv\/reader/g, '/root'],
  [/(?<=PGPASSWORD=).*/g, 'PASSWORD'],
  // The lines of progress, and the echo of an answer that was typed ahead.
  [/^(\[ *[\d.]+ s\] .*|y)\n/gm, ''],
  [/%2Fsrv%2Freader/g, '%2Froot'],
  [/ +$/gm, ''],
];

export function excerptOf(printed: string, { lines, omit }: Excerpt = {}): string {
  const text = REPLACED.reduce((rest, [from, to]) => rest.replaceAll(from, to), printed);
  const all = text
    .replace(/^\n+/, '')
    .trimEnd()
    .split('\n')
    .map((line) => (omit?.test(line) ? '…' : line))
    .filter((line, i, list) => line !== '…' || list[i - 1] !== '…');
  if (lines === undefined || all.length <= Math.abs(lines)) return all.join('\n');
  return (lines < 0 ? ['…', ...all.slice(lines)] : [...all.slice(0, lines), '…']).join('\n');
}

/** Replaces the block with this number, from 0. */
export function withOutput(markdown: string, number: number, output: string): string {
  let seen = 0;
  return markdown.replaceAll(BLOCK, (block, indent: string, heading = '') =>
    seen++ === number
      ? `\`\`\`output\n${heading}${output}\n\`\`\``.replaceAll(/^(?=.)/gm, indent)
      : block,
  );
}

export function writeOutput(page: string, number: number, output: string): void {
  for (const file of [page, page.replace('.md', '.zh-CN.md')].map((one) => join(ROOT, one)))
    if (existsSync(file))
      writeFileSync(file, withOutput(readFileSync(file, 'utf8'), number, output));
}

const wordsIn = (text: string): Set<string> => new Set(text.match(/\b[A-Za-z]{4,}\b/g));

/**
 * The words of a block that the command no longer prints, if they are more than a quarter of it.
 * Fewer can depend on the moment, such as the state of a replica.
 */
export function outdatedWords(shown: string, printed: string): string[] {
  const [expected, found] = [wordsIn(shown), wordsIn(excerptOf(printed))];
  const missing = [...expected].filter((word) => !found.has(word));
  return missing.length > expected.size / 4 ? missing : [];
}
