/** Tells which members sort text in another order than their indexes were built for. Pure. */
import type { MemberReport } from './report.ts';

type Seen = Pick<MemberReport, 'problems' | 'sortsAsRecorded'> | null;

export const isResorted = (member: Seen): boolean =>
  member?.problems.some(({ code }) => code === 'sort-order-changed') === true;

/**
 * Whether a standby can miss rows that another member is known to find. If the primary has changed
 * too, none is better.
 */
export const missesRows = (standby: Seen, primary: Seen, all: readonly Seen[]): boolean =>
  isResorted(standby) && !isResorted(primary) && all.some((one) => one?.sortsAsRecorded === true);
