/** What sessions record, and what the checks find in it. */

/** A stretch of the one clock that all sessions share. */
export interface Span {
  start: number;
  end: number;
}

/** A transaction, or a statement outside a transaction block. */
export interface Operation extends Span {
  id: number;
  kind: string;
  session: number;
  /** When the statement that commits was sent. */
  commit: number;
  outcome: 'committed' | 'failed' | 'unknown';
  /** A failed operation without an error was rolled back on purpose. */
  error?: { code: string; message: string };
  /** The SQLSTATEs with which it may fail although no server has stopped. */
  mayFail?: readonly string[];
}

/** Operations in the order of their ends, each with the facts that its workload has noted. */
export type History<Facts = unknown> = readonly (Operation & Facts)[];

export interface Finding {
  check: string;
  message: string;
}

/** The code of an error that has ended the connection without a SQLSTATE, or because its server has stopped. */
export const LOST = 'lost connection';
/** The errors that the death of a server may cause. */
export const AFTER_KILL = ['40001', '08007', LOST];
/** The code of a statement that was never answered. */
export const SILENCE = 'silence';

export const nameOf = ({ kind, id, outcome }: Operation): string => `${kind} ${id} (${outcome})`;

export const findingIf = (isWrong: boolean, check: string, message: string): Finding[] =>
  isWrong ? [{ check, message }] : [];
