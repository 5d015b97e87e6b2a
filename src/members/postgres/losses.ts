/**
 * What a primary that hands over would leave behind. It searches while it runs, so that a refusal
 * costs no restart, and looks at its files after the shutdown for what has come since.
 */
import { mayLose } from '../../decide/group/switchover-losses.ts';
import { NOT_EXAMINED, type Search } from '../../engine/unlogged-contents.ts';
import type { Member } from './member.ts';

/** Two searches have to leave time for the checkpoint within the limit of the step. */
const SEARCH_MS = 10_000;
/** Writes already fail while a primary with a full disk searches. */
const FULL_SEARCH_MS = 3_000;
const HOLD_MS = 250;
/** A leading agent that has not called the switchover off by then can still do so after the shutdown. */
const MOST_HOLDS = 20;

const handsOver = ({ orders, place }: Member): boolean =>
  orders.leavesSite === true || (orders.successor ?? place.member) !== place.member;

/** Null unless the member is a primary that hands over. */
export async function searchLosses(member: Member, isFull = false): Promise<Search | null> {
  const { orders, observation, connections, environment } = member;
  if (!handsOver(member) || observation?.inRecovery === true) return null;
  member.nowDoing('looking for unlogged tables');
  const skips = mayLose(orders.spec, 'unlogged_tables');
  return environment.machine
    .searchLosses(member.sql(), (database) => connections.toSelf(database), {
      timeoutMs: isFull ? FULL_SEARCH_MS : SEARCH_MS,
      tables: skips ? 'none' : isFull ? 'with-pages' : 'with-rows',
    })
    .catch((err: unknown) => {
      environment.log.warn({ err }, 'the unlogged tables are not known');
      return { found: skips ? [] : [NOT_EXAMINED], files: null, slots: [] };
    });
}

/**
 * The switchover from a full primary has no step `checkpoint`, so the search comes here.
 * @returns true if the server has to run on, because the leading agent will call the switchover off
 */
export async function holdsStop(member: Member, signal: AbortSignal): Promise<boolean> {
  const { memory, orders, observation } = member;
  if (orders.goal.kind !== 'stop' || orders.isClusterStopped) return false;
  if (memory.search === null && observation !== null) {
    memory.search = await searchLosses(member, true);
    memory.late = memory.search && { unlogged: memory.search.found, slots: [] };
  }
  if (!orders.refusesLoss || !memory.late?.unlogged.length) return false;
  if (++memory.holds > MOST_HOLDS) return false;
  await member.sleep(HOLD_MS, signal);
  return true;
}

/** Starts the process that noteLateLosses() needs, while the primary still serves clients. */
export async function prepareLook(member: Member, signal: AbortSignal): Promise<void> {
  const { machine, account } = member.environment;
  if (!handsOver(member) || member.observation?.inRecovery === true) return;
  await machine
    .leftInFiles(account, member.place.dataDir, { files: null, slots: [] }, signal)
    .catch(() => undefined);
}

/** Looks once at the files of a primary that has stopped for a switchover. */
export async function noteLateLosses(member: Member, isClean: boolean): Promise<void> {
  const { memory, orders, place, environment } = member;
  if (orders.goal.kind !== 'stop' || !handsOver(member) || memory.areFilesSeen) return;
  const { machine, account, log } = environment;
  const { found, ...seen } = memory.search ?? { found: [], files: {}, slots: [] };
  // After a crash the files say nothing, and PostgreSQL empties the tables wherever it starts.
  const skips = !isClean || mayLose(orders.spec, 'unlogged_tables');
  const known = skips ? { ...seen, files: null } : seen;
  const left = await machine
    .leftInFiles(account, place.dataDir, known, AbortSignal.timeout(SEARCH_MS))
    .catch((err: unknown) => {
      log.warn({ err }, 'the unlogged tables and logical slots are not known');
      return { unlogged: [NOT_EXAMINED], slots: [NOT_EXAMINED] };
    });
  const unlogged = left.unlogged.filter((name) => !found.includes(name));
  memory.late = { unlogged: [...(memory.late?.unlogged ?? []), ...unlogged], slots: left.slots };
  memory.areFilesSeen = true;
}
