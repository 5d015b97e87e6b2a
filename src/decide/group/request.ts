/**
 * Checks a user's request to a group. It is either refused with the reason, or written into the
 * record as an operation.
 */
import { PgorbitError } from '../../system/errors.ts';
import {
  candidates,
  canTakeImage,
  Context,
  isElectable,
  isStopped,
  known,
  outsideTablespaceOf,
  problemOf,
  storageTroubleOf,
  streams,
  type DecisionInput,
} from './context.ts';
import { isDamaged, noteCheck } from './damage.ts';
import { beginReinit } from './reinit.ts';
import { commitsAlone } from './commit-safety.ts';
import { hasPromised } from './sole-copy.ts';
import { finish, RESULTS_KEPT } from './finish.ts';
import { refuseForMaintenance } from './maintenance.ts';
import { noNews, refuseUnknown } from './news.ts';
import { acceptRestore } from './restore-request.ts';
import { cannotHandOver, isFailoverDue } from './stall.ts';
import type { GroupRecord, OperateRequest, Operation } from '../../model/record.ts';
import type { MemberProblem, PageCheck } from '../../model/report.ts';
import type { RestoreAction } from '../../model/restore.ts';
import { traitsOf } from '../../model/storage.ts';
import type { Wish } from '../operation/admit.ts';
import { admitInGroup } from './conflicts.ts';
import { ofResult, onData, onMembers } from '../operation/stored.ts';
import type { Begun } from '../../model/operation.ts';
import { failRestore } from './restore.ts';
import { chooseOperation, refuseCancel } from '../operation/choose.ts';
import { isFull, successorsOfFull, switchoverFromFull } from './full-disk.ts';

/** What a change needs a restart for. */
type Reasoned = { reason?: string };

/** An operation, a step of a restore in place, or the result of a backup's check of the pages. */
export type GroupRequest = { begun?: Begun | undefined } & (
  | (OperateRequest & Reasoned)
  | ({ kind: 'check'; group: string } & PageCheck)
  | { kind: 'restore'; group: string; action: RestoreAction }
  | { kind: 'cancel'; group: string; by: string }
);

/**
 * @returns the record with the operation
 * @throws PgorbitError if the request has to be refused; the hint says what is possible instead
 */
export function acceptRequest(
  input: DecisionInput,
  record: GroupRecord,
  request: GroupRequest,
  id: string,
): { record: GroupRecord; events: Context['events'] } {
  const context = new Context(input, record);
  if (request.kind === 'check') noteCheck(context, request);
  else if (request.kind === 'restore') acceptRestore(context, request.action, id);
  else if (request.kind === 'cancel') cancel(context, id, `canceled by ${request.by}`);
  else begin(context, request, id);
  if (request.begun !== undefined) sign(context, id, request.begun);
  return { record: context.record, events: context.events };
}

/** Notes who has begun the operation, wherever the request has put it. */
function sign(context: Context, id: string, begun: Begun): void {
  const { operation, restore, results } = context.record;
  if (operation?.id === id) context.change({ operation: { ...operation, begun } });
  else if (restore?.id === id) context.change({ restore: { ...restore, begun } });
  else if (results[0]?.id === id)
    context.change({ results: results.with(0, { ...results[0], begun }) });
}

function cancel(context: Context, id: string, why: string): void {
  const { record } = context;
  const running = [...onMembers(record), ...onData(record)];
  const ended = record.results.map((result) => ofResult(record.group, result));
  refuseCancel(chooseOperation([...running, ...ended], id));
  if (record.restore?.id === id) failRestore(context, why);
  else finish(context, false, why);
}

/** Whether the request takes over a promotion that may wait for a former primary (sole-copy.ts). */
const endsWait = ({ spec, record }: Context, { force }: { force: boolean }): boolean =>
  force &&
  commitsAlone(spec, record) &&
  (record.operation?.kind !== 'promote' || record.promotion?.phase === 'promise');

function wishOf(context: Context, request: OperateRequest): Wish {
  const { operation, promotion } = context.record;
  if (request.kind === 'reload' && request.reset !== undefined) return 'reset';
  if (request.kind === 'promote' && promotion !== null)
    if (request.acceptLoss || endsWait(context, request)) return 'promote-again';
  const copied = operation?.kind === 'reclone' ? operation.current : null;
  return request.kind === 'reinit' && request.member === copied ? 'reinit-again' : request.kind;
}

function begin(context: Context, request: OperateRequest & Reasoned, id: string): void {
  const yielding = admitInGroup(context, wishOf(context, request));
  refuseForSite(context, request);
  refuseForMaintenance(context, request);
  if (yielding !== null)
    finish(
      context,
      false,
      yielding.kind === 'reinit' && yielding.phase === 'attach'
        ? `a ${request.kind} was requested; ${yielding.subject} is still being copied`
        : `canceled by a new request: ${request.kind}`,
    );
  if (request.kind === 'reload') reload(context, request, id);
  else if (request.kind === 'reinit') {
    known(context, [request.member, request.from ?? request.member]);
    beginReinit(context, request, id);
  } else context.change({ operation: operationFor(context, request, id) });
}

function refuseForSite({ input, record }: Context, request: OperateRequest): void {
  const { site } = input;
  if (site === null) return;
  const standby = site.role === 'standby' || record.standbySite === true;
  if (!standby || (request.kind !== 'switchover' && request.kind !== 'promote')) return;
  if (site.source !== undefined)
    throw new PgorbitError(
      'unsafe',
      `group ${record.group} has no primary: it follows ${site.source.where}`,
      { hint: 'Run `pgorbit adopt --finish` first.' },
    );
  throw new PgorbitError(
    'unsafe',
    `group ${record.group} has no primary: this cluster is the standby site`,
    {
      hint: 'To make this the primary site, run `pgorbit site switchover`, or `pgorbit site promote` if the other site is lost.',
    },
  );
}

/**
 * Reloads the configuration. This is not an operation, since the members need not wait for each
 * other.
 */
function reload(
  context: Context,
  { members, reset }: Extract<OperateRequest, { kind: 'reload' }>,
  id: string,
): void {
  const asked = reset && Object.fromEntries(reset.map((setting) => [setting, id]));
  for (const name of rolling(context, members)) {
    const { reloads, resets } = context.member(name);
    context.changeMember(name, {
      reloads: reloads + 1,
      ...(asked && { resets: { ...resets, ...asked } }),
    });
  }
  context.change({
    results: [
      {
        id,
        kind: 'reload' as const,
        ok: true,
        message: 'the members reload their configuration',
      },
      ...context.record.results,
    ].slice(0, RESULTS_KEPT),
  });
}

function operationFor(
  context: Context,
  request: Exclude<OperateRequest, { kind: 'reload' | 'reinit' }> & Reasoned,
  id: string,
): Operation {
  const { record } = context;
  switch (request.kind) {
    case 'switchover':
      refuseWithoutStorage(context, request.to);
      refuseFull(context, request.to);
      // An orderly shutdown needs a primary that works.
      if (isFailoverDue(context)) {
        const to = request.to ?? candidates(context)[0]!;
        if (candidates(context).includes(to)) return { id, kind: 'promote', to, acceptLoss: false };
      }
      refuseIfHung(context, request.to);
      return fromCrashedFull(context, request, id) ?? plannedSwitchover(context, request, id);
    case 'promote': {
      known(context, [request.member]);
      if (
        request.acceptLoss &&
        (!context.report(record.primary ?? '')?.ready || deletedImageOf(context))
      )
        return promotionAcceptingLoss(context, request, id);
      if (record.promotion !== null && !endsWait(context, request)) {
        throw new PgorbitError(
          'state-conflict',
          `group ${record.group} is busy: ${record.promotion.candidate} is being promoted`,
          { hint: `When that is done, run \`pgorbit switchover --to ${request.member}\`.` },
        );
      }
      if (request.member !== record.primary) refuseWithoutStorage(context, request.member);
      const isAble =
        isElectable(context, request.member) ||
        canTakeImage(context, request.member) ||
        (record.promotion !== null &&
          hasPromised(record, request.member, context.report(request.member)));
      if (request.member !== record.primary && !isAble) {
        refuseUnknown(context, request.member);
        throw new PgorbitError(
          'unsafe',
          `cannot promote ${request.member}: it is not a running replica of group ${record.group}`,
          { hint: `Members that can be promoted: ${candidates(context).join(', ') || 'none'}.` },
        );
      }
      const primary = record.primary === null ? null : context.report(record.primary);
      const works = primary?.ready && !cannotHandOver(context, request.member);
      if (works && request.member !== record.primary) {
        // The primary is running, so a switchover gives the same result without aborting
        // transactions.
        return {
          id,
          kind: 'switchover',
          from: presentPrimary(context),
          to: request.member,
          step: 'checkpoint',
          losesSlots: request.force,
        };
      }
      if (!request.force) {
        throw new PgorbitError(
          'unsafe',
          `promoting ${request.member} permanently fences the data of ${record.primary ?? 'the old primary'}, which is then reinitialized as a replica`,
          { hint: `pgorbit promote ${request.member} --force` },
        );
      }
      return { id, kind: 'promote', to: request.member, acceptLoss: false };
    }
    case 'restart': {
      const left = rolling(context, request.members);
      return {
        id,
        kind: 'restart',
        left: request.primaryFirst === true ? left.toReversed() : left,
        current: null,
        ...(request.switchover === true ? { switchover: true } : {}),
        ...(request.reason && { reason: request.reason }),
      };
    }
    case 'reclone': {
      const members = rolling(context, request.members).filter(
        (name) =>
          name !== record.primary &&
          (request.members !== null || record.members[name]?.role !== 'standby'),
      );
      return {
        id,
        kind: 'reclone',
        left: members,
        current: null,
        step: 'drain',
        drainMs: request.drainMs,
        cut: true,
      };
    }
  }
}

/** Its losses are refused when the primary has looked for unlogged tables, so that all are named. */
function plannedSwitchover(
  context: Context,
  { to: wanted, acceptLoss }: Extract<OperateRequest, { kind: 'switchover' }>,
  id: string,
): Operation {
  const from = presentPrimary(context);
  const to = switchoverTarget(context, wanted);
  return {
    id,
    kind: 'switchover',
    from,
    to,
    step: 'checkpoint',
    ...(acceptLoss && { acceptLoss }),
  };
}

/**
 * A promotion although the old primary's WAL can't be read completely. The new primary needs
 * complete data and an agent that answers.
 */
function promotionAcceptingLoss(
  context: Context,
  { member: name, force }: Extract<OperateRequest, { kind: 'promote' }>,
  id: string,
): Operation {
  const { record, spec } = context;
  if (!traitsOf(spec).readsLeftWal) {
    throw new PgorbitError(
      'unsafe',
      `group ${record.group} has local storage, where --accept-loss has no meaning: an election finds the replica with the most WAL`,
      { hint: `pgorbit promote ${name} --force` },
    );
  }
  const member = record.members[name];
  if (
    member?.role !== 'replica' ||
    (!member.joined && !(traitsOf(spec).movesImage && record.systemIdentifier !== null)) ||
    spec.members[name] === undefined ||
    context.report(name) === null
  ) {
    throw new PgorbitError(
      'unsafe',
      `cannot promote ${name}: it must be a replica with complete data whose agent answers`,
      { hint: 'Choose another member; `pgorbit status` shows them.' },
    );
  }
  if (!force)
    throw new PgorbitError(
      'unsafe',
      `promoting ${name} may lose committed transactions: those in the part of the old primary's WAL that cannot be read`,
      { hint: `pgorbit promote ${name} --force --accept-loss` },
    );
  return { id, kind: 'promote', to: name, acceptLoss: true };
}

const deletedImageOf = (context: Context): MemberProblem | undefined =>
  problemOf(context, context.record.primary ?? '', 'image-deleted');

/** On a network volume, the primary would be stopped, and then nobody could take over from it. */
function refuseWithoutStorage(context: Context, wanted: string | null): void {
  const deleted =
    deletedImageOf(context) ??
    outsideTablespaceOf(context) ??
    problemOf(context, context.record.primary ?? '', 'storage-full');
  if (deleted !== undefined)
    throw new PgorbitError('unsafe', `${context.record.primary}: ${deleted.message}`, {
      hint: deleted.hint,
    });
  if (wanted === null && candidates(context).length > 0) return;
  for (const name of wanted === null ? Object.keys(context.record.members) : [wanted]) {
    const trouble = name === context.record.primary ? undefined : storageTroubleOf(context, name);
    if (trouble !== undefined)
      throw new PgorbitError('unsafe', `${name}: ${trouble.message}`, { hint: trouble.hint });
  }
}

function refuseFull(context: Context, wanted: string | null): void {
  const able = candidates(context).filter((name) => (wanted ?? name) === name);
  if (able.length > 0 && able.every((name) => isFull(context, name)))
    throw new PgorbitError('unsafe', `${able[0]} cannot take over: its disk is full`, {
      hint: 'Free space on it first; `pgorbit status` shows what takes it.',
    });
}

/** The switchover from a primary that its full disk has stopped; null in any other case. */
function fromCrashedFull(
  context: Context,
  { to: wanted, acceptLoss }: Extract<OperateRequest, { kind: 'switchover' }>,
  id: string,
): Operation | null {
  const { primary } = context.record;
  if (primary === null || !isFull(context, primary) || context.report(primary)?.ready) return null;
  const to = successorsOfFull(context, primary).find((name) => (wanted ?? name) === name);
  return to === undefined
    ? null
    : { ...switchoverFromFull(id, primary, to), ...(acceptLoss && { acceptLoss }) };
}

function refuseIfHung(context: Context, wanted: string | null): void {
  const { group, primary } = context.record;
  const able = candidates(context).filter((name) => (wanted ?? name) === name);
  if (able.length > 0 && able.every((name) => cannotHandOver(context, name)))
    throw new PgorbitError(
      'unsafe',
      `the primary ${primary} of group ${group} cannot hand over: it hangs, or ${able[0]} can't reach it`,
      { hint: `pgorbit promote ${able[0]} --force` },
    );
}

function presentPrimary(context: Context): string {
  const { primary } = context.record;
  if (primary === null || !context.report(primary)?.ready) {
    throw new PgorbitError(
      'unsafe',
      noNews(context, primary) ??
        `group ${context.record.group} has no running primary to switch over from`,
      { hint: `pgorbit promote ${candidates(context)[0] ?? 'MEMBER'} --force` },
    );
  }
  return primary;
}

function switchoverTarget(context: Context, wanted: string | null): string {
  if (wanted === null) {
    const able = candidates(context).filter(
      (name) => streams(context, name) && !isFull(context, name),
    );
    const best = able.find((name) => !isDamaged(context, name)) ?? able[0];
    if (best !== undefined) return best;
    const replicas = Object.values(context.record.members).filter(({ role }) => role === 'replica');
    const unknown = noNews(context, ...replicas.map(({ name }) => name));
    throw new PgorbitError(
      'unsafe',
      unknown === null
        ? `group ${context.record.group} has no streaming replica that could take over`
        : `no replica of group ${context.record.group} is known to stream, and ${unknown}`,
      { hint: 'pgorbit status' },
    );
  }
  known(context, [wanted]);
  if (wanted === context.record.primary)
    throw new PgorbitError('usage', `${wanted} is already the primary`);
  if (context.member(wanted).role === 'logger')
    throw new PgorbitError('unsafe', `${wanted} cannot take over: it is a logger, without data`, {
      hint: 'name a replica',
    });
  if (context.member(wanted).role === 'standby')
    throw new PgorbitError('unsafe', `${wanted} cannot take over: it is a standby`, {
      hint: `name a replica; \`pgorbit promote ${wanted} --as NAME\` makes it a cluster of its own`,
    });
  refuseUnknown(context, wanted);
  if (!isElectable(context, wanted) || !streams(context, wanted)) {
    throw new PgorbitError(
      'unsafe',
      `${wanted} cannot take over: it does not stream from the primary`,
      { hint: 'pgorbit status' },
    );
  }
  return wanted;
}

/** The order of a rolling operation: replicas first, the primary last. */
function rolling(context: Context, members: string[] | null): string[] {
  const { record } = context;
  if (members !== null) known(context, members);
  // A logger has no PostgreSQL settings, so it needs neither a restart nor a reload.
  const all = Object.keys(record.members)
    .filter((name) => record.members[name]?.role !== 'logger' && !isStopped(context, name))
    .sort();
  return (members ?? all).toSorted(
    (a, b) => Number(a === record.primary) - Number(b === record.primary),
  );
}
