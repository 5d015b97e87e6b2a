/**
 * Determines when to decide about a group again if no report arrives before: the mere passing of
 * time can make a rule apply.
 */
import { leaseOverMs, type DecisionInput } from './context.ts';

/** The longest time between two decisions. */
export const ROUND_MS = 1_000;
/** The interval during a promotion, when several timeouts expire within one second. */
const PROMOTION_ROUND_MS = 100;

/**
 * The milliseconds until the next decision is due. That is after ROUND_MS, or earlier if a member
 * has then been silent for long enough to be considered lost.
 */
export function nextDecisionIn({
  spec,
  record,
  seen,
  now,
  leaderFor,
}: Pick<DecisionInput, 'spec' | 'record' | 'seen' | 'now' | 'leaderFor'>): number {
  if (record?.promotion != null) return PROMOTION_ROUND_MS;
  const patience = [
    leaseOverMs(spec, record),
    spec.electionTimeoutMs,
    spec.electionTimeoutMs + spec.electionDelayMs,
  ];
  const silences = [leaderFor, ...Object.values(seen).map(({ at }) => now - at)];
  let next = ROUND_MS;
  for (const silence of silences)
    for (const ms of patience) if (ms > silence) next = Math.min(next, Math.ceil(ms - silence));
  return next;
}
