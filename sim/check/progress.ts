/**
 * The check of progress: once the faults have ended, a majority gets a primary, even if the other
 * hosts never return. Whether there is such a majority is read from the disks, not from reports.
 */
import { hasQuorum } from '../../src/decide/group/commit-safety.ts';
import { acceptsLostCommits } from '../../src/model/commit.ts';
import type { GroupRecord, MemberRecord } from '../../src/model/record.ts';
import { Violation } from '../kernel/violation.ts';
import { timelineOf, type Wal } from '../model/wal.ts';
import type { Data } from '../world/disks.ts';
import type { World } from '../world/world.ts';

/** An election may wait 60 s for a member, and 10 s after a failed promotion. */
const ELECTION_MS = 90_000;
/** The first commit may need a member that is being drained, or waits for its next repair. */
const COMMIT_MS = 1_200_000;
/** For how long the check goes on without a majority that is owed a primary. */
const IN_VAIN_MS = 20_000;
/** Commits that are on their way when the faults end prove nothing. */
const GRACE_MS = 1_000;
const LOOK_MS = 250;

interface Survivor {
  member: MemberRecord;
  data: Data;
}

/** Runs until a commit is acknowledged, or it is clear that none is owed. */
export async function checkProgress(world: World): Promise<void> {
  const { clock, invariants } = world;
  await clock.run(clock.now + GRACE_MS);
  const last = invariants.acknowledged.at(-1);
  const at = { owed: clock.now, excused: clock.now, served: clock.now };
  while (clock.now - at.owed < IN_VAIN_MS) {
    await clock.run(clock.now + LOOK_MS);
    if (hasPrimary(world)) {
      if (invariants.acknowledged.at(-1) !== last) return;
      at.served = clock.now;
    }
    const majority = owedTo(world);
    at[majority === null ? 'excused' : 'owed'] = clock.now;
    if (clock.now - Math.max(at.excused, at.served) > ELECTION_MS)
      throw new Violation('progress', `${majority} have had no primary for ${ELECTION_MS} ms`);
    if (clock.now - at.excused > COMMIT_MS)
      throw new Violation('progress', `${majority} have committed nothing for ${COMMIT_MS} ms`);
  }
}

const hasPrimary = ({ disks, store }: World): boolean =>
  disks.servers.some(
    ({ open, member }) => open && member === store.documents.record?.value.primary,
  );

const isMostOf = (all: readonly string[], has: (one: string) => boolean): boolean =>
  all.filter(has).length > all.length / 2;

/** The names of the members that are owed a primary; null if the group may be without one. */
function owedTo(world: World): string | null {
  const record = world.store.documents.record?.value;
  if (record?.systemIdentifier == null || world.spec.failover !== 'automatic') return null;
  if (record.pausedSince !== undefined || record.restore !== undefined) return null;
  const votes = (host: string): boolean =>
    !world.off.has(host) && world.raftDisks.get(host)?.doubted !== true;
  if (!isMostOf(world.voters, votes)) return null;
  const survivors = survivorsOf(world, record);
  const names = survivors.map(({ member }) => member.name);
  const sets = [record.voters, record.voterChange?.to ?? []].filter((set) => set.length > 0);
  if (!sets.every((set) => isMostOf(set, (name) => names.includes(name)))) return null;
  // Without a quorum, only those that have accepted writes are sure to have all commits.
  const { promotion, primary } = record;
  const writers = promotion?.predecessors.map(({ member }) => member) ?? [primary!];
  if (promotion?.phase === 'promote') writers.push(promotion.candidate);
  const isAway = (name: string): boolean => !names.includes(name);
  if (!hasQuorum(record) && !acceptsLostCommits(world.spec) && writers.some(isAway)) return null;
  const [best] = survivors.toSorted(
    ({ data: { wal: a } }, { data: { wal: b } }) =>
      timelineOf(b) - timelineOf(a) || b.length - a.length,
  );
  if (best === undefined) return null;
  // A primary needs no lease until a first replica has joined, so nobody may replace it before.
  const writer = (record.promotion ?? record).primary;
  const hasRival = Object.values(record.members).some(
    ({ name, role, goal, joined, former }) =>
      name !== writer && role !== 'logger' && goal.kind !== 'remove' && (joined || former),
  );
  const canBePromoted = ({ member, data: { wal } }: Survivor): boolean =>
    member.role === 'replica' &&
    (hasRival || member.name === writer) &&
    world.spec.members[member.name]?.promote !== false &&
    isPrefix(wal, best.data.wal) &&
    wal.length >= best.data.oldest;
  return survivors.some(canBePromoted) ? names.join(', ') : null;
}

const isPrefix = (part: Wal, whole: Wal): boolean => whole[part.length - 1] === part.at(-1);

/** The members on hosts with power whose WAL is intact. */
function survivorsOf(world: World, record: GroupRecord): Survivor[] {
  const { strays, joined } = world.invariants;
  return world.disks.inUse().flatMap(({ host, marker, data }) => {
    const member = record.members[marker.member];
    if (member?.host !== host || world.off.has(host) || member.role === 'standby') return [];
    if (member.stoppedSince !== undefined || member.goal.kind === 'remove') return [];
    // Wiped, half rewound or half copied.
    if (marker.incarnation === 0 || data === null || data.wal.length === 0) return [];
    if ([...strays].some((stray) => data.wal.includes(stray))) return [];
    // Data that await their repair are intact, unless they belong to another history. Without
    // voters, nothing bounds the commits that they lack.
    // Nobody can vouch for new data that were absent when the primary started again in place.
    const mayBeForeign =
      !joined.has(`${member.name}/${marker.incarnation}`) ||
      world.reverted ||
      record.restores !== undefined ||
      !record.voters.includes(member.name);
    return marker.incarnation < member.incarnation && mayBeForeign ? [] : [{ member, data }];
  });
}
