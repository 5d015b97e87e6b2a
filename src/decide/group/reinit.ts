/**
 * `pgorbit reinit`: a member's data are replaced by a copy because a person asks for it.
 *
 * A voter may hold the only second copy of a commit. It is therefore stopped first, and its data
 * are given up only when enough other voters have all WAL that it can have acknowledged. It keeps
 * its vote, so that commits need as many acknowledgements as before.
 */
import { PgorbitError } from '../../system/errors.ts';
import { lsnNumber, type Context } from './context.ts';
import { isDamaged } from './damage.ts';
import { finish } from './finish.ts';
import { hasReadyPrimary } from './members.ts';
import { awaitsNews, noNews, refuseUnknown } from './news.ts';
import { startRepair } from './proof.ts';
import { acknowledgementsOf } from './quorum.ts';
import { baseOf, upstreamOf, whyNoSource } from './source.ts';
import { voterSets } from './witnesses.ts';
import type { OperateRequest, Operation } from '../../model/record.ts';
import { orStartAfresh } from '../../model/repair.ts';
import { traitsOf } from '../../model/storage.ts';
import { hasReplaced } from '../../model/restore.ts';
import { disksOf, recloneNeeds, requireRoom } from '../../model/space.ts';

type Request = Extract<OperateRequest, { kind: 'reinit' }>;
type Reinit = Extract<Operation, { kind: 'reclone' }>;

/** How long a voter may take to stop, or an agent may be silent. */
const STEP_MS = 60_000;
/** After this time with an error, the operation fails. The member's agent goes on trying. */
const FAILING_MS = 15_000;

/** @throws PgorbitError if the member can't get new data now, or not safely */
export function beginReinit(context: Context, request: Request, id: string): void {
  const { member: name, from } = request;
  refuseMember(context, name);
  refuseSource(context, request);
  if (request.force !== true && request.acceptLoss !== true) refuseWithoutRoom(context, name);
  const waits = votes(context, name) && request.force !== true;
  if (waits && !othersHave(context, name, 0))
    throw new PgorbitError(
      'unsafe',
      `commits need the vote of ${name}: too few other voters stream from the primary`,
      {
        hint: `Bring the other voters back, or add one. With --force, commits wait until ${name} streams again, and only the primary's disk is sure to have them.`,
      },
    );
  const operation: Reinit = {
    id,
    kind: 'reclone',
    left: [],
    current: name,
    step: 'drain',
    drainMs: 0,
    cut: true,
    reinit: {
      ...(from !== undefined && { from }),
      ...(request.acceptLoss === true && { acceptLoss: true }),
    },
  };
  context.change({ operation });
  if (!waits) replaceData(context, operation, name);
}

function refuseMember(context: Context, name: string): void {
  const { record, input } = context;
  const member = context.member(name);
  const refuse = (why: string, hint: string): never => {
    throw new PgorbitError('unsafe', `cannot reinitialize ${name}: ${why}`, { hint });
  };
  const onStandbySite = record.standbySite === true;
  const isLeader = onStandbySite && name === record.primary;
  if (name === record.primary && !onStandbySite)
    refuse(
      'it is the primary',
      `Run \`pgorbit switchover\` first, then \`pgorbit reinit ${name}\`.`,
    );
  if (onStandbySite && input.site?.upstream?.writable !== true)
    refuse('the other site has no running primary', 'Try again when it has one.');
  if (!isLeader) refuseUnknown(context, record.primary);
  if (!isLeader && !hasReadyPrimary(context))
    refuse(
      `group ${record.group} has no running primary, and ${name} may have commits that no other member has`,
      'Try again when `pgorbit status` shows a running primary.',
    );
  if (context.spec.members[name] === undefined) refuse('it is being removed', 'Add it again.');
  if (context.report(name) === null)
    refuse(`the agent of ${member.host} does not report`, 'Start that agent first.');
  if (member.unheard !== undefined)
    refuse("its WAL has yet to be compared with the group's", 'Try again in a moment.');
}

/** The old data stay until the copy is complete, so a copy that can't fit would be stuck. */
function refuseWithoutRoom(context: Context, name: string): void {
  if (context.member(name).role === 'logger' || traitsOf(context.spec).onVolume) return;
  const size = context.report(context.record.primary ?? '')?.disk?.dataBytes ?? 0;
  const report = context.report(name);
  // The space of an unfinished copy is freed first.
  if (report?.disk === undefined || report.state === 'attaching') return;
  requireRoom('reclone', recloneNeeds(disksOf(name, report.disk), size), {
    hasAside: hasReplaced(context.member(name)),
    otherwise: `${orStartAfresh(name)}; --force tries anyway`,
  });
}

function refuseSource(context: Context, { member: name, from }: Request): void {
  const { primary } = context.record;
  const member = context.member(name);
  if (primary === null) return;
  if (member.role === 'logger' || name === primary) {
    if (from === undefined) return;
    const source =
      member.role === 'logger' ? 'its WAL from the primary' : 'a copy of the other site';
    throw new PgorbitError('usage', `--source does not apply to ${name}, which gets ${source}`, {
      hint: `pgorbit reinit ${name}`,
    });
  }
  const usual = baseOf(context, { ...member, joined: true }, primary);
  const source = from ?? usual ?? upstreamOf(context, member, primary);
  const why = whyNoSource(context, source, member);
  if (why === null || (from === undefined && !isDamaged(context, source))) return;
  const others = Object.keys(context.record.members).filter(
    (other) => whyNoSource(context, other, member) === null,
  );
  throw new PgorbitError('unsafe', `cannot copy ${name} from ${source}: ${why}`, {
    hint: `Members that can be copied: ${others.sort().join(', ') || 'none'}.`,
  });
}

export const votes = (context: Context, name: string): boolean =>
  context.record.standbySite !== true && voterSets(context).some((set) => set.includes(name));

/** Whether as many voters as a commit needs have flushed this LSN, without the member `name`. */
export function othersHave(context: Context, name: string, lsn: number): boolean {
  const { primary, term } = context.record;
  const followers = context.report(primary ?? '')?.followers ?? [];
  const has = (voter: string): boolean =>
    followers.some(
      (one) =>
        one.name === voter &&
        one.term === term &&
        one.flush !== null &&
        lsnNumber(one.flush) >= lsn,
    );
  return voterSets(context).every(
    (set) =>
      set.filter((voter) => voter !== name && has(voter)).length >= acknowledgementsOf(set.length),
  );
}

function replaceData(context: Context, operation: Reinit, name: string): void {
  const { acceptLoss, ...asked } = operation.reinit ?? {};
  const before = context.member(name);
  startRepair(context, name, { reinitMethod: 'copy', reinitAttempts: 0 });
  const { incarnation, kept } = context.member(name);
  context.changeMember(name, {
    reinit: { ...asked, incarnation },
    ...(acceptLoss && { givenUp: before.incarnation }),
    ...(acceptLoss && kept && { kept: { ...kept, incarnation: 0 } }),
  });
  context.change({ operation: { ...operation, step: 'attach' } });
  context.tell({
    level: 'info',
    kind: 'member-reinitialize',
    member: name,
    message: `reinitializing ${name}, as requested`,
  });
}

/** The rule that carries the operation out. */
export function reinit(context: Context): boolean {
  const { operation, promotion } = context.record;
  if (operation?.kind !== 'reclone' || operation.reinit === undefined || promotion !== null)
    return false;
  const name = operation.current ?? '';
  if (context.spec.members[name] === undefined) return end(context, false, `${name} was removed`);
  return operation.step === 'drain'
    ? awaitOtherVoters(context, operation, name)
    : awaitCopy(context, operation, name);
}

function awaitOtherVoters(context: Context, operation: Reinit, name: string): boolean {
  const { record, input } = context;
  const giveUp = (why: string): true => {
    // During a pause, only a request starts a server.
    if (name !== record.primary)
      context.changeMember(name, { restarts: context.member(name).restarts + 1 });
    return end(context, false, `${name} keeps its data, because ${why}`);
  };
  if (awaitsNews(context, record.primary)) return false;
  const primary = context.report(record.primary ?? '');
  if (primary === null || !primary.ready || name === record.primary)
    return giveUp(noNews(context, record.primary) ?? 'the primary is unavailable');
  const report = context.report(name);
  const stopped =
    report?.pid === null &&
    (report.reached === 'stop' || report.failures > 0) &&
    !primary.followers.some((one) => one.name === name);
  const key = `${operation.id}:${record.term}`;
  const since = input.now - context.heldFor(`stopped:${key}`, stopped);
  if (stopped && (input.seen[primary.member]?.at ?? -Infinity) >= since && primary.lsn !== null) {
    const wanted = context.recall(`wanted:${key}`) ?? lsnNumber(primary.lsn);
    context.remember(`wanted:${key}`, wanted);
    if (othersHave(context, name, wanted)) {
      replaceData(context, operation, name);
      return true;
    }
  }
  if (context.heldFor(`drain:${key}`, true) <= STEP_MS) return false;
  const why = stopped ? 'the other voters did not catch up' : 'it did not stop';
  return giveUp(noNews(context, name) ?? `${why} within ${STEP_MS / 1000} s`);
}

/** The time for a copy depends on the amount of data, so it has no limit. */
function awaitCopy(context: Context, { id }: Reinit, name: string): boolean {
  const member = context.member(name);
  const report = context.report(name);
  if (member.joined) return end(context, true, `${name} has been reinitialized`);
  if (context.absence(name) > STEP_MS)
    return end(context, false, `the agent of ${member.host} does not report`);
  const failing = context.heldFor(`failing:${id}`, report?.error != null);
  if (failing <= FAILING_MS || report?.step !== null) return false;
  return end(context, false, `${name}: ${report.error?.message}; its agent goes on trying`);
}

function end(context: Context, ok: boolean, message: string): true {
  finish(context, ok, message);
  return true;
}
