/**
 * The beginning of each round of a member's loop. It has two kinds of work, which are kept apart
 * here: chores that are due under every goal and therefore are not steps, and the reading of the
 * facts from which next-step.ts decides.
 */
import { withSettings } from '../../engine/accounts.ts';
import type { DataLook } from '../../engine/data-directory.ts';
import { allEnded } from '../../system/all-ended.ts';
import type { Holding } from '../../common/place.ts';
import { noteLateLosses } from './losses.ts';
import { mayWrite } from './may-write.ts';
import type { Member } from './member.ts';
import type { Facts } from './next-step.ts';
import { isAstray, processKey, ifRuntimeDamaged } from './runtime.ts';
import { sameSlots } from './slots.ts';
import { freeVoter } from './steps/replay.ts';
import { howItStopped, type Stopped } from './stopped.ts';
import type { Marker, PromiseFile, Runtime } from '../../contract/member-files.ts';
import { supersededSlots } from './user-slots.ts';

export interface Examined extends Facts {
  systemIdentifier: string | null;
  /** See Configurator.reloads. The observed settings are at least as new. */
  reloads: number | null;
}

/** What the member's files and its server say. */
interface Readings {
  /** The marker of complete data; null if there are none. */
  whole: Marker | null;
  /** Whether the folder has contents that are not complete data. */
  debris: boolean;
  process: Facts['process'];
  /** Why the server did not answer. */
  error?: unknown;
  data: DataLook | null;
  stopped: Stopped | null;
  runtime: Runtime;
  promise: PromiseFile;
  fencedTerm: number | null;
  /** The key of the postmaster that was last asked to promote. */
  asked: string | null;
}

/**
 * Does the chores and returns the facts. The chores: adopt a running server, kill what a dead one
 * has left behind, restore pgorbit's accounts, store the settings that a restart would replace,
 * allow tablespaces on a primary, and end queries that keep a voter from streaming.
 */
export async function examine(member: Member): Promise<Examined> {
  const { server, observer, configurator, memory, suspension } = member;
  memory.forgetOutdated();
  const absence = memory.removed ? null : await member.storage.open(member.asUser);
  const holding: Holding =
    memory.removed || absence !== null ? { kind: 'nothing' } : await member.folder.holding();
  const looked = await adoptOrSweep(member, holding);
  const { postmaster } = server;
  suspension.look();
  const found = await read(member, holding, looked);
  suspension.look();
  if (!suspension.isOn) {
    await regainAccess(member, found);
    await observer.settings.storeFormer();
    await configurator.allowTablespaces();
    if (observer.observation?.heldUp === true) await freeVoter(member);
  }
  await member.wal.look(found.whole !== null, postmaster !== null);
  // The server exited in the meantime, so some of the readings may be outdated.
  if (server.postmaster !== postmaster) return examine(member);
  const { observation } = observer;
  const { goal } = member.orders;
  if (found.process === 'ready' && observation?.inRecovery === false) memory.forgetVerified();
  await observer.updateHistory();
  const configured =
    found.process === 'ready' && found.data !== null && (await configurator.isInForce(goal));
  await checkAccounts(member);
  observer.updateProblems(found.data, found.runtime);
  const nothingLeft = absence === null && holding.kind === 'nothing' && found.process === 'none';
  const aside = goal.kind === 'remove' && !memory.removed && (await member.storage.hasAside());
  if (goal.kind === 'remove' && nothingLeft && !aside) memory.noteRemoval();
  const facts = {
    ...factsOf(member, found, { configured, aside, observation }),
    damage: observer.damage,
    ...(member.storage.image && { imageTerm: member.storage.image.term }),
    ...(member.orders.ceph?.leads && { leads: true }),
  };
  return absence === null ? facts : { ...facts, absence };
}

/**
 * Ensures that the server is either watched or has no process left.
 * @returns the state of the data directory, if it was read and no process can have changed it since
 */
async function adoptOrSweep(
  { server, folder, memory, place, environment }: Member,
  holding: Holding,
): Promise<DataLook | null> {
  if (server.postmaster !== null) return null;
  const there = holding.kind !== 'nothing';
  if (there) await server.adopt();
  // A server in another container can't be swept, and nothing may touch its data.
  if (holding.kind === 'data' && server.pid === null)
    await environment.machine.reclaimLock(place.dir, folder.lastLook?.pidFile?.pid ?? null);
  const looked = there && server.swept ? folder.lastLook : null;
  if (!memory.removed) await server.sweep();
  return looked;
}

async function read(member: Member, holding: Holding, looked: DataLook | null): Promise<Readings> {
  const { place, observer, folder } = member;
  const { machine, log } = member.environment;
  const there = holding.kind !== 'nothing';
  const runs = member.server.postmaster !== null;
  const marked = holding.kind === 'data' && holding.marker.incarnation > 0 ? holding.marker : null;
  const [answer, runtime, promise, fencedTerm, data, asked] = await allEnded([
    observer.observe(),
    runtimeOf(member, marked),
    promiseOf(member),
    there ? machine.pollFenced(place.dir) : null,
    there ? (looked ?? folder.look()) : null,
    runs ? machine.readPromotionAsked(place.homeDir) : null,
  ]);
  // The marker is outside the data directory, and remains if somebody deletes that.
  const whole = !runs && data?.gone && member.orders.goal.kind === 'follow' ? null : marked;
  const stopped =
    !runs && whole !== null && data !== null
      ? await howItStopped(member.data, data.control, member.orders.goal.kind === 'stop', log)
      : null;
  if (stopped !== null && !data?.standbySignal)
    await noteLateLosses(member, stopped.clean === true);
  const debris = there && whole === null;
  // Somebody else has begun a smart shutdown. It refuses new clients, and pgorbit's own sessions
  // would keep it waiting for ever.
  const { pid, status } = data?.pidFile ?? {};
  if (answer.process === 'ready' && status === 'stopping' && pid === member.server.pid)
    answer.process = 'stopping';
  return { ...answer, whole, debris, data, stopped, runtime, promise, fencedTerm, asked };
}

/**
 * While the file is damaged, the server is neither started nor promoted, and its stopped data take
 * no part in an election. It can still run on, and be stopped, removed, or reinitialized by a person.
 */
function runtimeOf(
  { environment, orders, place, server }: Member,
  data: Marker | null,
): Promise<Runtime> {
  const reading = environment.machine.readRuntime(place.homeDir);
  const replaced =
    orders.goal.kind === 'follow' &&
    (data?.incarnation ?? 0) < (orders.record.reinit?.incarnation ?? 0);
  const isNeeded =
    server.postmaster === null &&
    !replaced &&
    !['stop', 'remove', 'restore'].includes(orders.goal.kind);
  return isNeeded ? reading : reading.catch(ifRuntimeDamaged(orders.record));
}

/** A promise that can't be read must not prevent a removal. */
function promiseOf(member: Member): Promise<PromiseFile> {
  const reading = member.environment.machine.readPromise(member.place.homeDir);
  const isNeeded = member.orders.goal.kind !== 'remove';
  return isNeeded ? reading : reading.catch(() => ({ term: 0, position: null }));
}

/** Restores pgorbit's accounts if the server has refused the agent. */
async function regainAccess(member: Member, { process, error }: Readings): Promise<void> {
  const { accounts, connections, environment } = member;
  if (process === 'ready') accounts.admitted();
  else
    await accounts.regain(error, environment.secrets, (account, database) =>
      connections.toSelf(database, account),
    );
}

/** Checks the accounts of a primary. The step `set-up-accounts` restores them. */
async function checkAccounts(member: Member): Promise<void> {
  const { accounts, observation, orders, environment, place } = member;
  // Skip the check if it would get no answer, or delay the report of a promotion.
  if (observation?.inRecovery !== false || orders.goal.kind === 'promote' || member.suspension.isOn)
    accounts.forget();
  else if (await accounts.look(member.sql(), environment.secrets))
    member.tell({
      level: 'warning',
      kind: 'accounts-restored',
      message: `${place.member}: somebody has changed pgorbit's accounts or their access to the database postgres; pgorbit restores them`,
    });
}

/** Has no effects. */
function factsOf(
  member: Member,
  { whole, debris, process, data, stopped, runtime, promise, fencedTerm, asked }: Readings,
  {
    configured,
    aside,
    observation,
  }: Pick<Facts, 'configured' | 'aside'> & Pick<Member, 'observation'>,
): Examined {
  const { observer, memory, environment } = member;
  const { goal, record } = member.orders;
  const { postmaster } = member.server;
  const { secrets } = environment;
  const slots = goal.kind === 'primary' || goal.kind === 'follow' ? (goal.slots ?? []) : [];
  const verified = memory.verified !== null;
  // A position that an earlier agent has read may be that of other data, so it is read again.
  const position =
    goal.kind === 'promise' && process === 'none' && !verified ? null : promise.position;
  return {
    data:
      whole === null
        ? null
        : {
            incarnation: whole.incarnation,
            term: whole.term,
            standbySignal: data?.standbySignal ?? false,
            cleanStop: stopped?.clean ?? null,
          },
    stoppedAt: stopped?.end ?? null,
    debris,
    aside,
    fencedTerm,
    process,
    inRecovery: observation?.inRecovery ?? null,
    startedFor: runtime.incarnation === whole?.incarnation ? runtime.restarts : 0,
    configured,
    accounts:
      member.accounts.areSetFor(secrets) &&
      withSettings(secrets, observer.settings.value?.sessionSettings ?? []).length === 0,
    slots:
      observation !== null &&
      sameSlots(observation.slots, slots) &&
      supersededSlots(observation, member.orders).length === 0,
    sessions: observation?.sessions ?? null,
    checkpointed: memory.checkpointed,
    promisedTerm: promise.term,
    promised: position === null ? null : { term: promise.term, ...position },
    verified,
    current: environment.current(),
    leased: mayWrite(member),
    suspended: member.suspension.isOn,
    promotionAsked: postmaster !== null && asked === processKey(postmaster.id),
    rewindFailed: memory.rewindFailed,
    astray: isAstray(runtime, record, postmaster === null && whole ? data : null),
    systemIdentifier: observation?.systemIdentifier ?? null,
    reloads: member.configurator.reloads,
  };
}
