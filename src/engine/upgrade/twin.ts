/**
 * Where the storage can't clone, the data are copied while the group works. The copy follows the
 * primary as a private standby, so that it has the shutdown checkpoint moments after the primary.
 */
import { join } from 'node:path';
import { symlink, writeFile } from '../../system/paths/fs.ts';
import { PgorbitError } from '../../system/errors.ts';
import { syncTree } from '../../system/files.ts';
import { sleep } from '../../system/lifecycle.ts';
import { baseBackup } from '../basebackup/basebackup.ts';
import { readControlFile, type ControlData } from '../control.ts';
import { inSession, isAway, type SqlSession } from '../sql.ts';
import { guardTablespaces } from '../tablespaces.ts';
import type { Progress, UpgradeJob } from './job.ts';
import { isolate, ScratchServer, type ServerPlan } from './server.ts';
import { onPrimary, PATIENT } from './survey.ts';

/** No member has this name, so the twin never acknowledges a commit. */
const NAME = 'pgorbit upgrade';
/** The twin counts as caught up with this many bytes of WAL left to replay. */
const CLOSE = 4 * 2 ** 20;
const CATCH_UP_POLL_MS = 100;
/** How long the replay may stand still while clients wait. */
const STANDSTILL_MS = 15_000;
const FLUSH_MS = 1_000;
/** The link to the primary's WAL, which exists only once that server has stopped. */
const LEFT_WAL = 'left-wal';

const quoted = (value: string | number): string =>
  `'${String(value).replaceAll(/['\\]/g, '\\$&')}'`;

function twinSettings(
  job: UpgradeJob,
  { limits, walSegmentSize }: ControlData,
): Record<string, string> {
  const { socketDir, port } = job.primary;
  const { user, password } = job.replication;
  return {
    primary_conninfo: Object.entries({ host: socketDir, port, user, password })
      .map(([key, value]) => `${key}=${quoted(value)}`)
      .concat(`application_name=${quoted(NAME)}`)
      .join(' '),
    wal_receiver_create_temp_slot: 'on',
    wal_receiver_timeout: '0',
    restore_command: `cp ../run/${LEFT_WAL}/%f %p 2>/dev/null`,
    recovery_target_timeline: 'current',
    hot_standby: 'on',
    hot_standby_feedback: 'off',
    // A hot standby needs the limits of its primary. Without libraries, it starts no workers.
    max_connections: String(limits.maxConnections),
    max_worker_processes: String(limits.maxWorkerProcesses),
    max_wal_senders: String(limits.maxWalSenders),
    max_prepared_transactions: String(limits.maxPreparedTransactions),
    max_locks_per_transaction: String(limits.maxLocksPerTransaction),
    shared_preload_libraries: '',
    // Its shutdown then has little to write.
    shared_buffers: '64MB',
    checkpoint_timeout: '30s',
    checkpoint_completion_target: '0',
    max_wal_size: `${Math.max(128, (2 * walSegmentSize) / 2 ** 20)}MB`,
    wal_keep_size: '0',
  };
}

/** Creates a slot that keeps the WAL from now on, until the session ends. @returns its name */
export async function holdWal(sql: SqlSession): Promise<string> {
  const slot = `upgrade_${process.pid}`;
  await sql.query('select pg_create_physical_replication_slot($1, true, true)', [slot], PATIENT);
  return slot;
}

async function copyPrimary(
  job: UpgradeJob,
  dir: string,
  held: { sql: SqlSession; slot: string },
  tell: (progress: Progress) => void,
): Promise<void> {
  const { sql, slot } = held;
  const { socketDir: host, port } = job.primary;
  await baseBackup({
    source: { host, port, ...job.replication, applicationName: `${NAME} base backup` },
    dir,
    checkpoint: 'fast',
    rate: null,
    wal: true,
    standby: { slot: null },
    label: NAME,
    signal: new AbortController().signal,
    onProgress: ({ done, total, walLsn }) => {
      tell({ doing: 'copy the data', detail: `${Math.floor((100 * done) / (total || 1))} %` });
      // It fails if the slot is ahead already.
      if (walLsn !== undefined)
        sql.query('select pg_replication_slot_advance($1, $2)', [slot, walLsn]).catch(() => {});
    },
  });
}

/**
 * Resolves when the twin has nearly caught up.
 * @param copies false if it begins as an atomic clone, which is recovered as after a crash
 */
export function startTwin(
  job: UpgradeJob,
  copies: boolean,
  create: (how: 'empty' | 'clone') => Promise<ServerPlan>,
  tell: (progress: Progress) => void,
): Promise<{ server: ScratchServer; plan: ServerPlan }> {
  return onPrimary(job, 'postgres', async (sql) => {
    // This slot bridges the time between that of the base backup and that of the twin.
    const slot = await holdWal(sql);
    if (!copies) {
      tell({ doing: 'clone the data', detail: '' });
      await sql.query('checkpoint', [], PATIENT);
    }
    const plan = await create(copies ? 'empty' : 'clone');
    const { dataDir } = plan;
    if (copies) await copyPrimary(job, dataDir, { sql, slot }, tell);
    const settings = twinSettings(job, await readControlFile(job.primary.dataDir));
    await isolate(dataDir, plan.build.major, '', settings);
    await writeFile(join(dataDir, 'standby.signal'), '');
    await guardTablespaces(dataDir);
    const twin = await ScratchServer.start(plan, []);
    for (; ; await sleep(CATCH_UP_POLL_MS)) {
      await twin.requireAlive();
      const [{ lag = null } = {}] = await sql.query<{ lag: number | null }>(
        "select (pg_current_wal_flush_lsn() - replay_lsn)::float8 as lag from pg_stat_replication where application_name = $1 and state = 'streaming'",
        [NAME],
        PATIENT,
      );
      if (lag !== null && lag <= CLOSE) return { server: twin, plan };
      const detail = lag === null ? '' : `${Math.ceil(lag / 2 ** 20)} MB behind`;
      tell({ doing: 'let the copy catch up', detail });
    }
  });
}

/** Waits for `event`. Meanwhile the twin's files are flushed, so that few are left for the pause. */
export async function keepUntil(
  twin: ScratchServer,
  { dataDir }: ServerPlan,
  event: Promise<void>,
): Promise<void> {
  const over = new AbortController();
  const keep = async (): Promise<void> => {
    for (; !over.signal.aborted; await sleep(FLUSH_MS, over.signal)) {
      await twin.requireAlive();
      await syncTree(dataDir);
    }
  };
  await Promise.race([event, keep()]).finally(() => over.abort());
}

/**
 * Stops the twin when it has replayed the primary's shutdown checkpoint.
 * @throws `operation-failed` unless its control file proves that
 */
export async function stopTwinAt(
  twin: ScratchServer,
  job: UpgradeJob,
  { site, dataDir }: ServerPlan,
  primary: ControlData,
): Promise<void> {
  await inSession(twin.connect('postgres'), async (sql) => {
    let progress = { lsn: '', at: performance.now() };
    for (let isFed = false; performance.now() - progress.at < STANDSTILL_MS; await sleep(5)) {
      await twin.requireAlive();
      const [row] = await sql
        .query<{ lsn: string; replayed: boolean; received: boolean | null }>(
          'select lsn::text, lsn > $1::pg_lsn as replayed, pg_last_wal_receive_lsn() > $1::pg_lsn as received from pg_last_wal_replay_lsn() lsn',
          [primary.checkpoint],
        )
        .catch((error: unknown) => (isAway(error) ? [] : Promise.reject(error as Error)));
      if (row?.replayed === true) return;
      if (row !== undefined && row.lsn !== progress.lsn)
        progress = { lsn: row.lsn, at: performance.now() };
      // The twin was not connected when the primary stopped.
      if (isFed || row?.received === true) continue;
      await symlink(join(job.primary.dataDir, 'pg_wal'), join(site.run, LEFT_WAL));
      isFed = true;
    }
  });
  await twin.stop();
  const own = await readControlFile(dataDir);
  const isSame = (['systemIdentifier', 'timeline', 'checkpoint'] as const).every(
    (key) => own[key] === primary[key],
  );
  if (!isSame || own.state !== 'shut down in recovery')
    throw new PgorbitError(
      'operation-failed',
      `the copy of the data has not reached the primary's last checkpoint, ${primary.checkpoint}`,
      { hint: 'nothing was changed; run the command again' },
    );
}
