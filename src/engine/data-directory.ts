/**
 * All operations of pgorbit inside a data directory. They run as the account that owns it
 * (system/account.ts).
 */
import { join } from 'node:path';
import { access, readlink, rename, rm, writeFile } from '../system/paths/fs.ts';
import type { PromisedPosition, TimelineFork } from '../model/record.ts';
import { bulkTask, task, type Account } from '../system/account.ts';
import { allEnded } from '../system/all-ended.ts';
import { exists, KeptReads, readText } from '../system/durable.ts';
import { replaceFile } from '../system/files.ts';
import { errnoOf, toReport } from '../system/errors.ts';
import { sendSignal } from '../system/proc.ts';
import { reach, reachAgain } from '../system/reach.ts';
import {
  baseBackup,
  type BaseBackupOptions,
  type BaseBackupProgress,
  type BaseBackupResult,
} from './basebackup/basebackup.ts';
import { changedFiles, EDITED } from './changed-files.ts';
import { CONFIG_FILE, stripAutoConf, writeConfig } from './config.ts';
import { forgetPromotionPoint, controlFile, readControlFile, type ControlData } from './control.ts';
import { renderIdent } from './hba.ts';
import { cleanForeignCopy } from './foreign/clean.ts';
import { foreignTarget } from './foreign/server.ts';
import type { SourceServer } from '../model/adoption.ts';
import { initdb, type InitdbOptions } from './initdb.ts';
import { readLeftWal, type LeftWal, type Successor } from './left-wal.ts';
import { renewSystemTask } from './new-system.ts';
import { readPidFile, type PidFile } from './pidfile.ts';
import { syncReservations, reserveTimelines } from './reserve-timelines.ts';
import { resetAutoConf } from './resets.ts';
import { rewind, type RewindOptions, type RewindResult } from './rewind/rewind.ts';
import type { AskSource } from './rewind/source.ts';
import { isEdited, sealed } from './sealed-file.ts';
import { prefersSyncfs } from './sync-method.ts';
import { guardTablespacesTask, placeTablespacesTask, type SegmentEdit } from './tablespaces.ts';
import { forgetCarried, majorOf } from './upgrade/carried.ts';
import { reuseFiles, type ReuseOptions, type ReuseResult } from './upgrade/reuse.ts';
import { historyOf, positionOnDisk, straightenPromotion, timelinesOf } from './wal-end.ts';
import { readWholeWal, type WalNeeds, type WholeWal } from './whole-wal.ts';
import { withReserve } from '../system/reserve.ts';

/** The state of a data directory. */
export interface DataLook {
  /** Present if the data were deleted: neither PG_VERSION nor pg_control exists. */
  gone?: true;
  /** Whether standby.signal exists. */
  standbySignal: boolean;
  /** The contents of postmaster.pid, which may remain from a crash. */
  pidFile: PidFile | null;
  /** The text of pgorbit.conf. */
  config: string | null;
  /** The contents of pg_control, or the reason why it could not be read. */
  control: ControlData | { unreadable: string; isDamaged?: boolean };
  /** Changes that somebody has made to the configuration files, as returned by changedFiles(). */
  changes: string[];
  /** Present if a start after a crash should flush the data with syncfs (sync-method.ts). */
  syncfs?: true;
}

/** What the configuration files are compared with. */
export interface Expected {
  /** The text of pgorbit.conf that pgorbit wrote last, or null if it is unknown. */
  written: string | null;
  /** Whether the group has `commit: quorum`. */
  quorum: boolean;
}

/** The configuration files that pgorbit writes. */
export interface Configuration {
  /** The text of pgorbit.conf. */
  settings: string;
  /** The text of pg_hba.conf. */
  hba: string;
  /** The text of pg_ident.conf. */
  ident: string;
}

export interface DataDirectory {
  look(expected: Expected): Promise<DataLook>;
  /** Creates a new database system. @returns its system identifier */
  initdb(options: Omit<InitdbOptions, 'dataDir'>): Promise<string>;
  /** Fills the data directory with a base backup of a running server (baseBackup()). */
  copyFrom(
    options: Omit<CopyOptions, 'dir'>,
    onProgress: (progress: BaseBackupProgress) => void,
    signal: AbortSignal,
  ): Promise<BaseBackupResult>;
  /** Undoes the changes that diverge from the new primary's history, like pg_rewind (rewind()). */
  rewind(
    options: Pick<
      RewindOptions,
      'source' | 'sourceName' | 'beforeWriting' | 'onProgress' | 'signal'
    >,
  ): Promise<RewindResult>;
  /** Fills the data directory after a major upgrade, mostly with links to old files (reuseFiles()). */
  reuse(options: Omit<ReuseOptions, 'dataDir'>): Promise<ReuseResult>;
  /**
   * Deletes the files in a clone that matter only to the source server, and writes backup_label
   * unless `label` is null.
   * @param label the column `labelfile` of pg_backup_stop(), or null if the clone is atomic
   */
  finishClone(label: string | null): Promise<void>;
  /** Gives a base backup with its WAL a system identifier of its own. */
  renewSystem(): Promise<void>;
  /**
   * Writes the configuration files. The server applies them when it is reloaded or restarted.
   * @param signal whether the file standby.signal is created (true) or removed (false); null to
   * leave it as it is
   * @returns the changes that somebody had made and that are undone, one sentence for each
   */
  configure(files: Configuration, expected: Expected, signal: boolean | null): Promise<string[]>;
  /** Creates standby.signal, and leaves the configuration unchanged. */
  becomeStandby(): Promise<void>;
  /** Sends SIGTERM with PostgreSQL's account, which cannot signal processes of other accounts. */
  terminate(pids: readonly number[]): Promise<void>;
  /** Makes pg_tblspc read-only on a standby, and writable otherwise (tablespaces.ts says why). */
  guardTablespaces(): Promise<void>;
  /** Prepares a standby whose replay stopped at a tablespace to continue (placeTablespaces()). */
  placeTablespaces(log: string): Promise<SegmentEdit[] | null>;
  /** The end of the last valid WAL record. Reading starts at `replayed`, or at the redo point. */
  walEnd(replayed: string | null, signal: AbortSignal): Promise<PromisedPosition>;
  /** Where pg_wal leads, or null if it is no symbolic link. */
  walLink(): Promise<string | null>;
  /** The newest timeline whose WAL is present. */
  newestTimeline(): Promise<number>;
  /** The starting points of a timeline and its ancestors, except the first timeline. */
  history(timeline: number): Promise<TimelineFork[]>;
  /** Reserves the timeline numbers between the two, so that a promotion chooses `wanted`. */
  reserveTimelines(present: number, wanted: number): Promise<void>;
  /** Leaves exactly the timeline reservations that a standby needs (reserve-timelines.ts). */
  syncReservations(): Promise<void>;
  /** Examines the WAL that a dead primary left here. @throws like readLeftWal() */
  leftWal(successor: Successor, signal: AbortSignal): Promise<LeftWal>;
  /** Reads the WAL from the redo point on. @throws like readWholeWal() */
  wholeWal(needs: WalNeeds, signal: AbortSignal): Promise<WholeWal>;
  /** Creates the file `promote`, as `pg_ctl promote` does before it sends its signal. */
  requestPromotion(): Promise<void>;
}

interface Place {
  dataDir: string;
}

const kept = new KeptReads();
const keptText = (file: string): Promise<string | null> => kept.of(file, () => readText(file));

/**
 * Reads the state of a data directory. Files that cannot be read count as missing: pgorbit must
 * still be able to show a damaged member, so that it can be reinitialized or removed.
 */
const look = task(
  'look',
  async ({ dataDir, written, quorum }: Place & Expected): Promise<DataLook> => {
    const file = controlFile(dataDir);
    const config = join(dataDir, CONFIG_FILE);
    const [standbySignal, pidFile, text, control, changes, syncfs] = await Promise.all([
      exists(join(dataDir, 'standby.signal')),
      readPidFile(dataDir),
      keptText(config).catch(() => null),
      kept
        .of(file, () => readControlFile(dataDir))
        .catch((error: unknown) => ({
          unreadable: toReport(error).message,
          ...(errnoOf(error) === 'postgres-failed' && { isDamaged: true }),
        })),
      changedFiles(dataDir, written, quorum, keptText).catch(() => []),
      prefersSyncfs(dataDir),
    ]);
    const gone =
      'unreadable' in control &&
      (await isMissing(file)) &&
      (await isMissing(join(dataDir, 'PG_VERSION')));
    return {
      standbySignal,
      pidFile,
      config: text,
      control,
      changes,
      ...(gone && { gone }),
      ...(syncfs && { syncfs }),
    };
  },
);

const isMissing = (file: string): Promise<boolean> =>
  access(file).then(
    () => false,
    (error: unknown) => errnoOf(error) === 'ENOENT',
  );

const makeSystem = task('initdb', async (options: InitdbOptions) => {
  await initdb(options);
  // The files that initdb wrote lack pgorbit's checksum, so they would count as edited by a person.
  await replaceFile(join(options.dataDir, 'pg_hba.conf'), sealed('pg_hba', []));
  await replaceFile(join(options.dataDir, 'pg_ident.conf'), renderIdent([]));
  return (await readControlFile(options.dataDir)).systemIdentifier;
});

interface CopyOptions extends Omit<BaseBackupOptions, 'signal' | 'onProgress'> {
  /** Present if pgorbit has not created the source. The copy then loses its configuration. */
  foreign?: SourceServer | undefined;
}

const copy = bulkTask('base-backup', ({ foreign, ...options }: CopyOptions, { signal, progress }) =>
  baseBackup({
    ...options,
    source: { ...options.source, ...(foreign && foreignTarget(foreign)) },
    signal,
    onProgress: progress,
  }),
);

const rewindTask = bulkTask(
  'rewind',
  (options: Place & { sourceName: string }, { signal, progress, ask }) =>
    rewind({
      ...options,
      source: (statement, params) => ask('source', { statement, params }) as ReturnType<AskSource>,
      beforeWriting: async (growth, commits) =>
        void (await ask('before-writing', { growth, commits })),
      onProgress: progress,
      signal,
    }),
);

const reuseTask = bulkTask(
  'reuse',
  (options: Omit<ReuseOptions, 'source' | 'onProgress' | 'signal'>, { signal, progress, ask }) =>
    reuseFiles({
      ...options,
      source: (statement, params) => ask('source', { statement, params }) as ReturnType<AskSource>,
      onProgress: progress,
      signal,
    }),
);

/** Files of the source's running server, and of a backup that may be in progress there. */
const SOURCES_OWN = [
  'postmaster.pid',
  'postmaster.opts',
  'recovery.signal',
  'backup_label',
  'tablespace_map',
];

const finishClone = task(
  'finish-clone',
  async ({ dataDir, label }: Place & { label: string | null }) => {
    for (const name of SOURCES_OWN) await rm(join(dataDir, name), { force: true });
    if (label !== null) await replaceFile(join(dataDir, 'backup_label'), label);
    else await forgetPromotionPoint(dataDir);
  },
);

const lastUse = task('last-use', async ({ dataDir }: Place) => {
  const [version, config] = await allEnded([
    keptText(join(dataDir, 'PG_VERSION')),
    keptText(join(dataDir, CONFIG_FILE)),
  ]);
  const control = await readControlFile(dataDir).catch(() => null);
  if (version === null || config === null || control === null) return null;
  // A server that did not start with changed settings has run with the former ones.
  const { maxPreparedTransactions, maxLocksPerTransaction } = control.limits;
  const inForce = `max_prepared_transactions = ${maxPreparedTransactions}
max_locks_per_transaction = ${maxLocksPerTransaction}`;
  return { major: Number(version), config: `${config}\n${inForce}\n` };
});

/** The major version of the data, and the configuration with which they ran; null if they are incomplete. */
export const lastUseOf = (
  account: Account,
  dataDir: string,
): Promise<{ major: number; config: string } | null> => account.run(lastUse, { dataDir });

const configure = task(
  'configure',
  async ({
    dataDir,
    settings,
    hba,
    ident,
    written,
    quorum,
    signal,
  }: Place & Configuration & Expected & { signal: boolean | null }) => {
    const file = join(dataDir, 'standby.signal');
    if (signal === true) await allEnded([replaceFile(file, ''), dropConflictSlot(dataDir)]);
    else if (signal === false) await rm(file, { force: true });
    // This is no reason to prevent a start.
    if (signal !== null) await forgetCarried(dataDir).catch(() => undefined);
    const changes = await changedFiles(dataDir, written, quorum, keptText);
    const before = written ?? (await keptText(join(dataDir, CONFIG_FILE)));
    const reset = await resetAutoConf(dataDir, before ?? '', settings);
    // An election waits for this task, so files that need no repair are not read again.
    const intact = written !== null && changes.length === 0;
    await allEnded([
      intact && settings !== written
        ? replaceFile(join(dataDir, CONFIG_FILE), settings)
        : writeConfig(dataDir, settings),
      intact ? null : stripAutoConf(dataDir, quorum),
      replaceAccessFile(join(dataDir, 'pg_hba.conf'), hba),
      replaceAccessFile(join(dataDir, 'pg_ident.conf'), ident),
    ]);
    return [...changes, ...reset];
  },
);

/**
 * PostgreSQL 19 has this slot for subscriptions with retain_dead_tuples. On a standby, nobody can advance
 * or drop it, and its xmin would hold back VACUUM on the primary. A promotion creates it anew.
 */
async function dropConflictSlot(dataDir: string): Promise<void> {
  const slot = join(dataDir, 'pg_replslot', 'pg_conflict_detection');
  // The server removes a folder with this ending when it starts.
  if ((await exists(slot)) && Number(await majorOf(dataDir)) >= 19)
    await rename(slot, `${slot}.tmp`);
}

/** Writes pg_hba.conf or pg_ident.conf, and keeps a copy if a person has edited the old file. */
async function replaceAccessFile(file: string, text: string): Promise<void> {
  const before = await keptText(file);
  if (before === text) return;
  if (before !== null && isEdited(before)) await replaceFile(`${file}${EDITED}`, before);
  await replaceFile(file, text);
}

const becomeStandby = task('become-standby', ({ dataDir }: Place) =>
  replaceFile(join(dataDir, 'standby.signal'), ''),
);

const terminate = task('terminate', async ({ pids }: { pids: readonly number[] }) => {
  for (const pid of pids) sendSignal(pid, 'SIGTERM');
});

const walEnd = task(
  'wal-end',
  ({ dataDir, replayed }: Place & { replayed: string | null }, { signal }) =>
    positionOnDisk(dataDir, replayed, signal),
);

const walLink = task('wal-link', ({ dataDir }: Place) =>
  readlink(join(dataDir, 'pg_wal')).catch(() => null),
);

const newestTimeline = task('newest-timeline', async ({ dataDir }: Place) => {
  const { walSegmentSize } = await readControlFile(dataDir);
  const [newest = 1] = await timelinesOf(join(dataDir, 'pg_wal'), walSegmentSize);
  return newest;
});

const history = task('history', async ({ dataDir, timeline }: Place & { timeline: number }) => {
  await straightenPromotion(join(dataDir, 'pg_wal'), timeline);
  return historyOf(join(dataDir, 'pg_wal'), timeline);
});

const reserve = task(
  'reserve-timelines',
  ({ dataDir, present, wanted }: Place & { present: number; wanted: number }) =>
    reserveTimelines(dataDir, present, wanted),
);

const forget = task('sync-reservations', ({ dataDir }: Place) => syncReservations(dataDir));

const left = task(
  'left-wal',
  ({ dataDir, successor }: Place & { successor: Successor }, { signal }) =>
    readLeftWal(dataDir, successor, signal),
);

const wholeWal = task('whole-wal', ({ dataDir, ...needs }: Place & WalNeeds, { signal }) =>
  readWholeWal(dataDir, needs, signal),
);

const requestPromotion = task('request-promotion', ({ dataDir }: Place) =>
  writeFile(join(dataDir, 'promote'), '', { mode: 0o600 }),
);

/** Gives access to the data directory `path`, which belongs to `account`. */
export function openDataDirectory(account: Account, path: string): DataDirectory {
  /** The path at which the last call of look() could read the data. */
  let reached: string | undefined;
  const at = (): Promise<string> => reachAgain(path, account.user, reached);
  return {
    async look(expected) {
      const dataDir = await at();
      try {
        const found = await account.run(look, { dataDir, ...expected });
        reached = 'unreadable' in found.control ? undefined : dataDir;
        return found;
      } catch (error) {
        reached = undefined;
        throw error;
      }
    },
    initdb: async (options) =>
      account.run(makeSystem, {
        ...options,
        engine: {
          version: options.engine.version,
          bin: await reach(options.engine.bin, account.user),
        },
        dataDir: await at(),
      }),
    copyFrom: async (options, onProgress, signal) => {
      const dir = await at();
      const result = await account.run(copy, { ...options, dir }, { onProgress, signal });
      if (options.foreign !== undefined) await account.run(cleanForeignCopy, { dataDir: dir });
      return result;
    },
    rewind: async ({ source, sourceName, beforeWriting, onProgress, signal }) =>
      account.run(
        rewindTask,
        { dataDir: await at(), sourceName },
        {
          signal,
          onProgress,
          answer: async (
            question,
            input: { statement: never; params: unknown[]; growth: number; commits: number },
          ) =>
            question === 'source'
              ? source(input.statement, input.params)
              : beforeWriting(input.growth, input.commits),
        },
      ),
    reuse: async ({ source, onProgress, signal, oldDataDir, ...options }) =>
      account.run(
        reuseTask,
        { ...options, dataDir: await at(), oldDataDir: await reach(oldDataDir, account.user) },
        {
          signal,
          onProgress,
          answer: (_, input: { statement: never; params: unknown[] }) =>
            source(input.statement, input.params),
        },
      ),
    finishClone: async (label) => account.run(finishClone, { dataDir: await at(), label }),
    renewSystem: async () => account.run(renewSystemTask, { dataDir: await at() }),
    configure: (files, expected, signal) =>
      withReserve(path, async () =>
        account.run(configure, { dataDir: await at(), ...files, ...expected, signal }),
      ),
    becomeStandby: () =>
      withReserve(path, async () => account.run(becomeStandby, { dataDir: await at() })),
    terminate: (pids) => account.run(terminate, { pids }),
    guardTablespaces: async () => account.run(guardTablespacesTask, { dataDir: await at() }),
    placeTablespaces: async (log) =>
      account.run(placeTablespacesTask, { dataDir: await at(), log }),
    walEnd: async (replayed, signal) =>
      account.run(walEnd, { dataDir: await at(), replayed }, { signal }),
    walLink: async () => account.run(walLink, { dataDir: await at() }),
    newestTimeline: async () => account.run(newestTimeline, { dataDir: await at() }),
    history: async (timeline) => account.run(history, { dataDir: await at(), timeline }),
    reserveTimelines: async (present, wanted) =>
      account.run(reserve, { dataDir: await at(), present, wanted }),
    syncReservations: async () => account.run(forget, { dataDir: await at() }),
    leftWal: async (successor, signal) =>
      account.run(left, { dataDir: await at(), successor }, { signal }),
    wholeWal: async (needs, signal) =>
      account.run(wholeWal, { dataDir: await at(), ...needs }, { signal }),
    requestPromotion: async () => account.run(requestPromotion, { dataDir: await at() }),
  };
}

/** Whether the data directory belongs to a standby. */
export const isStandby = async (path: string, account: Account): Promise<boolean> =>
  (await openDataDirectory(account, path).look({ written: null, quorum: false })).standbySignal;
