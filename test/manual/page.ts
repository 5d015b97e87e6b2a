/** Finds what a page prints for its reader to type or save. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/built.ts';

/** One shell command, or a whole block in another language. */
export interface Piece {
  language: string;
  text: string;
  /** What the page shows as its output, and the number of that block (output.ts). */
  output?: { number: number; text: string };
}

/** Removes the comments of shell, YAML and SQL, which are translated. */
export const withoutComments = (text: string): string =>
  text.replaceAll(/('[^'\n]*'|"[^"\n]*")|(?:^| +)(?:#|--) .*/gm, '$1');

/** A line continues a command if it is indented, ends a loop, or belongs to a here-document. */
const COMMAND = /^(?:.*<<'(\w+)'\n[^]*?\n\1$|.+)(?:\n(?: .*|done\b.*))*/gm;

/** Blocks without a language are left out: they show the files of other programs. */
export function piecesIn(markdown: string): Piece[] {
  const pieces: Piece[] = [];
  let outputs = 0;
  for (const [, indent, language, body] of markdown.matchAll(/^( *)```(.*)\n([^]*?)^\1```$/gm)) {
    const block = body!.replaceAll(new RegExp(`^${indent}`, 'gm'), '').replace(/\n$/, '');
    if (language === 'output') {
      const [heading = '', command = ''] = /^\$ (.*)\n?/.exec(block) ?? [];
      const piece = pieces.findLast(
        ({ text }) => withoutComments(text) === (command || withoutComments(text)),
      );
      if (piece === undefined) throw new Error(`no command precedes this output:\n${block}`);
      piece.output = { number: outputs++, text: block.slice(heading.length) };
    } else if (language === 'sh')
      pieces.push(...(block.match(COMMAND) ?? []).map((text) => ({ language, text })));
    else if (language !== '') pieces.push({ language: language!, text: block });
  }
  return pieces;
}

export const piecesOf = (page: string): Piece[] => piecesIn(readFileSync(join(ROOT, page), 'utf8'));
