/** What a member's agent still does while the group is paused. Pure. */
import type { GroupRecord } from '../model/record.ts';
import type { Orders, Pause } from './orders.ts';
import type { Rest } from './loop.ts';

export function pauseOf(
  { pausedSince, operation, members }: GroupRecord,
  member: string,
): Pause | undefined {
  if (pausedSince === undefined) return undefined;
  const replaces = operation !== null && operation.kind !== 'restart' && 'current' in operation;
  // A copy that `reinit` has begun continues without its operation.
  const own = members[member];
  const copies = own?.joined === false && own.reinit?.incarnation === own.incarnation;
  return { since: pausedSince, isWaived: copies || (replaces && operation.current === member) };
}

/**
 * The steps that keep a running server safe and in line with its primary. `stop` ends a server that
 * has no lease, runs in the wrong role or on replaced data, or is to be restarted on request.
 */
const ALWAYS: ReadonlySet<string> = new Set([
  'nothing',
  'stop',
  'configure',
  'mark-term',
  'set-up-accounts',
  'sync-slots',
  'take-image',
  'follow',
  'tune',
]);

/**
 * Returns `step`, unless a pause holds it back. Goals other than `primary` and `follow` belong to a
 * request or a promotion, which is completed. A server is started once for each request.
 */
export function unlessPaused<S extends { do: string }>(
  step: S,
  { pause, goal, record }: Pick<Orders, 'pause' | 'goal' | 'record'>,
  { startedFor }: { startedFor: number },
): S | Rest {
  if (pause === undefined || pause.isWaived || ALWAYS.has(step.do)) return step;
  if (goal.kind !== 'primary' && goal.kind !== 'follow') return step;
  return step.do === 'start' && startedFor < record.restarts
    ? step
    : { do: 'nothing', reached: false };
}
