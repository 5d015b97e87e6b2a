/** The property that no sound data are discarded, unless a person or a change of the primary asks for it. */
import type { GroupRecord } from '../../src/model/record.ts';
import type { World } from '../world/world.ts';

/**
 * Data are sound if their WAL is a prefix of their upstream's and the primary's, and the upstream
 * still has the rest.
 * @returns what is wrong with the new record, or null
 */
export function discardsSoundData(
  { disks }: World,
  before: GroupRecord | null,
  after: GroupRecord,
): string | null {
  if (before === null || before.term !== after.term || before.promotion !== null) return null;
  const folderOf = (name: string, incarnation: number | undefined) =>
    disks
      .inUse()
      .find(({ marker }) => marker.member === name && marker.incarnation === incarnation);
  for (const { name, goal, incarnation, reinitAttempts } of Object.values(before.members)) {
    const isRepaired = (after.members[name]?.reinitAttempts ?? 0) > reinitAttempts;
    if (!isRepaired || goal.kind !== 'follow') continue;
    const { member: upstream } = goal.upstream;
    const own = folderOf(name, incarnation)?.data;
    const source = folderOf(upstream, before.members[upstream]?.incarnation)?.data;
    if (own == null || source == null || !own.standbySignal) continue;
    // It may have followed an upstream that somebody has promoted by hand.
    if (upstream !== before.primary && !source.standbySignal) continue;
    const end = own.wal.length;
    // After a failover, both may have WAL from after the fork.
    const { primary } = before;
    const history = primary && folderOf(primary, before.members[primary]?.incarnation)?.data;
    if (history && own.wal[end - 1] !== history.wal[end - 1]) continue;
    if (end >= source.oldest && own.wal[end - 1] === source.wal[end - 1])
      return `${name} is reinitialized, although it can continue from ${upstream} at ${end}`;
  }
  return null;
}
