/**
 * What follows from a series of looks at the source. A shutdown checkpoint at the end of the
 * received WAL is the source's last word only if the source has not run since. The leading agent
 * knows that if it has looked without a gap since it last saw the source run.
 */
import type { OtherStandby, SourceAnswer, SourceState } from '../../model/adoption.ts';

export interface Sight {
  state: SourceState;
  /** Present if the source has answered. */
  answer?: SourceAnswer;
  /** The error, for the states `unusable` and `silent`. */
  why?: string;
}

export interface Watch {
  sight: Sight;
  /** When `sight.state` began, and when the source was last not silent, in monotonic ms. */
  since: number;
  heardAt: number;
  /** The source's last answer. */
  last: SourceAnswer | null;
  /** Whether it is known that the source has not started since `last`. */
  unbroken: boolean;
  /** Whether it was seen stopped since `last`. */
  wasStopped: boolean;
  /** All other standbys that it has had. */
  standbys: OtherStandby[];
}

/** After a longer time without news, the source may have started and stopped unseen. */
export const GAP_MS = 5_000;
const STANDBYS_KEPT = 32;

export function withSight(before: Watch | null, sight: Sight, now: number): Watch {
  const { state, answer } = sight;
  const known = before?.standbys ?? [];
  const added = (answer?.standbys ?? []).filter(
    (one) => !known.some(({ name, address }) => name === one.name && address === one.address),
  );
  const common = {
    sight,
    since: before?.sight.state === state ? before.since : now,
    heardAt: state === 'silent' ? (before?.heardAt ?? -Infinity) : now,
    standbys: [...known, ...added].slice(-STANDBYS_KEPT),
  };
  if (answer !== undefined) return { ...common, last: answer, unbroken: true, wasStopped: false };
  if (before === null) return { ...common, last: null, unbroken: false, wasStopped: false };
  const mayHaveStarted =
    now - before.heardAt > GAP_MS ||
    state === 'unusable' ||
    (state === 'busy' && before.wasStopped);
  return {
    ...common,
    last: before.last,
    unbroken: before.unbroken && !mayHaveStarted,
    wasStopped: before.wasStopped || state === 'stopped',
  };
}
