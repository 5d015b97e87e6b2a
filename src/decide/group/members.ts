/** Rules for the members' life cycle: they are added, moved, rewound and removed. */
import { isUnknownTimeline, positionOf, streams, type Context } from './context.ts';
import { lacksSource } from './ceph.ts';
import { keepStray, keptUnlessRewound } from './keep.ts';
import { startRepair } from './proof.ts';
import { joinsByPromise } from './recall.ts';
import { forkBefore } from './timelines.ts';
import type { MemberRecord } from '../../model/record.ts';
import { mayBeUnguarded } from './lease.ts';
import { traitsOf } from '../../model/storage.ts';
import { hostPort, parseHostPort } from '../../system/host-port.ts';

/** The initial record of a member. */
export function newMember(context: Context, name: string): MemberRecord {
  const wanted = context.spec.members[name];
  if (wanted === undefined)
    throw new Error(`no member ${name} in the spec of ${context.spec.name}`);
  return {
    name,
    host: wanted.host,
    address: context.input.addresses[wanted.host] ?? '127.0.0.1',
    port: wanted.port ?? 5432,
    role: wanted.role === 'primary' ? 'replica' : wanted.role,
    // An administrator may have copied a data directory into a standby's folder. That copy counts as
    // incarnation 1, so starting with 2 makes the agent rewind it before it is used.
    incarnation: wanted.role === 'standby' ? 2 : 1,
    restarts: 1,
    reloads: 0,
    goal: { kind: 'stop' },
    joined: false,
    provenIn: context.record.term,
    reinitAttempts: 0,
    reinitMethod: wanted.role === 'standby' ? 'rewind' : 'copy',
    ...(wanted.role === 'standby' && {
      kept: keptUnlessRewound(context, 1, 'they belonged to another cluster'),
    }),
  };
}

export function created(context: Context): boolean {
  if (context.record.systemIdentifier !== null) return false;
  for (const member of Object.values(context.record.members)) {
    const report = context.report(member.name);
    if (
      report?.ready &&
      report.inRecovery === false &&
      report.systemIdentifier !== null &&
      report.reached === 'create'
    ) {
      context.change({ systemIdentifier: report.systemIdentifier, primary: member.name, term: 1 });
      context.changeMember(member.name, { joined: true, provenIn: 1 });
      context.tell({
        level: 'info',
        kind: 'group-created',
        member: member.name,
        message: `the group begins with ${member.name} as its primary (database system ${report.systemIdentifier})`,
      });
      return true;
    }
  }
  return false;
}

export function hasReadyPrimary(context: Context): boolean {
  const { primary, promotion } = context.record;
  return primary !== null && promotion === null && context.report(primary)?.ready === true;
}

export function admit(context: Context): boolean {
  const { record, spec } = context;
  // On Ceph, a new member can take the place of a primary that is lost.
  const mayTakeOver = traitsOf(spec).movesImage && record.systemIdentifier !== null;
  if (!hasReadyPrimary(context) && !mayTakeOver) return false;
  // Wait until reports about a former member of the same name are too old to count. Otherwise its
  // state "removed" would be taken for the new member's.
  const missing = Object.keys(spec.members).filter(
    (name) => record.members[name] === undefined && context.report(name) === null,
  );
  for (const name of missing) {
    const member = newMember(context, name);
    context.change({ members: { ...context.record.members, [name]: member } });
    context.tell({
      level: 'info',
      kind: 'member-added',
      member: name,
      message: `adding ${name} as a ${member.role} on host ${member.host}, port ${member.port}`,
    });
  }
  return missing.length > 0;
}

export function amend(context: Context): boolean {
  let changed = false;
  for (const member of Object.values(context.record.members)) {
    const wanted = context.spec.members[member.name];
    if (wanted === undefined) continue;
    const port = wanted.port ?? member.port;
    const address = context.input.addresses[member.host] ?? member.address;
    if (port !== member.port || address !== member.address) {
      context.changeMember(member.name, { port, address, restarts: member.restarts + 1 });
      context.tell({
        level: 'info',
        kind: 'member-moved',
        member: member.name,
        message: `restarting ${member.name} with its new address ${hostPort(address, port)}`,
      });
      changed = true;
    }
  }
  return changed;
}

export function forget(context: Context): boolean {
  const { abandoned = [] } = context.input;
  const gone = Object.values(context.record.members).filter(({ name, goal, removal }) => {
    const report = context.report(name);
    const isDeleted = report?.state === 'removed' && report.removal === removal;
    return goal.kind === 'remove' && (isDeleted || abandoned.includes(name));
  });
  if (gone.length === 0) return false;
  const members = { ...context.record.members };
  for (const member of gone) {
    delete members[member.name];
    context.tell({
      level: 'info',
      kind: 'member-removed',
      member: member.name,
      message: abandoned.includes(member.name)
        ? `removed ${member.name} and its replication slot; no files were deleted, because host ${member.host} has no agent`
        : `removed ${member.name}, its replication slot and its files`,
    });
  }
  context.change({ members });
  return true;
}

export function joined(context: Context): boolean {
  let changed = false;
  for (const member of Object.values(context.record.members)) {
    const report = context.report(member.name);
    if (
      member.joined ||
      report === null ||
      report.incarnation !== member.incarnation ||
      !report.ready ||
      !(streams(context, member.name) || joinsByPromise(context, member)) ||
      (traitsOf(context.spec).needsLease && mayBeUnguarded(context, member.name))
    )
      continue;
    context.changeMember(member.name, { joined: true, reinitAttempts: 0 });
    const upstream = parseHostPort(report.streamingFrom ?? '');
    context.tell({
      level: 'info',
      kind: 'member-joined',
      member: member.name,
      message:
        upstream === null
          ? `the new data of ${member.name} are complete, so that its promise counts`
          : `${member.name} streams from ${hostPort(upstream.host, upstream.port)}`,
    });
    changed = true;
  }
  return changed;
}

/**
 * Reinitializes members whose WAL has diverged from the primary's. A member is rewound if its WAL
 * extends beyond the fork of a newer timeline, or if the primary lacks its timeline, as after a
 * promotion by hand. A member that has accepted writes without starting a new timeline is copied
 * again, since a rewind needs a fork. Loggers are skipped, because they truncate their own WAL.
 */
export function diverged(context: Context): boolean {
  const { record } = context;
  if (record.primary === null || record.promotion !== null) return false;
  // The record's timelines are known to be complete only once the primary has reported its history.
  const known = context.report(record.primary)?.history != null;
  let changed = false;
  for (const member of Object.values(record.members)) {
    const report = context.report(member.name);
    if (
      member.goal.kind !== 'follow' ||
      member.role === 'logger' ||
      lacksSource(context, member.name) ||
      report === null ||
      report.incarnation !== member.incarnation ||
      report.goalTerm !== record.term
    )
      continue;
    const position = positionOf(report);
    const next = forkBefore(record.timelines, position);
    const onUnknownTimeline = known && isUnknownTimeline(record.timelines, position.timeline);
    const forked = position.timeline !== 0 && (next !== undefined || onUnknownTimeline);
    const wrote = report.inRecovery === false && (known || record.standbySite === true);
    if (!(forked || wrote) || report.streamingFrom !== null) continue;
    if (onUnknownTimeline && position.timeline > (context.record.strayTimeline ?? 1))
      context.change({ strayTimeline: position.timeline });
    const why = onUnknownTimeline
      ? `it is on timeline ${position.timeline}, which the primary ${record.primary} does not have; either a promotion was cancelled, or somebody promoted it by hand (next time, use \`pgorbit switchover\`)`
      : forked
        ? `its WAL on timeline ${position.timeline} ends at ${position.lsn}, but timeline ${next?.timeline} forked at ${next?.begin}`
        : 'it accepted writes although it is a replica, for example because somebody removed standby.signal';
    if (onUnknownTimeline || !forked) keepStray(context, member.name, 'it has accepted writes');
    startRepair(context, member.name, {
      reinitAttempts: member.reinitAttempts + 1,
      reinitMethod: forked ? 'rewind' : 'copy',
      automatic: true,
    });
    context.tell({
      level: 'warning',
      kind: 'member-diverged',
      member: member.name,
      message: `${member.name} has diverged: ${why}; ${forked ? 'rewinding it' : context.spec.reinit === 'manual' ? 'it needs a new copy' : 'copying its data again'}`,
    });
    changed = true;
  }
  return changed;
}
