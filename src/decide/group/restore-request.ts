/** Checks the requests of `pgorbit restore --in-place`, `--undo` and `--discard`. */
import {
  isDelta,
  type Restore,
  type RestoreAction,
  type RestoreSource,
} from '../../model/restore.ts';
import { purposeOf } from '../../model/upgrade.ts';
import { PgorbitError } from '../../system/errors.ts';
import { traitsOf } from '../../model/storage.ts';
import { holderOf } from './ceph.ts';
import type { Context } from './context.ts';
import { archivesWithout, missedByDelta } from './restore-archives.ts';
import { finish } from './finish.ts';
import { endRestore, failRestore, PATIENCE_MS, preparationOf } from './restore.ts';
import { newestTimeline, nextTimeline } from './timelines.ts';
import { answers, wantedRollback, wantedUpgrade, type Wanted } from './upgrade-request.ts';
import { admitInGroup } from './conflicts.ts';

/** @throws PgorbitError if the request has to be refused */
export function acceptRestore(context: Context, action: RestoreAction, id: string): void {
  const { restore } = context.record;
  admitAction(context, action);
  switch (action.do) {
    case 'begin':
      return begin(
        context,
        id,
        onNewTimeline(context, chooseMember(context, action.source), action.source),
      );
    case 'undo':
      return undo(context, id);
    case 'upgrade':
      return begin(context, id, wantedUpgrade(context, action));
    case 'rollback':
      return begin(context, id, wantedRollback(context, action.acceptLoss));
    case 'switch':
      // A request can be repeated, and the result tells its sender if the restore has failed.
      if (restore?.id === action.id && restore.at === undefined)
        stopWriters(context, restore, action.at);
      return;
    case 'cancel':
      if (restore?.id === action.id && restore.step === 'prepare')
        failRestore(context, 'the command was interrupted or refused');
      return;
    case 'discard':
      return discard(context);
  }
}

function refuseIfPaused({ record }: Context, source: RestoreSource): void {
  if (record.pausedSince !== undefined)
    throw new PgorbitError(
      'paused',
      `${source.kind === 'upgrade' ? 'an upgrade' : 'a restore'} gives all members new data, and nothing is repaired while the cluster is paused`,
      { hint: 'Run `pgorbit resume` first.' },
    );
}

/**
 * The primary, even if its data are lost. If its agent is silent, a replica. After a delta restore
 * that has failed, the next one overwrites the same data, and spares those that are whole.
 */
function chooseMember(context: Context, source: RestoreSource): string {
  const { primary, promotion, members, voters, group } = context.record;
  const isHalfRestored = (name: string): boolean =>
    isDelta(source) &&
    members[name]?.hasPrepared === true &&
    context.report(name)?.incarnation === 0;
  const former = primary ?? promotion?.primary ?? Object.keys(members).find(isHalfRestored) ?? '';
  const replicas = Object.keys(members)
    .filter((name) => members[name]?.role === 'replica')
    .filter((name) => context.spec.members[name]?.promote !== false)
    .sort((a, b) => Number(voters.includes(b)) - Number(voters.includes(a)) || a.localeCompare(b));
  // On Ceph, the data are prepared in the image.
  const holder = traitsOf(context.spec).movesImage ? holderOf(context.record) : undefined;
  const found = (holder === undefined ? [former, ...replicas] : [holder]).find((name) =>
    answers(context, name),
  );
  if (found !== undefined) return found;
  throw new PgorbitError(
    'host-unreachable',
    `no member of group ${group} that may be the primary has an agent that reports`,
    { hint: 'Start such an agent, or restore as a new cluster: `pgorbit restore --as NAME`.' },
  );
}

function undo(context: Context, id: string): void {
  const { members, group, systemIdentifier } = context.record;
  const [newest] = Object.values(members)
    .flatMap(({ name, replaced = [] }) => replaced.map((data) => ({ name, ...data })))
    .filter(({ discarded }) => !discarded)
    .sort((a, b) => b.number - a.number || Number(!a.ofPrimary) - Number(!b.ofPrimary));
  if (!newest?.ofPrimary)
    throw new PgorbitError(
      'usage',
      `group ${group} has not kept the data that its primary had before a restore`,
      { hint: '`pgorbit restore --in-place --at TIME` also reaches a time before a restore.' },
    );
  if (newest.system !== undefined && newest.system.systemIdentifier !== systemIdentifier)
    throw new PgorbitError(
      'usage',
      `the data that group ${group} has kept last are of PostgreSQL ${newest.system.engine.version}`,
      { hint: '`pgorbit upgrade --rollback` undoes a major upgrade.' },
    );
  if (!answers(context, newest.name))
    throw new PgorbitError(
      'host-unreachable',
      `the data are kept on ${context.member(newest.name).host}, whose agent does not report`,
      { hint: 'Start that agent first.' },
    );
  begin(context, id, onNewTimeline(context, newest.name, { kind: 'kept', number: newest.number }));
}

function onNewTimeline(context: Context, member: string, source: RestoreSource): Wanted {
  const { promotion } = context.record;
  // Candidates on a shared volume may have chosen their timelines themselves, one each.
  const unknown = promotion?.timeline === null ? promotion.attempts + 1 : 0;
  return { member, source, timeline: nextTimeline(context) + unknown };
}

function describe(source: RestoreSource): string {
  if (source.kind === 'backup') return `a restore to ${source.target}`;
  if (source.kind === 'kept')
    return `the data from before the last ${source.system === undefined ? 'restore' : 'upgrade'}`;
  return `${source.rehearse ? 'a rehearsal of the' : 'an'} upgrade to PostgreSQL ${source.engine.version}`;
}

function begin(context: Context, id: string, { member, source, timeline }: Wanted): void {
  const { restore, systemIdentifier, group } = context.record;
  if (systemIdentifier === null)
    throw new PgorbitError('state-conflict', `group ${group} is still being created`, {
      hint: 'Try again when `pgorbit status` shows its primary.',
    });
  refuseIfPaused(context, source);
  if (restore !== undefined) replace(context, restore, source);
  context.change({ restore: { id, member, source, step: 'prepare', timeline } });
  // As a stray timeline, the number is not assigned to a promotion.
  if (purposeOf(source) === 'restore') context.change({ strayTimeline: timeline });
  context.changeMember(member, { hasPrepared: true });
  context.tell({
    level: 'info',
    kind: source.kind === 'upgrade' ? 'upgrade-prepare' : 'restore-prepare',
    member,
    operation: id,
    message: isDelta(source)
      ? `verifying the backup for ${describe(source)} over the data of ${member}`
      : `preparing ${describe(source)} beside the data of ${member}`,
  });
}

const hasSwitchFailed = (context: Context, { step, member }: Restore): boolean =>
  step === 'switch' &&
  (context.absence(member) > PATIENCE_MS || (context.report(member)?.failures ?? 0) > 0);

/** A switch that can't be completed gives way to a restore, a rollback, or another of its kind. */
function admitAction(context: Context, action: RestoreAction): void {
  if (action.do === 'switch' || action.do === 'cancel') return;
  const { restore } = context.record;
  const isRehearsal = action.do === 'upgrade' && action.rehearse;
  const wish =
    action.do === 'begin' || action.do === 'undo'
      ? 'restore'
      : isRehearsal
        ? 'rehearsal'
        : action.do;
  const replaces =
    restore !== undefined &&
    hasSwitchFailed(context, restore) &&
    ['restore', 'rollback', purposeOf(restore.source)].includes(wish);
  admitInGroup(context, wish, replaces ? restore.id : undefined);
}

function replace(context: Context, restore: Restore, by: RestoreSource): void {
  const another = `another ${purposeOf(by)} was requested`;
  if (hasSwitchFailed(context, restore))
    endRestore(context, false, `${restore.member} could not switch, and ${another}`);
  else failRestore(context, another);
}

function stopWriters(context: Context, restore: Restore, at: string): void {
  const purpose = purposeOf(restore.source);
  if (purpose === 'rehearsal') return;
  refuseIfPaused(context, restore.source);
  const { prepared } = preparationOf(context, restore) ?? {};
  if (prepared === undefined)
    throw new PgorbitError('state-conflict', `${restore.member} has not prepared the data yet`, {
      hint: '`pgorbit status` shows its progress.',
    });
  if (purpose === 'upgrade') return context.change({ restore: { ...restore, prepared, at } });
  if (purpose === 'rollback') {
    finish(context, false, 'canceled by a rollback');
    const { timeline } = prepared;
    return context.change({ restore: { ...restore, step: 'stop', prepared, at, timeline } });
  }
  const failing = archivesWithout(context, (report) => report?.error == null);
  const missed = missedByDelta(context, restore, prepared, failing);
  if (missed.length > 0 && context.report(context.record.primary ?? '')?.inRecovery === false)
    return void failRestore(context, {
      code: 'unsafe',
      message: `--delta would overwrite the present data, which could not be restored from ${missed.join(' or ')}`,
      hint: '`pgorbit status` shows why. Mend the archiving, or after a gap run `pgorbit backup`; --repo selects another repository, and without --delta, the present data are kept',
    });
  // After a failover during the preparation, the data need one more timeline.
  const newest = newestTimeline(context.record, context.input.seen);
  const isOvertaken = newest > restore.timeline && newest >= prepared.timeline;
  if (isOvertaken && prepared.timeline !== restore.timeline)
    return void failRestore(context, `a failover may have used timeline ${prepared.timeline}`);
  const timeline = isOvertaken ? nextTimeline(context) : prepared.timeline;
  finish(context, false, 'canceled by a restore');
  if (isDelta(restore.source))
    context.tell({
      level: 'info',
      kind: 'restore-verified',
      member: restore.member,
      operation: restore.id,
      message: `backup ${prepared.backup} is pinned, and verified with its WAL: stopping the group`,
    });
  context.change({
    restore: { ...restore, step: 'stop', prepared, at, timeline },
    strayTimeline: timeline,
  });
}

function discard(context: Context): void {
  const { members, primary } = context.record;
  if (primary === null)
    throw new PgorbitError(
      'state-conflict',
      'the kept data may still be needed: the group has no primary',
      { hint: 'Try again when `pgorbit status` shows a running primary.' },
    );
  for (const { name, replaced } of Object.values(members)) {
    if (replaced === undefined || replaced.every(({ discarded }) => discarded)) continue;
    context.changeMember(name, {
      replaced: replaced.map((data) => ({ ...data, discarded: true })),
    });
    context.tell({
      level: 'info',
      kind: 'restore-discard',
      member: name,
      message: `deleting the data that ${name} had before a restore or an upgrade, as requested`,
    });
  }
}
