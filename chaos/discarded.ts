/** Checks that no member has got a new copy of the data without evidence against its own. Pure. */
import { isGentle, losesDisk, type FaultKind } from './faults/plan.ts';

export interface Holdings {
  term: number;
  /** By member: what tells its data directory from a later copy. A rewind keeps the directory. */
  directories: Readonly<Record<string, string>>;
}

/**
 * A lost disk is evidence. So is a failover for the former primaries, whose history may have
 * diverged. After crashes and partitions, that of any member may have.
 * @param primaries the members that have been the primary in the round
 */
export function discardedData(
  faults: readonly FaultKind[],
  before: Holdings,
  after: Holdings,
  primaries: ReadonlySet<string>,
): string[] {
  const hasNewTerm = after.term !== before.term;
  if (faults.some(losesDisk) || (hasNewTerm && !faults.every(isGentle))) return [];
  return Object.keys(before.directories)
    .filter((member) => before.directories[member] !== after.directories[member])
    .filter((member) => !(hasNewTerm && primaries.has(member)))
    .map((member) => `the sound data of ${member} were discarded for a new copy`);
}
