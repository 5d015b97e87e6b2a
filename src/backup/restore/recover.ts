/**
 * Starts a server on a restored data directory, lets it replay WAL up to the target, and shuts it
 * down cleanly. Nobody else can connect to this server.
 */
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { mkdtemp, rm, stat, writeFile } from '../../system/paths/fs.ts';
import { AUTO_CONF_FILE, stripAutoConf, withoutSettings } from '../../engine/config.ts';
import { controlTask } from '../../engine/control.ts';
import { openDataDirectory } from '../../engine/data-directory.ts';
import { explainStartFailure, tersely } from '../../engine/explain.ts';
import { readText } from '../../system/durable.ts';
import { readTail, removeTree, replaceFile } from '../../system/files.ts';
import type { Engine } from '../../engine/find.ts';
import type { Account } from '../../system/account.ts';
import { giveTree } from '../../system/os-user.ts';
import { formatHistory, parseHistory, type TimelineHistory } from '../../wal/history.ts';
import { reach } from '../../system/reach.ts';
import { socketIn } from '../../system/socket-folder.ts';
import { inSession, type SqlSession } from '../../engine/sql.ts';
import { recoverPastTablespaces } from '../../engine/tablespaces.ts';
import { errnoOf, ifMissing, PgorbitError } from '../../system/errors.ts';
import { formatLsn, type Lsn, parseLsn } from '../../system/lsn.ts';
import { awaitComplete, readComplete } from '../archive/complete.ts';
import { PRIVATE_HBA } from '../../engine/isolation.ts';
import { type Chain, segmentsOf } from '../chain.ts';
import { FolderStore } from '../folder-store.ts';
import { SystemFolder } from '../repository.ts';
import { WalExchange } from './exchange.ts';
import { smallWalSettings } from './replay-space.ts';
import { reopenData, shareForkSegments, straightenHistory } from './straighten.ts';
import {
  type Target,
  certainEnd,
  OLDER_BACKUP,
  describeTarget,
  positionOf,
  targetSettings,
} from './target.ts';
import { PRIVATE_PORT, PrivateServer } from '../../engine/private-server.ts';
import { until } from '../../system/wait.ts';

export interface Recovery {
  engine: Engine;
  logFile: string;
  account: Account;
  system: SystemFolder;
  target: Target;
  /** A superuser of the database system. */
  superuser: string;
  /**
   * Called when the server accepts writes, while nobody else can connect. `connect` opens a session
   * that `settle` must close.
   */
  settle: (connect: (database: string) => SqlSession) => Promise<void>;
  signal: AbortSignal;
  /** The lowest number for the new timeline. Default: the next one that the archive lacks. */
  timeline?: number;
  /** Is added to the reason in the history of the new timeline. */
  note?: string;
  /** Selects the source's settings that are removed from the files. */
  dropsSetting?: (name: string) => boolean;
  /** Settings for the recovering server only. */
  settings?: Record<string, string>;
}

/** The timeline that the restored system begins. */
export interface Recovered {
  timeline: number;
  history: TimelineHistory;
}

export interface RecoverOptions extends Recovery {
  /** A copy of the backup's data. It still belongs to the user of this process. */
  dataDir: string;
  /** A temporary folder that recover() creates. It must be on the file system of `dataDir`. */
  exchangeDir: string;
  chain: Chain;
  /** Called with the number of replayed segments, and the approximate total. */
  onProgress: (done: number, total: number) => void;
  onDamage?: (segment: string) => void;
  /** Ascending positions before the target. At each, the server is shut down while `work` runs. */
  pauses?: readonly { lsn: Lsn; work: () => Promise<void> }[];
}

type TargetAction = 'promote' | 'shutdown';

const POLL_MS = 50;
const PAUSED = /LOG: +shutdown at recovery target/;
const LACKS_PREPARE = /FATAL: .*(requested WAL segment .* removed|two-phase state.* WAL)/;
/** The longest path of a socket: the size of sun_path (unix(7)) without the final zero byte. */
const LONGEST_SOCKET = 107;

/** Makes restored files ready for recover(), and gives them to PostgreSQL's account. */
export async function handOver(
  dataDir: string,
  { account, dropsSetting = () => false }: Pick<RecoverOptions, 'account' | 'dropsSetting'>,
): Promise<void> {
  await rm(join(dataDir, 'standby.signal'), { force: true });
  await stripAutoConf(dataDir);
  for (const name of ['postgresql.conf', AUTO_CONF_FILE]) {
    const before = (await readText(join(dataDir, name))) ?? '';
    const { text, removed } = withoutSettings(before, dropsSetting);
    if (removed.length > 0) await replaceFile(join(dataDir, name), text);
  }
  await replaceFile(join(dataDir, 'recovery.signal'), '');
  await giveTree(dataDir, account.user);
}

/**
 * Like recover(), for the data of a stopped server in `dir`/data, which belong to PostgreSQL's
 * account. Only their own WAL is replayed.
 */
export async function beginTimeline(
  options: Omit<Recovery, 'system' | 'target'> & { dir: string },
): Promise<Recovered> {
  const { dir, account } = options;
  const [dataDir, exchangeDir] = [join(dir, 'data'), join(dir, 'restore')];
  const own = await account.run(reopenData, { dataDir: await reach(dataDir, account.user) });
  return recover({
    ...options,
    dataDir,
    exchangeDir,
    system: new SystemFolder(new FolderStore(exchangeDir), 'empty'),
    target: { kind: 'latest' },
    chain: {
      history: parseHistory(own.timeline, own.text),
      segmentSize: 0,
      runs: [],
      missing: [],
      end: 0n,
    },
    // The archive may still lack some of this WAL.
    settings: { ...options.settings, wal_keep_size: '1TB' },
    onProgress: () => {},
  });
}

/**
 * Resolves when the server has been shut down cleanly on a new timeline. Throws PgorbitError
 * `target-unreachable`, `backup-damaged`, or the error that stopped PostgreSQL.
 */
export async function recover(options: RecoverOptions): Promise<Recovered> {
  const { dataDir, account, signal } = options;
  const { user } = account;
  let socketDir = '';
  const server = new PrivateServer();
  let exchange: WalExchange | null = null;
  /** The position that recovery must reach if there is no commit after the target. */
  let least: Lsn | null = null;
  try {
    if (options.timeline !== undefined)
      await openDataDirectory(account, dataDir).reserveTimelines(
        options.chain.history.timeline,
        options.timeline,
      );
    const archived = segmentsOf(options.chain).filter((segment) => segment.archived);
    const total = archived.length;
    options.onProgress(0, total);
    exchange = await WalExchange.open({
      dir: options.exchangeDir,
      system: options.system,
      expected: archived.flatMap(({ name, partial }) => (partial ? [] : name)),
      owner: user,
      onDamage: options.onDamage,
      onSegment: (count) => options.onProgress(Math.min(count, total), total),
    });
    socketDir = await makeSocketDir(options);
    const hbaFile = join(options.exchangeDir, 'pg_hba.conf');
    await writeFile(hbaFile, PRIVATE_HBA, { mode: 0o644 });
    const start = { ...options, socketDir, hbaFile, port: PRIVATE_PORT, listen: [] };
    const command = await exchange.command();
    const provider = exchange;
    const reached = await reach(dataDir, user);
    const allowedPrepared = async (): Promise<number> =>
      (await account.run(controlTask, { dataDir: reached })).limits.maxPreparedTransactions;
    const { limits, walSegmentSize } = await account.run(controlTask, { dataDir: reached });
    const atBackup = limits.maxPreparedTransactions;
    let prepared = atBackup;
    let hasForkSegments = false;
    const { history } = options.chain;
    const followed = { timeline: history.timeline, text: formatHistory(history) };
    const attempt = async (target: Target, action: TargetAction): Promise<void> => {
      const logged = await sizeOf(options.logFile);
      const settings = {
        ...smallWalSettings(options.engine.major, walSegmentSize),
        ...replaySettings({ ...options, target }, command, prepared, action),
      };
      const hasPaused = async (): Promise<boolean> =>
        action === 'shutdown' && PAUSED.test(tersely(await readTail(options.logFile, logged)));
      const postmaster = await server
        .launch({ ...start, settings })
        .catch(async (error: unknown) => {
          // A short replay can end before the start is noticed.
          if (await hasPaused()) return null;
          throw error;
        });
      if (postmaster === null) return;
      try {
        const isOver = (): boolean | Promise<boolean> =>
          server.pid === null || (action === 'promote' && acceptsWrites(server));
        await until(isOver, Infinity, POLL_MS, signal);
        signal.throwIfAborted();
        if (server.pid !== null) return;
        // The server exits if it can't reach the target.
        await postmaster.exited;
        if (await hasPaused()) return;
        throw provider.failure ?? explainEnd(options, await readTail(options.logFile, logged));
      } catch (error) {
        await server.stop('immediate');
        if (!hasForkSegments && LACKS_PREPARE.test(await readTail(options.logFile, logged))) {
          hasForkSegments = true;
          await account.run(shareForkSegments, { dataDir: reached, ...followed });
          return attempt(target, action);
        }
        // The source has raised max_prepared_transactions, which replay has noted in pg_control.
        const raised = await allowedPrepared().catch(() => 0);
        if (signal.aborted || raised <= prepared) throw error;
        prepared = raised;
        return attempt(target, action);
      }
    };
    const replay = (target: Target, action: TargetAction = 'promote'): Promise<void> =>
      recoverPastTablespaces(
        () => attempt(target, action),
        async () => {
          signal.throwIfAborted();
          return openDataDirectory(account, dataDir).placeTablespaces(
            await readTail(options.logFile),
          );
        },
        (edits) => provider.change(edits),
      );
    const replayToTarget = (): Promise<void> => replay(options.target);
    const replayAgain = async (error: unknown): Promise<void> => {
      if (!(error instanceof BeyondEnd) || known !== null || !(await hasCaughtUp(options)))
        throw error;
      provider.forgetEnd();
      return replayToTarget();
    };
    for (const { lsn, work } of options.pauses ?? []) {
      await replay({ kind: 'lsn', lsn: formatLsn(lsn) }, 'shutdown');
      await work();
    }
    // What the archive had before the replay is certainly in it.
    const known = await endAtTarget(options);
    await replayToTarget()
      .catch(replayAgain)
      .catch(async (error: unknown) => {
        least = error instanceof BeyondEnd ? (known ?? (await endAtTarget(options))) : null;
        if (least === null) throw error;
        return replay({ kind: 'latest' });
      });
    if (options.target.kind === 'time' || options.target.kind === 'xid')
      await inSession(server.connect(), refuseHalfDropped);
    if (prepared > atBackup)
      await inSession(server.connect(), (sql) => keepPrepared(sql, prepared));
    await options.settle((database) => server.connect(database));
    signal.throwIfAborted();
    await server.stop('fast');
    if (server.pid !== null)
      throw new PgorbitError('timed-out', `the restored server in ${dataDir} does not stop`);
    const { state, timeline } = await account.run(controlTask, { dataDir: reached });
    if (state !== 'shut down')
      throw new PgorbitError(
        'postgres-failed',
        `the restored server in ${dataDir} did not stop cleanly: ${state}`,
        { hint: `see ${options.logFile}` },
      );
    const text = await account.run(straightenHistory, {
      dataDir: reached,
      timeline,
      followed,
      note: options.note ?? '',
    });
    const begun = parseHistory(timeline, text);
    if (least !== null && begun.parents.at(-1)!.switchpoint < least) throw new BeyondEnd(options);
    return { timeline, history: begun };
  } catch (error) {
    throw !signal.aborted && exchange?.failure instanceof PgorbitError ? exchange.failure : error;
  } finally {
    await server.stop('immediate');
    await exchange?.close();
    if (socketDir !== '') await removeTree(dirname(socketDir));
  }
}

const sizeOf = async (file: string): Promise<number> =>
  (await stat(file).catch(ifMissing(null)))?.size ?? 0;

/** Keeps the raised limit if transactions are still prepared: the next start would fail without it. */
async function keepPrepared(sql: SqlSession, most: number): Promise<void> {
  if ((await sql.query('select from pg_prepared_xacts')).length > 0)
    await sql.query(`alter system set max_prepared_transactions = ${most}`);
}

/**
 * Creates the folder for the socket in the exchange folder, which is removed together with the
 * cluster in any case. If the path of the socket would be too long there, the folder is created in
 * the system's folder for temporary files.
 */
async function makeSocketDir({ exchangeDir, account: { user } }: RecoverOptions): Promise<string> {
  const short = `${exchangeDir}/socket/.s.PGSQL.${PRIVATE_PORT}`.length <= LONGEST_SOCKET;
  return socketIn(short ? exchangeDir : await mkdtemp(join(tmpdir(), 'pgorbit-restore-')), user);
}

const replaySettings = (
  { engine, target, chain, settings }: RecoverOptions,
  command: string,
  prepared: number,
  action: TargetAction,
): Record<string, string> => ({
  restore_command: command,
  ...targetSettings(target),
  recovery_target_timeline: String(chain.history.timeline),
  recovery_target_action: action,
  max_prepared_transactions: String(prepared),
  // For keepPrepared(). A member's own settings forbid it.
  ...(engine.major >= 17 && { allow_alter_system: 'on' }),
  // A statement that fails may contain the new passwords.
  log_min_error_statement: 'panic',
  ...settings,
});

/** Waits if the target is so recent that its WAL is still on the way to the archive. */
const hasCaughtUp = async ({ target, chain, system, signal }: RecoverOptions): Promise<boolean> =>
  target.kind === 'time' && chain.missing.length === 0 && awaitComplete(system, target.ms, signal);

/**
 * For a replay that finds no commit after the target time. If complete.json, or the end of an
 * abandoned timeline, shows that the archive has all commits up to that time, replaying the whole
 * archive gives the requested state.
 * Returns the position that this replay must reach, or null if commits may be missing.
 */
async function endAtTarget({ target, system, chain }: RecoverOptions): Promise<Lsn | null> {
  // PostgreSQL notices that target only at the next record, which a replica's backup need not have.
  // It refuses by itself to end before the backup does.
  if (target.kind === 'end') return 0n;
  // No record begins at or after the position, so all of them are wanted, if they reach it.
  if (target.kind !== 'time') return positionOf(target);
  const certain = certainEnd(
    chain,
    chain.closedAt === undefined ? await readComplete(system) : null,
  );
  return certain !== null && certain.at >= target.ms ? certain.lsn : null;
}

/** The SQLSTATEs of a database that does not exist, and of one without its files. Waiting is in vain. */
const NO_DATABASE = new Set(['3D000', '22023']);

/** During replay the server answers "the database system is starting up". */
const acceptsWrites = (server: PrivateServer): Promise<boolean> =>
  inSession(server.connect(), (sql) => sql.query('select where not pg_is_in_recovery()')).then(
    (rows) => rows.length > 0,
    (error: unknown) => NO_DATABASE.has(errnoOf(error) ?? ''),
  );

/**
 * Recovery to a time continues up to the next commit. If that is the one of DROP DATABASE, the
 * database is gone by then. The recovery has to be repeated, with a position as its target.
 */
export class HalfDropped extends Error {
  readonly replayed: Lsn;

  constructor(replayed: Lsn) {
    super('recovery has stopped within DROP DATABASE');
    this.replayed = replayed;
  }
}

async function refuseHalfDropped(sql: SqlSession): Promise<void> {
  // DATCONNLIMIT_INVALID_DB, which DROP DATABASE sets first.
  const [found] = await sql.query<{ lsn: string }>(
    'select pg_catalog.pg_last_wal_replay_lsn()::text as lsn from pg_catalog.pg_database where datconnlimit = -2',
    [],
    { timeoutMs: 600_000 },
  );
  if (found !== undefined) throw new HalfDropped(parseLsn(found.lsn));
}

/** The archived WAL ended before recovery reached the target. */
class BeyondEnd extends PgorbitError {
  constructor({ target, chain }: RecoverOptions) {
    const [missing] = chain.missing;
    super(
      'target-unreachable',
      `${describeTarget(target)} lies beyond the archived WAL${missing === undefined ? '' : `, of which segment ${missing} is missing`}`,
      {
        hint: 'if that is recent, try again when `pgorbit status` shows that the archive has caught up; otherwise restore to an earlier target, or to latest',
      },
    );
  }
}

function explainEnd(options: RecoverOptions, log: string): PgorbitError {
  const { target, logFile } = options;
  if (/recovery ended before configured recovery target was reached|WAL ends before/.test(log))
    return new BeyondEnd(options);
  if (/before consistent recovery point/.test(log))
    return new PgorbitError(
      'target-unreachable',
      `${describeTarget(target)} is before the end of the backup`,
      { hint: OLDER_BACKUP },
    );
  const report = explainStartFailure(log);
  return new PgorbitError(report.code, `${report.message} (log ${logFile})`, { hint: report.hint });
}
