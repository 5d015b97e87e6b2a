/**
 * Makes a member on local storage promise a term, that is, stop acknowledging WAL of earlier terms
 * and report its WAL position. It is not enough to clear primary_conninfo, reload, and ask for the
 * received position, because the member could still acknowledge WAL after that position. Therefore
 * the term is stored first. Then the upstream is removed from the configuration, and the agent
 * verifies that the WAL receiver has exited and will not restart. Only then is the end of the WAL
 * read from disk.
 */
import { allEnded } from '../../../system/all-ended.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { Goal, PromisedPosition } from '../../../model/record.ts';
import type { Member } from '../member.ts';
import { isAstray } from '../runtime.ts';
import { positionOfStandby } from './replay.ts';
import { parseLsn } from '../../../system/lsn.ts';
import { walError } from '../../../volume/wal-disk/marks.ts';

const POLL_MS = 5;
/** How long the server may take to apply its configuration and to stop its WAL receiver. */
const CUT_MS = 10_000;
/**
 * How long no WAL receiver must be seen if the startup process is not waiting for WAL, because
 * replay is paused or behind. That process applies the new configuration between two records. Any
 * WAL receiver that it requested earlier starts, and becomes visible, within this time.
 */
const QUIET_MS = 1_000;

/**
 * The delay before a stopped server's WAL is read. The other members usually elect a primary
 * without this one, and reading would take CPU time from those on the same machine.
 */
const SPARE_MS = 500;

/**
 * @param report is called as soon as the promise is durable, unless the server has turned out not to
 * run as a standby
 */
export async function promise(
  member: Member,
  term: number,
  signal: AbortSignal,
  report: (position: PromisedPosition) => void,
): Promise<void> {
  const { homeDir } = member.place;
  const { savePromise } = member.environment.machine;
  const { goal } = member.orders;
  const complete = async (position: PromisedPosition): Promise<void> => {
    await savePromise(homeDir, { term, position });
    report(position);
  };
  const holding = await member.folder.holding();
  // A member without complete data can't have acknowledged anything, and has no WAL position.
  if (holding.kind !== 'data' || holding.marker.incarnation === 0)
    return complete({ timeline: 0, lsn: '0/0' });
  const saved = savePromise(homeDir, { term, position: null });
  if (member.server.postmaster === null) {
    await saved;
    await member.sleep(SPARE_MS, signal);
    signal.throwIfAborted();
    await member.wal.require();
    const data = await member.folder.look();
    const { control } = data;
    // The settings of a standby must not be lower than the limits in its pg_control. This does not
    // apply to the data of a primary.
    const primary =
      'state' in control && (control.state === 'shut down' || control.state === 'in production');
    await member.configurator.write(!primary);
    const position = await member.data.walEnd(null, signal);
    const { folder } = member.wal;
    const end = parseLsn(position.lsn);
    if (folder !== null && 'state' in control)
      if (end <= parseLsn(control.checkpoint) || end < parseLsn(control.minRecoveryPoint))
        throw walError(folder, 'older');
    const runtime = await member.environment.machine.readRuntime(homeDir);
    if (isAstray(runtime, member.orders.record, data)) position.astray = true;
    return complete(position);
  }
  await cutUpstream(member, goal, signal, saved);
  const end = positionOfStandby(member, signal);
  const observed = member.observer.observe();
  const isStandby = (): boolean => member.observation?.inRecovery === true;
  await allEnded([
    allEnded([end, observed]).then(([position]) => (isStandby() ? complete(position) : null)),
    observed.then(() => (isStandby() ? prepareSlots(member, goal) : null)),
  ]);
}

/**
 * Creates the slots that the likely candidate needs as the primary, while the election is decided.
 * The promotion creates those that are still missing.
 */
async function prepareSlots(member: Member, goal: Goal): Promise<void> {
  const present = member.observation?.slots;
  if (goal.kind !== 'promise' || goal.slots === undefined || present === undefined) return;
  try {
    for (const slot of goal.slots) if (!present.includes(slot)) await member.sql().makeSlot(slot);
    await member.observer.observe();
  } catch (error) {
    member.environment.log.warn({ err: error }, 'a replication slot could not be created');
  }
}

/**
 * Disconnects a standby from its upstream, so that it neither receives nor acknowledges WAL any
 * more.
 * @param goal a goal whose configuration has no upstream
 * @param first work that must finish before the server reloads its configuration
 */
export async function cutUpstream(
  member: Member,
  goal: Goal,
  signal: AbortSignal,
  first?: Promise<void>,
): Promise<void> {
  const started = member.now();
  await member.configurator.reload(goal, first);
  let quietSince: number | null = null;
  for (;;) {
    signal.throwIfAborted();
    const { conninfo, receivers, waiting } = await member.sql().upstream();
    const now = member.now();
    if (conninfo !== '' || receivers.length > 0) quietSince = null;
    else quietSince ??= now;
    if (quietSince !== null && (waiting || now - quietSince >= QUIET_MS)) return;
    if (conninfo === '' && receivers.length > 0) await member.data.terminate(receivers);
    if (now - started > CUT_MS)
      throw new PgorbitError(
        'timed-out',
        `${member.place.member} does not disconnect from its upstream`,
        { hint: `pgorbit logs ${member.place.member}` },
      );
    await member.sleep(POLL_MS, signal);
  }
}
