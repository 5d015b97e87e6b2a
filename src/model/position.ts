/** Places in the WAL. */
import { number, object, text, type TypeOf } from './schema.ts';

/** A WAL position (LSN) and its timeline. */
export const walPosition = object({
  timeline: number,
  /** The LSN, written as `X/Y`. */
  lsn: text,
});
export type WalPosition = TypeOf<typeof walPosition>;

/** Where a timeline forks from its parent. */
export const timelineFork = object({
  timeline: number,
  /** The LSN of the fork, `X/Y`. */
  begin: text,
});
export type TimelineFork = TypeOf<typeof timelineFork>;

/** The end of the last transaction in an archive of this database system. */
export type ArchivedEnd = WalPosition & { systemIdentifier: string };
