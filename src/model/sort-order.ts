/** Tells which members sort text in another order than their indexes were built for. Pure. */
import type { MemberProblem } from './report.ts';

type Troubled = { problems: readonly MemberProblem[] } | null | undefined;

export const isResorted = (member: Troubled): boolean =>
  member?.problems.some(({ code }) => code === 'sort-order-changed') === true;

/** Whether a standby can miss rows that its primary finds. If both have changed, neither is better. */
export const missesRows = (standby: Troubled, primary: Troubled): boolean =>
  isResorted(standby) && !isResorted(primary);
