/** Reads the pages of the reference. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/built.ts';

export const textOf = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** The parts of a page by the text of their headings. Each ends at the next heading of any level. */
export function sectionsOf(page: string): Map<string, string> {
  const [, ...parts] = page.replaceAll(/```[\s\S]*?```/g, '').split(/^#+ (.*)\n/m);
  return new Map(parts.flatMap((part, i) => (i % 2 === 0 ? [[part, parts[i + 1]!] as const] : [])));
}

/** The cells of the rows of all tables in `text`, without the tables' heads. */
export const rowsOf = (text: string): string[][] =>
  (text.match(/(?:^\|.*\n)+/gm) ?? []).flatMap((table) =>
    table
      .trimEnd()
      .split('\n')
      .slice(2)
      .map((row) =>
        row
          .split(/(?<!\\)\|/)
          .slice(1, -1)
          .map((cell) => cell.trim()),
      ),
  );

/** What stands in backticks. */
export const codeIn = (text = ''): string[] =>
  [...text.matchAll(/`([^`]+)`/g)].map((match) => match[1]!);
