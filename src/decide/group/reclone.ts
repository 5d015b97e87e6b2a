/**
 * Reclones a replica that has drifted, without its clients noticing:
 *
 * 1. `drain` with `moving`: the replica runs on, while routers and load balancers take their
 *    sessions away. If a client stays, the attempt ends, and nothing was stopped.
 * 2. `drain`: its agent stops it in a moment without sessions.
 * 3. `attach`: it is cloned, and gets reads again when it has caught up.
 */
import { SHARING_OBSTACLES, type SharingObstacle } from '../../model/health.ts';
import type { Operation } from '../../model/record.ts';
import { lsnNumber, type Context } from './context.ts';
import { finish } from './finish.ts';
import { awaitsNews, noNews } from './news.ts';
import { startRepair } from './proof.ts';
import {
  awaitsRetry,
  compactionObstacle,
  drifted,
  drifts,
  exceeds,
  keepSetbacks,
  noteAttempt,
  obstacleTo,
  setbacks,
  whyNeeded,
  WORTH_BYTES,
  type Drift,
} from './sharing.ts';

type Reclone = Extract<Operation, { kind: 'reclone' }>;

/** A replica is recloned no sooner than this after it has begun to drift. */
const DRIFTING_MS = 60_000;
/** How long the sessions have to leave. Later attempts wait longer, for long transactions. */
const DRAIN_MS = [30_000, 60_000, 120_000] as const;
/** How long a replica must have had no client before it is stopped. */
const UNUSED_MS = 2_000;
/** A client that has connected just before the shutdown is waited for, because that can't be undone. */
const SHUTDOWN_MS = 600_000;
/**
 * The pause after a reclone, as a multiple of the time that the clone took. Each costs the primary a
 * checkpoint. Without snapshots, it also holds up writes to the file that is being cloned.
 */
const REST = { snapshots: 1, files: 20 };
const REST_AT_LEAST_MS = 10_000;

/** The rule that begins a reclone. */
export function recloneNeeded(context: Context): boolean {
  const { record, input } = context;
  if (input.usage === null) return false;
  const ripe = watch(context);
  const isResting = input.now < (context.recall('reclone-after') ?? 0);
  if (record.operation !== null || record.promotion !== null || isResting) return false;
  const next = drifted(context).find(
    ({ name }) =>
      ripe.includes(name) && !awaitsRetry(context, name) && obstacleTo(context, name) === null,
  );
  if (next === undefined) return false;
  const waits =
    input.usage.compactsFirst === true &&
    compactionObstacle(context) === null &&
    !Object.keys(record.members).some((name) => awaitsRetry(context, name));
  if (waits) context.remember('compact-first', 1);
  else begin(context, next);
  return !waits;
}

/** Keeps the timers running. Returns the replicas that have been drifting for long enough. */
function watch(context: Context): string[] {
  const { record, spec, input } = context;
  context.keep('reclone-after');
  // A command that consists of several operations is not interrupted either.
  if (record.operation !== null || record.promotion !== null) {
    const isCloning = record.operation?.kind === 'reclone' && record.operation.step === 'attach';
    const factor = input.usage?.hasSnapshots ? REST.snapshots : REST.files;
    const rest = Math.max(REST_AT_LEAST_MS, factor * context.heldFor('cloning', isCloning));
    const before = context.recall('reclone-after') ?? 0;
    context.remember('reclone-after', Math.max(before, input.now + rest));
  }
  for (const name of Object.keys(record.members)) {
    keepSetbacks(context, name);
    context.keep(`recloned:${name}`);
  }
  return drifts(context).flatMap((drift) => {
    const { name, exclusive } = drift;
    const { incarnation } = context.member(name);
    if (context.recall(`recloned:${name}`) === incarnation) {
      noteAttempt(context, 'futile', name, exceeds(drift, spec.recloneAbove));
      context.remember(`recloned:${name}`, 0);
    }
    const since = context.heldFor(`drift:${name}:${incarnation}`, exclusive > WORTH_BYTES / 4);
    return since > DRIFTING_MS ? name : [];
  });
}

function begin(context: Context, { name, share }: Drift): void {
  const first = `reclone-${name}-${context.member(name).incarnation + 1}`;
  const taken = new Set(context.record.results.map((result) => result.id));
  let id = first;
  for (let attempt = 2; taken.has(id); attempt += 1) id = `${first}-${attempt}`;
  context.change({
    operation: {
      id,
      kind: 'reclone',
      left: [],
      current: name,
      step: 'drain',
      drainMs: DRAIN_MS[setbacks(context, 'clients', name)] ?? DRAIN_MS[2],
      cut: false,
      moving: true,
    },
  });
  context.tell({
    level: 'info',
    kind: 'reclone',
    member: name,
    message: `recloning ${name} to free space once its sessions have moved: ${Math.round(share * 100)} % of its data are no longer shared with other members`,
  });
}

/** The step `drain` of a reclone that nobody has asked for. */
export function drainUnnoticed(context: Context, operation: Reclone, name: string): boolean {
  const { moving, ...stopping } = operation;
  const { primary } = context.record;
  const waited = context.heldFor(`${operation.id}:${moving ? 'move' : 'stop'}`, true);
  if (awaitsNews(context, name, primary)) return false;
  const giveUp = (cause: SharingObstacle): true => {
    const why = noNews(context, name, primary) ?? SHARING_OBSTACLES[cause];
    finish(context, false, `${name} keeps its data, because ${why}`, 'warning');
    return true;
  };
  const report = context.known(name);
  if (report === null) return giveUp('not-replaying');
  const obstacle = (moving ? obstacleTo : whyNeeded)(context, name);
  if (obstacle !== null) return giveUp(obstacle);
  if (moving) {
    // The transactions reveal clients whose sessions are too short to be seen.
    const { commits = 0, rollbacks = 0 } = report.activity ?? {};
    const unused = `${operation.id}:unused:${commits + rollbacks}`;
    if (context.heldFor(unused, report.sessions === 0) >= UNUSED_MS) {
      context.change({ operation: stopping });
      return true;
    }
  } else if (report.pid === null) {
    startRepair(context, name, { reinitMethod: 'copy' });
    context.change({ operation: { ...operation, step: 'attach' } });
    noteAttempt(context, 'clients', name, false);
    context.remember(`recloned:${name}`, context.member(name).incarnation);
    return true;
  }
  if (waited <= (report.state === 'stopping' ? SHUTDOWN_MS : operation.drainMs)) return false;
  noteAttempt(context, 'clients', name, true);
  return giveUp('clients');
}

/** Whether the new clone has replayed the WAL that the primary had when the clone began to stream. */
export function hasCaughtUp(context: Context, { id }: Reclone, name: string): boolean {
  const lsnOf = (member: string | null): number =>
    lsnNumber(context.report(member ?? '')?.lsn ?? null);
  const wanted = context.recall(`${id}:wanted`) ?? lsnOf(context.record.primary);
  context.remember(`${id}:wanted`, wanted);
  return lsnOf(name) >= wanted;
}
