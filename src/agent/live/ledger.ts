/** Adds changes of primary to a group's document. Pure. */
import type { ChangeOfPrimary, ChangesOfPrimary } from '../../model/live.ts';

/** How many changes a group's document has in full. */
export const CHANGES_KEPT = 20;

export const NO_CHANGES: ChangesOfPrimary = { counts: { failover: 0, switchover: 0 }, latest: [] };

/**
 * A term has one primary, so a change counts only if its term is later than all that are known,
 * whichever agent adds it and however often. One that is known may still gain phases.
 * @returns `known` itself if the change adds nothing
 */
export function withChange(known: ChangesOfPrimary, change: ChangeOfPrimary): ChangesOfPrimary {
  const { counts, latest } = known;
  if (change.term > (latest.at(-1)?.term ?? 0))
    return {
      counts: { ...counts, [change.kind]: counts[change.kind] + 1 },
      latest: [...latest, change].slice(-CHANGES_KEPT),
    };
  const index = latest.findIndex(({ term }) => term === change.term);
  return change.phases.length > (latest[index]?.phases.length ?? Infinity)
    ? { counts, latest: latest.with(index, change) }
    : known;
}
