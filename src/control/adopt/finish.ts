/**
 * Moves the writes from the source to the cluster. The leading agent verifies and promotes
 * (agent/adoption/finish.ts); this side prepares, has the source stopped, and waits.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants, open } from '../../system/paths/fs.ts';
import { notAdopting } from '../../common/api/refusals.ts';
import { START_AGAIN } from '../../decide/adoption/verdict.ts';
import { missing, unarchivedTimelines } from '../../decide/cluster/health.ts';
import { type ControlData, controlFile, parseControlFile } from '../../engine/control.ts';
import { askSource } from '../../engine/foreign/look.ts';
import type { Adoption, FinishClaims, Origin, SourceState } from '../../model/adoption.ts';
import type { StatusDocument } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import { type Cluster, withCluster } from '../../common/client/cluster.ts';
import { type Control, Deadline, Interrupted } from '../../common/control.ts';
import { ownAddresses } from '../machine/machine.ts';
import { waitFor } from '../observe/wait.ts';
import { patiently, secretsOf } from './agents.ts';
import { readNote, refuseHalfAdopted, writeNote } from './note.ts';
import { type Allowances, checkCopy, prepareSource } from './prepare.ts';
import { sessionOn } from './survey/connect.ts';
import { withGivenPath } from '../../system/paths/search-path.ts';
import { withGivenUmask } from '../../system/umask.ts';

export interface FinishRequest extends Allowances, Pick<FinishClaims, 'stoppedAt' | 'standbys'> {
  /** A shell command that stops the source. Without one, a person does. */
  stopCommand?: string;
}

export interface Finished {
  origin: Origin;
  /** What was found out about the source's other standbys. */
  notes: string[];
  status: StatusDocument;
}

const PERSON_MS = 3_600_000;
const PROMOTION_MS = 300_000;
const ROUTERS_MS = 15_000;
/** Without a stop command, a server counts as stopped after this time, which a restart doesn't take. */
const SETTLE_MS = 1_000;
/** How long a source may go on answering after its stop command, or be silent. */
const GRACE_MS = 5_000;

/** Throws `unsafe` if the cluster may lack a commit of the source. Nothing is changed then. */
export function finishAdoption(control: Control, request: FinishRequest): Promise<Finished> {
  const { home, progress } = control;
  return withCluster(control, async (cluster) => {
    const note = await readNote(home, cluster.name);
    const secrets = await secretsOf(control, cluster, note?.state === 'begun');
    if (secrets === null) await refuseHalfAdopted(home, cluster.name);
    const adoption = secrets?.adoption;
    const origin = adoption?.origin ?? note?.origin;
    if (origin === undefined) throw notAdopting(cluster.name);
    const { phase = 'promoting' } =
      (await patiently(control, () => cluster.status())).adoption ?? {};
    const notes =
      adoption === undefined || phase === 'promoting'
        ? []
        : await takeOver(control, cluster, adoption, request);
    progress.background =
      'The agents complete the promotion. Keep the old server stopped; `pgorbit adopt --finish` waits again.';
    progress.step('promote');
    const { spec } = await cluster.document();
    const deadline = new Deadline(control, PROMOTION_MS);
    const status = await waitFor(control, cluster, deadline, 'for the promotion', (now) => {
      if (now.adoption === undefined) return [...missing(now, spec), ...unarchivedTimelines(now)];
      if (now.adoption.phase !== 'promoting')
        throw new PgorbitError(
          'unsafe',
          `${origin.where} has started again, so nobody was promoted`,
          {
            hint: 'repeat `pgorbit adopt --finish`',
          },
        );
      return [now.groups[0]?.reason || "the members receive pgorbit's roles"];
    });
    await writeNote(home, cluster.name, { origin, state: 'finished' });
    progress.done();
    if (adoption !== undefined) await refuseSecondWriter(adoption, cluster.name);
    return { origin, notes, status };
  });
}

async function takeOver(
  control: Control,
  cluster: Cluster,
  adoption: Adoption,
  request: FinishRequest,
): Promise<string[]> {
  const { progress, signal } = control;
  const { origin } = adoption;
  const { stopCommand, acceptStandbys, standbys = [] } = request;
  const { paused } = await cluster.status();
  if ((await cluster.document()).stopped)
    throw new PgorbitError('state-conflict', 'the cluster was stopped by `pgorbit down`', {
      hint: 'run `pgorbit up` first',
    });
  if (paused !== undefined)
    throw new PgorbitError('paused', 'the cluster is paused', {
      hint: 'run `pgorbit resume` first',
    });
  await patiently(control, () => cluster.call('POST /v1/adoption', { phase: 'finishing' }));
  try {
    const seen = await lookAtSource(control, cluster);
    const runs = seen.state === 'primary';
    if (runs) await prepareSource(control, cluster, adoption, request);
    else await checkCopy(control, cluster, { ...seen, where: origin.where }, request);
    const isHere = await isOnThisMachine(control, adoption);
    if (runs) await awaitRouters(control, cluster);
    progress.background = `This cluster accepts no writes yet. If ${origin.where} is stopped, run \`pgorbit adopt --finish\` again, or start it.`;
    const commanded = runs && stopCommand !== undefined;
    progress.step(commanded ? `stop ${origin.where}` : `wait until ${origin.where} is stopped`);
    if (commanded) await runStopCommand(control, stopCommand);
    else if (runs) progress.note('everything is ready: stop the old server now, in fast mode');
    const state = await awaitStop(control, cluster, commanded || !runs, commanded ? 0 : SETTLE_MS);
    progress.step('verify its last WAL');
    const stoppedAt =
      (isHere && state === 'stopped' ? await checkpointOnDisk(origin) : null) ?? request.stoppedAt;
    const claims = { acceptStandbys, standbys, ...(stoppedAt !== undefined && { stoppedAt }) };
    const options = { signal, timeoutMs: 120_000 };
    const verify = () => cluster.call('POST /v1/adoption/finish', claims, options);
    return (await patiently(control, verify)).notes;
  } catch (error) {
    // This stops the routers again. The agents refuse it if the promotion has begun after all.
    await cluster.call('POST /v1/adoption', { phase: 'following' }).catch(() => undefined);
    throw error;
  }
}

const lookAtSource = (control: Control, cluster: Cluster) =>
  patiently(control, () =>
    cluster.call('GET /v1/adoption/source', {}, { signal: control.signal, timeoutMs: 30_000 }),
  );

/** A router that does not start in time only delays its own clients. */
async function awaitRouters(control: Control, cluster: Cluster): Promise<void> {
  const deadline = new Deadline({ ...control, timeoutMs: undefined }, ROUTERS_MS);
  while (!(await lookAtSource(control, cluster)).routersRun && deadline.leftMs > 200)
    await deadline.rest(100, () => ({ message: 'the routers have not started' }));
}

/** The command is never shown, because it may contain a secret. */
async function runStopCommand({ env, cwd, signal }: Control, command: string): Promise<void> {
  if (signal.aborted) throw new Interrupted();
  // Its output goes to standard error, because standard output may be for JSON.
  const child = withGivenUmask(() =>
    spawn('/bin/sh', ['-c', command], {
      env: withGivenPath(env),
      cwd,
      stdio: ['inherit', 2, 2],
    }),
  );
  const [code, ended] = await once(child, 'exit', { signal }).catch((error: unknown) => {
    child.unref();
    throw signal.aborted ? new Interrupted() : error;
  });
  if (code === 0) return;
  throw new PgorbitError(
    'operation-failed',
    `the stop command has ended with ${code === null ? ended : `the exit status ${code}`}, so nobody was promoted`,
    {
      hint: 'if the old server has stopped all the same, repeat `pgorbit adopt --finish` or start it',
    },
  );
}

/**
 * Returns when the source is stopped, or waiting longer makes no sense. The agents judge the rest.
 * @param isDue whether it should be stopped already
 */
async function awaitStop(
  control: Control,
  cluster: Cluster,
  isDue: boolean,
  settleMs: number,
): Promise<SourceState> {
  const deadline = new Deadline(control, PERSON_MS);
  for (;;) {
    const { state, forMs } = await lookAtSource(control, cluster);
    const waited = deadline.limitMs - deadline.leftMs;
    const isOver: Record<SourceState, boolean> = {
      stopped: forMs >= settleMs,
      busy: false,
      primary: isDue && waited > GRACE_MS,
      silent: forMs > GRACE_MS,
      standby: true,
      unusable: true,
    };
    if (isOver[state]) return state;
    await deadline.rest(state === 'primary' ? 200 : 30, () => ({
      message: 'the old server has not stopped',
      hint: 'nothing was changed; repeat `pgorbit adopt --finish`',
    }));
  }
}

const isOnThisMachine = async (
  { env }: Control,
  { server: { host } }: Adoption,
): Promise<boolean> => host.startsWith('/') || (await ownAddresses([host], env))(host);

/** The latest checkpoint in the source's pg_control; null if this process can't read that file. */
async function checkpointOnDisk(origin: Origin): Promise<string | null> {
  const data = await readControl(controlFile(origin.dataDirectory)).catch(() => null);
  if (data?.systemIdentifier !== origin.systemIdentifier) return null;
  if (data.state === 'shut down') return data.checkpoint;
  throw new PgorbitError(
    'unsafe',
    `${origin.where} was not shut down cleanly as a primary, so commits may be missing: its pg_control says "${data.state}"`,
    { hint: START_AGAIN },
  );
}

async function readControl(path: string): Promise<ControlData> {
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(8192), 0, 8192, 0);
    return parseControlFile(buffer.subarray(0, bytesRead), path);
  } finally {
    await file.close();
  }
}

async function refuseSecondWriter({ server, origin }: Adoption, cluster: string): Promise<void> {
  const sql = sessionOn(server);
  const found = await askSource(sql, origin).catch(() => null);
  await sql.close();
  if (found?.answer.isStandby !== false) return;
  throw new PgorbitError(
    'unsafe',
    `cluster ${cluster} accepts writes now, but so does ${origin.where}, which has started again`,
    {
      hint: 'stop the old server at once, and keep it from starting; what it has committed since is not in the cluster',
    },
  );
}
