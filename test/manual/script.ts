/**
 * A page's script adds what only its prose says. A command without a note runs as it is printed,
 * and has to succeed. The shell code of scripts can use the functions of shell.sh.
 */
import type { Excerpt } from './output.ts';
import type { Piece } from './page.ts';
import type { Reader } from './reader.ts';

/** Shell code for the first machine, or a function for anything else. */
export type Action = string | ((reader: Reader) => Promise<unknown>);

export interface Note extends Excerpt {
  /** The note concerns the next piece that contains this text. */
  at: string;
  /** Why the piece can't run here. */
  skip?: string;
  /** A program without which this piece alone is skipped. */
  needs?: string;
  before?: Action;
  /** The file $PRINTED has the output of the piece. */
  after?: Action;
  /** The machines on which it runs, instead of the first. */
  on?: string[];
  /** The values of placeholders. The shell expands them. */
  values?: Record<string, string>;
  /** What the page prints in the place of these values, which the shell expands, in the output. */
  shownAs?: Record<string, string>;
  /** The command that gets the piece on its standard input. */
  into?: string;
  /** The manifest to which the piece is added, and the keys that lead to its place. */
  addTo?: [file: string, ...keys: string[]];
  /** A line that the reader types at the terminal. */
  answer?: string;
  /** The command does not end by itself, and is stopped when this one succeeds. */
  until?: string;
  shows?: RegExp;
}

export interface Script {
  page: string;
  /** What the page expects the reader to have. */
  given?: Action;
  /** Lines that the page's blocks of output leave out, unless a note has its own. */
  omit?: RegExp;
  notes: Note[];
}

/** Pages that are followed one after the other on the same machines. */
export interface Sitting {
  /** The machines by the names of their hosts. The default is one machine. */
  machines?: Record<string, string>;
  programs?: string[];
  /** Whether it injects no faults, and needs psql only where a note says so. */
  isMinimal?: boolean;
  /** Whether a full build of PostgreSQL 18 is needed. Its programs are in $FULL_BUILD. */
  fullBuild?: boolean;
  /** The major version whose full build each machine has in the place of Debian's package. */
  installed?: number;
  scripts: Script[];
}

export type Step = Piece & Omit<Note, 'at'>;

/** Pairs the pieces with their notes. Throws if the notes do not fit the page. */
export function stepsOf(pieces: readonly Piece[], notes: readonly Note[]): Step[] {
  const left = [...notes];
  const steps = pieces.map((piece): Step => ({
    ...piece,
    ...(left[0] !== undefined && piece.text.includes(left[0].at) ? left.shift() : {}),
  }));
  if (left[0] !== undefined) throw new Error(`the page has no further "${left[0].at}"`);
  for (const { language, text, skip, into, addTo, values = {} } of steps) {
    if (language !== 'sh' && (skip ?? into ?? addTo) === undefined)
      throw new Error(`this block is neither used nor listed with a reason:\n${text}`);
    const unknown = Object.keys(values).find((name) => !text.includes(name));
    if (unknown !== undefined) throw new Error(`there is no "${unknown}" in:\n${text}`);
  }
  return steps;
}
