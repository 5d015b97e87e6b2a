/**
 * How the other members get to the new system after the switch of a major upgrade. In a quorum
 * group, clients wait until enough of them have it.
 */
import type { Goal, GroupRecord, MemberRecord } from '../../model/record.ts';
import { traitsOf } from '../../model/storage.ts';
import type { LastUpgrade, UpgradeToFollow } from '../../model/upgrade.ts';
import { covers, isMember, type Context } from './context.ts';

/** How long commits wait for a replica, although loggers could acknowledge them. */
const LOGGERS_WAIT_MS = 60_000;

type Followers = Pick<LastUpgrade, 'pending' | 'loggersWait'>;

/** What the switch adds to the record, before it gives every member its next incarnation. */
export function followersAtSwitch({ record }: Context, primary: string): Followers {
  const others = Object.values(record.members).filter(({ name }) => name !== primary);
  const voters = others.filter(({ name }) => record.voters.includes(name));
  const has = (wanted: string): boolean => voters.some(({ role }) => role === wanted);
  return {
    pending: Object.fromEntries(others.map(({ name, incarnation }) => [name, incarnation + 1])),
    ...(has('logger') && has('replica') && { loggersWait: true }),
  };
}

/** Whether the member has yet to join with its first data of the new system. */
const isPending = ({ upgraded }: GroupRecord, { name, incarnation }: MemberRecord): boolean =>
  upgraded?.pending?.[name] === incarnation;

/** Whether commits wait as planned, because only the primary has the upgraded data so far. */
export function awaitsFirstReplica(record: GroupRecord): boolean {
  const replicas = Object.values(record.members).filter(
    ({ name, role }) => role === 'replica' && name !== record.primary,
  );
  return replicas.length > 0 && replicas.every((member) => isPending(record, member));
}

/** Whether clients wait for that replica, so that other work on the new system has to wait too. */
export const commitsAwaitReplica = (record: GroupRecord): boolean =>
  record.voters.length > 1 &&
  awaitsFirstReplica(record) &&
  (record.upgraded?.loggersWait === true ||
    record.voters.every((name) => record.members[name]?.role !== 'logger'));

/** The part of a member's orders with which it can reuse its old files. */
export function upgradeToFollow(
  record: GroupRecord,
  member: MemberRecord,
): UpgradeToFollow | undefined {
  const primary = record.members[record.primary ?? record.promotion?.candidate ?? ''];
  if (record.upgraded === undefined || primary === undefined || !isPending(record, member))
    return undefined;
  const { name, address, port } = primary;
  return { old: record.upgraded.old, primary: { member: name, address, port } };
}

/**
 * While pg_upgrade runs, a replica that has replayed everything writes its pages. Its shutdown at
 * the switch would take that time otherwise.
 */
export function goalBeforeSwitch(context: Context, { name, role, goal }: MemberRecord): Goal {
  const { restore, primary } = context.record;
  if (restore?.source.kind !== 'upgrade' || role === 'logger' || goal.kind !== 'follow')
    return goal;
  const end = context.report(primary ?? '')?.stoppedAt;
  const { timeline = null, lsn = null } = context.report(name) ?? {};
  const isDone = end != null && timeline !== null && lsn !== null && covers({ timeline, lsn }, end);
  return isDone ? { kind: 'checkpoint' } : goal;
}

/** Whether the member gets its goal while the new primary still starts, and waits for it itself. */
export function followsAtOnce({ record, spec }: Context, member: MemberRecord): boolean {
  const needsClone = member.role === 'replica' && traitsOf(spec).onVolume;
  return isPending(record, member) && record.voters.includes(member.name) && !needsClone;
}

/**
 * Whether the acknowledgements of this member do not count yet. The WAL of a logger is of no use
 * while only the primary has data to which it applies.
 */
export const awaitsReplica = ({ upgraded }: GroupRecord, { role }: MemberRecord): boolean =>
  role === 'logger' && upgraded?.loggersWait === true;

/** The rule that records which members have the new system, and lets the loggers acknowledge. */
export function followUpgrade(context: Context): boolean {
  if (context.record.upgraded === undefined) return false;
  const { pending, loggersWait, ...upgraded } = context.record.upgraded;
  for (const member of Object.values(context.record.members)) joinEarly(context, member);
  const left = Object.values(context.record.members).filter(
    (member) => isPending(context.record, member) && !member.joined,
  );
  const waits = loggersWait === true && !mayLoggersAcknowledge(context);
  if (left.length === Object.keys(pending ?? {}).length && waits === (loggersWait === true))
    return false;
  const entries = left.map(({ name, incarnation }) => [name, incarnation] as const);
  context.change({
    upgraded: {
      ...upgraded,
      ...(left.length > 0 && { pending: Object.fromEntries(entries) }),
      ...(waits && { loggersWait }),
    },
  });
  return true;
}

/**
 * A member usually counts in elections only after it was seen streaming, because its former data
 * may have acknowledged more than its new ones have. But nobody has acknowledged WAL of the new
 * system with former data. And a replica that has acknowledged the first commits must be able to
 * take over, even if the primary is lost before it has reported that.
 */
function joinEarly(context: Context, member: MemberRecord): void {
  const { name, role, incarnation, joined } = member;
  if (joined || role === 'standby' || traitsOf(context.spec).onVolume) return;
  const report = context.report(name);
  if (!isPending(context.record, member) || report?.incarnation !== incarnation) return;
  if (!report.ready || report.lsn === null || report.inRecovery === false) return;
  context.changeMember(name, { joined: true });
  context.tell({
    level: 'info',
    kind: 'member-joined',
    member: name,
    message: `${name} has ${role === 'logger' ? 'WAL' : 'the data'} of the upgraded database system`,
  });
}

function mayLoggersAcknowledge(context: Context): boolean {
  const { record } = context;
  const replicas = Object.values(record.members).filter(
    ({ name, role }) => role === 'replica' && isMember(context, name),
  );
  // The primary is one of them.
  if (replicas.filter(({ joined }) => joined).length > 1) return true;
  const isExpected = replicas.some(({ joined, stoppedSince }) => !joined && !stoppedSince);
  const waited = context.heldFor(`loggers:${record.upgraded?.number}`, true);
  if (isExpected && waited < LOGGERS_WAIT_MS) return false;
  context.tell({
    level: 'warning',
    kind: 'upgrade-unreplicated',
    message:
      "no replica has the upgraded data yet, and loggers acknowledge commits from now on: until a replica streams, these commits are lost if the primary's disk is lost",
  });
  return true;
}
