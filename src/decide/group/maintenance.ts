/**
 * Maintenance by hand: pauses a group, stops and starts its members, and refuses the operations
 * that conflict with this. What a pause suspends is a column of the table in rules.ts, and for the
 * members' agents the list in members/paused.ts.
 */
import { PgorbitError } from '../../system/errors.ts';
import { Context, isStopped, known, streams, type DecisionInput } from './context.ts';
import { finish } from './finish.ts';
import { settleGoals } from './goals.ts';
import { noNews, refuseUnknown } from './news.ts';
import { startPromotion } from './promotion.ts';
import { acknowledgementsOf } from './quorum.ts';
import { hasSeveralDisks, voterSets } from './witnesses.ts';
import type { GroupRecord, MaintenanceRequest, OperateRequest } from '../../model/record.ts';
import { admitInGroup } from './conflicts.ts';
import { isAutomatic } from '../operation/stored.ts';

type Of<K extends MaintenanceRequest['kind']> = Extract<MaintenanceRequest, { kind: K }>;

/**
 * Every request can be repeated.
 * @throws PgorbitError if the request has to be refused; the hint says what is possible instead
 */
export function acceptMaintenance(
  input: DecisionInput,
  record: GroupRecord,
  request: MaintenanceRequest,
): { record: GroupRecord; events: Context['events'] } {
  const context = new Context(input, record);
  if (request.kind !== 'stop' && request.kind !== 'accept-loss')
    admitInGroup(context, request.kind);
  if (request.kind === 'resume') resume(context);
  else if (request.kind === 'accept-loss') acceptLoss(context);
  else if (record.systemIdentifier === null)
    throw new PgorbitError('state-conflict', `group ${record.group} is still being created`, {
      hint: 'Try again when `pgorbit status` shows its primary.',
    });
  else if (request.kind === 'pause') pause(context, request);
  else {
    known(context, [request.member]);
    if (request.kind === 'stop') stop(context, request);
    else start(context, request);
  }
  return { record: context.record, events: context.events };
}

function pause(context: Context, { at }: Of<'pause'>): void {
  if (context.record.pausedSince !== undefined) return;
  cancelAutomatic(context, 'canceled by `pgorbit pause`');
  context.change({ pausedSince: at });
  context.tell({
    level: 'warning',
    kind: 'paused',
    message: `group ${context.record.group} is paused: there is no failover, restart or repair`,
  });
}

function resume(context: Context): void {
  const { pausedSince, ...record } = context.record;
  if (pausedSince === undefined) return;
  context.record = record;
  context.tell({
    level: 'info',
    kind: 'resumed',
    message: `group ${record.group} is no longer paused`,
  });
}

function acceptLoss(context: Context): void {
  const { isLossOpen, ...record } = context.record;
  if (isLossOpen !== true) return;
  context.record = record;
  context.tell({
    level: 'info',
    kind: 'loss-accepted',
    message: `the commits that group ${record.group} may have lost in a forced promotion were given up`,
  });
}

/** Cancels an operation that a rule has begun, unless it has passed the point of no return. */
function cancelAutomatic(context: Context, why: string): void {
  const { operation } = context.record;
  if (operation === null || !isAutomatic(operation) || !('step' in operation)) return;
  if (operation.step === 'drain' || operation.step === 'checkpoint') finish(context, false, why);
}

function stop(context: Context, { member: name, force, at }: Of<'stop'>): void {
  if (isStopped(context, name)) return;
  cancelAutomatic(context, 'canceled by `pgorbit stop`');
  admitInGroup(context, 'stop');
  const { group, promotion } = context.record;
  if (promotion !== null)
    throw new PgorbitError('state-conflict', `group ${group} is busy: a promotion is in progress`, {
      hint: 'Try again when it is done; `pgorbit events -f` shows its progress.',
    });
  if (!force) refuseOutage(context, name);
  context.changeMember(name, { stoppedSince: at });
  settleGoals(context);
  context.tell({
    level: 'warning',
    kind: 'member-stop',
    member: name,
    message: `stopping ${name} on request; it stays stopped until \`pgorbit start ${name}\``,
  });
}

/** Throws `unsafe` if the group could not commit without the member. */
function refuseOutage(context: Context, name: string): void {
  const { group, primary, standbySite } = context.record;
  const anyway = `\`pgorbit stop ${name} --force\` stops it anyway`;
  if (name === primary)
    throw standbySite
      ? new PgorbitError('unsafe', `the other members of group ${group} stream from ${name}`, {
          hint: `${anyway}; this site then receives no WAL.`,
        })
      : new PgorbitError('unsafe', `${name} is the primary of group ${group}`, {
          hint: `Run \`pgorbit switchover\` first. ${anyway}; the group then accepts no writes.`,
        });
  const works = (voter: string): boolean =>
    voter === primary || (voter !== name && !isStopped(context, voter) && streams(context, voter));
  for (const voters of voterSets(context)) {
    if (!voters.includes(name) || canCommit(voters, works)) continue;
    const unknown = noNews(context, ...voters.filter((one) => one !== name && !works(one)));
    throw new PgorbitError(
      'unsafe',
      `without ${name}, group ${group} could not commit: that takes ${acknowledgementsOf(voters.length) + 1} of the voters ${voters.join(', ')}, and only ${voters.filter(works).join(', ') || 'none'} ${unknown === null ? 'would be left' : `is known to be left; ${unknown}`}`,
      { hint: `Start or add another voter first. ${anyway}; commits then wait.` },
    );
  }
}

/** A commit needs the primary and the acknowledgements of others. */
const canCommit = (voters: readonly string[], works: (voter: string) => boolean): boolean =>
  voters.filter(works).length > acknowledgementsOf(voters.length);

function start(context: Context, { member: name }: Of<'start'>): void {
  const { stoppedSince, ...member } = context.member(name);
  const report = context.report(name);
  const isDown = report?.pid === null && report.state !== 'starting';
  if (stoppedSince === undefined && context.record.pausedSince !== undefined)
    refuseUnknown(context, name);
  // Without a pause, pgorbit starts a member that is down by itself.
  if (stoppedSince === undefined && !(isDown && context.record.pausedSince !== undefined)) return;
  refuseUnrepaired(context, name);
  context.change({ members: { ...context.record.members, [name]: member } });
  context.changeMember(name, { restarts: member.restarts + 1 });
  settleGoals(context);
  context.tell({
    level: 'info',
    kind: 'member-start',
    member: name,
    message: `starting ${name} on request`,
  });
}

/** Throws `paused` if the member can't run without a repair, which the pause holds back. */
function refuseUnrepaired(context: Context, name: string): void {
  const report = context.report(name);
  const { pausedSince, primary } = context.record;
  if (pausedSince === undefined || report === null || report.state === 'attaching') return;
  const isOutdated =
    report.incarnation > 0 && report.incarnation < context.member(name).incarnation;
  const hasDiverged = name !== primary && report.pid === null && report.inRecovery === false;
  if (report.empty || isOutdated || hasDiverged)
    throw new PgorbitError(
      'paused',
      `${name} ${report.empty ? 'has no data' : 'needs new data'}, and nothing is repaired while the cluster is paused`,
      { hint: 'Run `pgorbit resume` first.' },
    );
}

/** Refuses an operation on a member that is stopped, may not be promoted, or awaits a repair. */
export function refuseForMaintenance(context: Context, request: OperateRequest): void {
  if (request.kind === 'reload') return;
  const target = 'to' in request ? request.to : request.kind === 'promote' ? request.member : null;
  const named =
    'members' in request ? request.members : 'member' in request ? [request.member] : [target];
  const stopped = named?.find((name) => isStopped(context, name));
  if (stopped !== undefined)
    throw new PgorbitError('unsafe', `${stopped} is stopped on request`, {
      hint: `Run \`pgorbit start ${stopped}\` first.`,
    });
  if (target !== null && context.spec.members[target]?.promote === false)
    throw new PgorbitError('unsafe', `${target} has \`promote: false\` in the manifest`, {
      hint: 'Choose another replica, or remove that key and run `pgorbit up`.',
    });
  if (request.kind !== 'restart') return;
  for (const name of Object.keys(context.record.members))
    if (request.members?.includes(name) ?? !isStopped(context, name))
      refuseUnrepaired(context, name);
}

/**
 * The rule that begins the election without which the primary of a quorum group does not start.
 * Without a pause, `primary-down` does this unasked.
 */
export function startRequested(context: Context): boolean {
  const { pausedSince, primary: name, promotion, term } = context.record;
  if (pausedSince === undefined || name === null || promotion !== null) return false;
  const { goal, incarnation, restarts } = context.member(name);
  const report = context.report(name);
  if (
    goal.kind !== 'primary' ||
    !hasSeveralDisks(context) ||
    report?.pid !== null ||
    report.verified === true ||
    report.goalTerm !== term ||
    report.incarnation !== incarnation ||
    report.restarts >= restarts
  )
    return false;
  startPromotion(context, name, { planned: false, operation: null, restart: true });
  context.tell({
    level: 'info',
    kind: 'primary-restart',
    member: name,
    message: `starting the primary ${name} on request, unless another member has more WAL`,
  });
  return true;
}
