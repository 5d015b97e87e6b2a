/** The messages between the driver and its clients, sent over Node's IPC channel. */
import type { Target } from '../../test/support/connect.ts';
import type { Ack, BankSum, OpenSpan, RowRead } from '../history.ts';

/** How a member or a router is reached: by its address, or by the folder of its socket. */
export interface Place extends Target {
  name: string;
}

/** A command to a client. `session` is the number in the rows that it inserts. */
export type ClientCommand = { kind: 'start'; places: Place[]; session: number } | { kind: 'stop' };

/**
 * A message from a client: repeatedly the number of commits acknowledged so far, and after a
 * stop the complete history.
 */
export type ClientMessage =
  | { kind: 'count'; acks: number }
  | { kind: 'history'; history: ClientHistory };

export interface ClientHistory {
  acks: Ack[];
  /** This field, `sights` (rows read) and `sums` are filled only by the watcher. */
  open: OpenSpan[];
  sights: RowRead[];
  sums: { looked: number; wrong: BankSum[] };
  /** The number of completed transfers. Only the load clients count them. */
  transfers: number;
  /** Statements that failed or have an unknown outcome, counted by message. */
  errors: Record<string, number>;
}

export const emptyHistory = (): ClientHistory => ({
  acks: [],
  open: [],
  sights: [],
  sums: { looked: 0, wrong: [] },
  transfers: 0,
  errors: {},
});

/** CLOCK_MONOTONIC in ms, which is the same in all processes of the machine. */
export const clock = (): number => Number(process.hrtime.bigint()) / 1e6;

export const LOG_TABLE = 'chaos_log';
export const BANK_TABLE = 'chaos_bank';
export const ACCOUNTS = 30;
export const BALANCE = 100;
