/**
 * A drill promotes a copy of a standby's data, runs the user's checks in the copy, and deletes it.
 * The copy listens on a Unix socket of its own only. It follows no server, archives no WAL and
 * receives no logical replication.
 */
import { randomUUID } from 'node:crypto';
import { drawPassword, setPassword } from '../../engine/accounts.ts';
import { quoteIdent } from '../../engine/quote.ts';
import type { Account } from '../../model/spec.ts';
import { socketIn } from '../../system/socket-folder.ts';
import { readTail, removeTree } from '../../system/files.ts';
import { chmod, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from 'pg';
import {
  adoptPostgres,
  startPostgres,
  stopPostgres,
  type Postmaster,
} from '../../engine/postmaster.ts';
import { reach } from '../../system/reach.ts';
import { login } from '../../engine/login.ts';
import { SqlSession, type Sql } from '../../engine/sql.ts';
import { recoverPastTablespaces } from '../../engine/tablespaces.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { Member } from './member.ts';
import { openDataDirectory } from '../../engine/data-directory.ts';
import { LAST_TRANSACTION } from './recovery-point.ts';
import { changeRestored, openRestore, restoreCommand, writeRestoreScript } from './restore.ts';
import type { RecoveryPoint, DrillCheck, DrillResult } from '../../model/report.ts';

const POLL_MS = 20;
const START_MS = 600_000;
const STOP_MS = 60_000;
const CHECKPOINT_MS = 600_000;
const BOOL_OID = 16;

/** Settings on the command line override all configuration files of the copy. */
const APART: Record<string, string> = {
  primary_conninfo: '',
  primary_slot_name: '',
  synchronous_standby_names: '',
  'citus.node_conninfo': 'sslmode=disable',
  archive_mode: 'off',
  ssl: 'off',
  max_logical_replication_workers: '0',
  shared_buffers: '64MB',
  cluster_name: 'drill',
};

const folderOf = (member: Member): string => `${member.place.dir}.drill`;

/** Stops and deletes what an interrupted drill has left behind. */
export async function clearDrill(member: Member): Promise<void> {
  const left = await adoptPostgres(join(folderOf(member), 'data'), member.environment.account);
  if (left !== null) {
    await stopPostgres(left, 'immediate', STOP_MS);
    left.release();
  }
  await member.environment.volume.removeMember(folderOf(member));
}

/**
 * Runs a drill.
 * @param database where the checks run
 * @throws if the copy does not accept writes. A failed check is not an error.
 */
export async function drill(
  member: Member,
  checks: readonly DrillCheck[],
  database: string,
  signal: AbortSignal,
): Promise<DrillResult> {
  const { place, environment, orders } = member;
  const started = performance.now();
  const seconds = (): number => (performance.now() - started) / 1000;
  await clearDrill(member);
  const before = await lastCommit(member.sql());
  // PostgreSQL's user needs access to this folder, and the path of a Unix socket must be short
  // (`sun_path`).
  const top = await mkdtemp(join(tmpdir(), 'pgorbit-drill-'));
  const socketDir = await socketIn(top, environment.account.user);
  const logFile = join(place.homeDir, 'log', 'drill.log');
  let postmaster: Postmaster | null = null;
  const stop = async (): Promise<void> => {
    if (postmaster === null) return;
    await stopPostgres(postmaster, 'immediate', STOP_MS);
    postmaster.release();
    postmaster = null;
  };
  try {
    const how = await copyAside(member, signal);
    const data = seconds();
    const dataDir = join(folderOf(member), 'data');
    await writeRestoreScript(top);
    // To become consistent, a clone needs the WAL that the standby received during cloning.
    if (how === 'clone')
      await openRestore(top, join(await reach(place.dataDir, environment.account.user), 'pg_wal'));
    const target = { host: await reach(socketDir, null), port: orders.record.port };
    const recover = async (): Promise<{ point: RecoveryPoint; checker: Account }> => {
      const server = await startPostgres({
        engine: orders.engine,
        dataDir,
        port: orders.record.port,
        listen: [],
        socketDir,
        logFile,
        account: environment.account,
        cgroup: null,
        settings: { ...APART, restore_command: restoreCommand(top) },
      });
      postmaster = server;
      const session = new SqlSession({ ...target, ...environment.secrets.agent });
      try {
        await until(signal, server, async () => (await session.query('select 1')).length === 1);
        return {
          point: await promoted(session, before, signal, server),
          checker: await createChecker(session, database),
        };
      } finally {
        await session.close();
      }
    };
    const { point, checker } = await recoverPastTablespaces(
      recover,
      async () => {
        await stop();
        signal.throwIfAborted();
        return openDataDirectory(environment.account, dataDir).placeTablespaces(
          await readTail(logFile),
        );
      },
      (edits) => changeRestored(top, edits),
    );
    const answered = seconds();
    const results = [];
    for (const check of checks) results.push(await run(check, { ...target, ...checker, database }));
    return { how, point, seconds: { data, answered }, checks: results };
  } finally {
    await stop();
    await environment.volume.removeMember(folderOf(member));
    await removeTree(top);
  }
}

/**
 * Copies the standby's data in the quickest way that its volume supports. The folder gets this
 * member's marker, so that it can be removed like the member's own folder.
 */
async function copyAside(member: Member, signal: AbortSignal): Promise<DrillResult['how']> {
  const { place, environment } = member;
  const { volume } = environment;
  const dir = folderOf(member);
  const data = openDataDirectory(environment.account, join(dir, 'data'));
  const marker = member.folder.marker(0, 0);
  let how: DrillResult['how'];
  let label: string | null = null;
  if (volume.atomicClone) {
    how = 'snapshot';
    await volume.cloneMember(place.dir, dir, { signal, marker });
  } else if (volume.driver === 'reflink') {
    how = 'clone';
    label = await underBackup(
      member,
      async () => void (await volume.cloneMember(place.dir, dir, { signal, marker })),
    );
  } else {
    how = 'copy';
    await volume.createMember(dir, marker);
    await volume.makeData(dir);
    const { user, password } = environment.secrets.replication;
    const { address, port } = member.orders.record;
    await data.copyFrom(
      {
        source: {
          host: address,
          port,
          user,
          password,
          applicationName: 'pgorbit drill',
          remoteTls: member.orders.tls?.remote,
        },
        checkpoint: 'fast',
        rate: null,
        wal: true,
        label: 'pgorbit drill',
      },
      () => undefined,
      signal,
    );
  }
  await chmod(dir, 0o755);
  // A base backup already contains its backup_label.
  if (how !== 'copy') await data.finishClone(label);
  await data.becomeStandby();
  return how;
}

/**
 * Runs `work` during a backup of a standby ("Making a Base Backup Using the Low Level API").
 * @returns the contents of backup_label, which must be written into the copy only
 */
async function underBackup(member: Member, work: () => Promise<void>): Promise<string> {
  const session = member.connections.toSelf();
  try {
    await session.query("select pg_backup_start('pgorbit drill', fast => true)", [], {
      timeoutMs: CHECKPOINT_MS,
    });
    await work();
    const rows = await session.query<{ label: string }>(
      'select labelfile as label from pg_backup_stop(wait_for_archive => false)',
      [],
      { timeoutMs: CHECKPOINT_MS },
    );
    return rows[0]?.label ?? '';
  } finally {
    await session.close();
  }
}

/**
 * The time of the last transaction that the server has replayed since it was started. The standby
 * is asked before the copy is made, because the copy may have nothing to replay.
 */
async function lastCommit(session: Sql): Promise<string | null> {
  const rows = await session.query<{ time: string | null }>(`select ${LAST_TRANSACTION} as time`);
  return rows[0]?.time ?? null;
}

async function promoted(
  session: Sql,
  before: string | null,
  signal: AbortSignal,
  postmaster: Postmaster,
): Promise<RecoveryPoint> {
  await session.query('select pg_promote(false)');
  await until(
    signal,
    postmaster,
    async () =>
      (await session.query<{ recovery: boolean }>('select pg_is_in_recovery() as recovery'))[0]
        ?.recovery === false,
  );
  const rows = await session.query<{ lsn: string; time: string | null; timeline: number }>(
    `select pg_last_wal_replay_lsn()::text as lsn, ${LAST_TRANSACTION} as time, ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int as timeline`,
  );
  const row = rows[0];
  if (row === undefined)
    throw new PgorbitError('postgres-failed', 'the copy does not report its WAL position');
  return { timeline: row.timeline, lsn: row.lsn, time: row.time ?? before };
}

async function until(
  signal: AbortSignal,
  postmaster: Postmaster,
  holds: () => Promise<boolean>,
): Promise<void> {
  const deadline = performance.now() + START_MS;
  let ended = false;
  void postmaster.exited.then(() => (ended = true));
  for (;;) {
    signal.throwIfAborted();
    const answer = await holds().catch((error: unknown) => error);
    if (answer === true) return;
    if (ended)
      throw new PgorbitError('postgres-failed', "the copy's PostgreSQL ended", {
        hint: 'its log is drill.log beside the log of the standby',
      });
    if (performance.now() > deadline)
      throw answer instanceof Error
        ? answer
        : new PgorbitError('timed-out', 'the copy did not accept writes in time');
    await sleep(POLL_MS, signal);
  }
}

/**
 * Creates the role in the copy that runs the checks. It can read and write all data, but it is not a
 * superuser: the checks use the search path of the database, where other roles may have created
 * functions and operators.
 */
async function createChecker(session: SqlSession, database: string): Promise<Account> {
  const account = { user: `pgorbit_drill_${randomUUID()}`, password: drawPassword() };
  const role = quoteIdent(account.user);
  await session.query(`create role ${role} login bypassrls`);
  await setPassword(session, account);
  await session.query(`grant pg_read_all_data, pg_write_all_data, pg_monitor to ${role}`);
  const found = await session.query('select 1 from pg_database where datname = $1', [database]);
  if (found.length > 0)
    await session.query(`grant connect, temporary on database ${quoteIdent(database)} to ${role}`);
  return account;
}

/**
 * Runs a check. The check passes if it raises no error and, if its last statement returns a single
 * boolean, this is true.
 */
async function run(
  { name, sql }: DrillCheck,
  target: { host: string; port: number; user: string; password: string; database: string },
): Promise<DrillResult['checks'][number]> {
  const client = new Client({ ...target, application_name: 'pgorbit drill' });
  try {
    await login(client, target.password);
    const answer = await client.query<unknown[]>({ text: sql, rowMode: 'array' });
    const last = Array.isArray(answer) ? (answer as (typeof answer)[]).at(-1) : answer;
    const row = last?.rows[0];
    if (
      last?.fields.length === 1 &&
      last.fields[0]?.dataTypeID === BOOL_OID &&
      last.rows.length === 1
    )
      return { name, ok: row?.[0] === true, message: String(row?.[0]) };
    return {
      name,
      ok: true,
      message: row === undefined ? 'no error' : row.map(String).join(' | '),
    };
  } catch (error) {
    return { name, ok: false, message: (error as Error).message };
  } finally {
    await client.end().catch(() => undefined); // a connection that broke is closed as well
  }
}
