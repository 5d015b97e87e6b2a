/**
 * Everything that the runners of members do outside their own process: files, processes,
 * connections and time. Their code does it only through this object, so that the simulation can run
 * the same code on simulated machines (sim/model/machine.ts).
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { mkdir, readdir, stat } from '../system/paths/fs.ts';
import { noteAbandonment } from '../backup/restore/straighten.ts';
import { serverChildren } from '../engine/children.ts';
import { openDataDirectory } from '../engine/data-directory.ts';
import { diskUsageTask, type UsageFolders } from '../engine/disk-usage.ts';
import type { DiskSpace, DiskUsage } from '../model/disk.ts';
import { fence, type FenceResult } from '../engine/fence.ts';
import {
  continuePostgres,
  findPostmaster,
  killPostgres,
  startPostgres,
  stopPostgres,
  suspendPostgres,
  type Postmaster,
} from '../engine/postmaster.ts';
import { isolateKept } from '../engine/isolate-kept.ts';
import { leftInFilesTask, type LeftInFiles } from '../engine/left-in-files.ts';
import { searchLosses, type Known } from '../engine/unlogged-contents.ts';
import { findWatchdogs, startWatchdog } from '../engine/watchdog.ts';
import type { SqlTarget } from '../engine/sql.ts';
import type { Abandoned } from '../model/restore.ts';
import type { Account } from '../system/account.ts';
import { bulkIfLarge } from '../system/many-files.ts';
import { activityOf, blockedChildOf } from '../system/activity.ts';
import { findCgroup, openCgroup } from '../system/cgroup.ts';
import { CLOCK } from '../system/clock.ts';
import { isOnReadOnlyDisk, measureDisk } from '../system/disk-space.ts';
import { exists, KeptReads } from '../system/durable.ts';
import { ifMissing, PgorbitError } from '../system/errors.ts';
import { readTail, removeTree } from '../system/files.ts';
import { knock, ping } from '../system/knock.ts';
import type { OsUser } from '../system/os-user.ts';
import { identify, isAlive, sendSignal } from '../system/proc.ts';
import { reach } from '../system/reach.ts';
import { makeSocketFolder } from '../system/socket-folder.ts';
import { CEPH_CLIENTS } from '../volume/ceph/client.ts';
import { openImage } from '../volume/ceph/image.ts';
import { OVERLAYS } from '../volume/ceph/overlays.ts';
import { disownClone, hasLinkedTablespaces } from '../volume/data-folder.ts';
import { ATTACHMENTS } from '../volume/network/attachment.ts';
import { FENCE_FILE, readFenced, setFenced } from '../volume/fencemark.ts';
import { guarded, reclaimLock } from '../volume/lock-guard.ts';
import { judgeLock, surroundings } from '../volume/lock-owner.ts';
import {
  acquireLock,
  clearLock,
  lockOwner,
  readLock,
  releaseLock,
  transferLock,
} from '../volume/lock.ts';
import { MARKER_FILE, readMarker, writeMarker } from '../volume/marker.ts';
import { readSpace } from '../volume/space.ts';
import { LoggerClient } from '../wal/logger/client.ts';
import {
  adoptLogger,
  lookAtLogger,
  readLoggerFile,
  startLogger,
  stopLogger,
  writeLoggerFile,
} from './logger/process.ts';
import { afterUpgrade } from './postgres/after-upgrade-work.ts';
import { SqlClient, type PostgresClient } from './postgres/client.ts';
import { writeCredentials } from './postgres/credential-files.ts';
import { askLineage } from './postgres/lineage.ts';
import type { Place } from '../common/place.ts';
import { promiseFile, readPromise, savePromise } from './postgres/promises.ts';
import {
  changeRestored,
  closeRestore,
  openRestore,
  writeRestoreScript,
} from './postgres/restore.ts';
import {
  askedFile,
  readPromotionAsked,
  readRuntime,
  runtimeFile,
  writePromotionAsked,
  writeRuntime,
} from './postgres/runtime.ts';
import { deltaRestore, prepareRestore } from '../jobs/start.ts';
import { makeLoggerSlot } from './postgres/slots.ts';
import { UPGRADES } from './postgres/upgrade-process.ts';
import type { Marker, PromiseFile, Runtime, LockOwner } from '../contract/member-files.ts';
import { engineOfCluster, type Chooser } from '../engine/builds/chosen.ts';
import { findResorted } from '../engine/builds/needs.ts';
import type { Engine } from '../engine/find.ts';
import { laterWritesTask, type LaterWrites } from '../engine/later-writes.ts';
import { reachesServerSockets } from '../engine/lost-clients.ts';
import { refuseBadSettings } from '../engine/refused-settings.ts';
import type { EngineSpec, GroupSpec } from '../model/spec.ts';
import { withRoom } from '../system/reserve.ts';
import { collectorEnded, makeCollectorFiles } from '../engine/logging.ts';
import {
  faultOf,
  forgetReached,
  raiseCounter,
  readPlace,
  requireWholeWal,
} from '../volume/wal-disk/marks.ts';
import {
  disownWal,
  forgetFormer,
  isCutShort,
  moveWal,
  removeFormer,
  settleMove,
} from '../volume/wal-disk/move.ts';

const kept = new KeptReads();

/** The effects of a rollback. */
const ROLLBACK = {
  /** @throws `engine-missing`, and `setting-refused` if it would not run this group */
  async formerEngine(wanted: EngineSpec, host: Chooser, group: GroupSpec): Promise<Engine> {
    const engine = await engineOfCluster(wanted, host);
    await refuseBadSettings(engine, { groups: { [group.name]: group } });
    return engine;
  },
  laterWrites: async (
    account: Account,
    dataDir: string,
    since: string,
    signal: AbortSignal,
  ): Promise<LaterWrites> =>
    account.run(
      laterWritesTask,
      { dataDir: await reach(dataDir, account.user), since },
      { signal },
    ),
};

export const MACHINE = {
  clock: CLOCK,

  // ------------------------------------------------------------------ a member's folder

  readMarker: (dir: string): Promise<Marker | null> =>
    kept.of(join(dir, MARKER_FILE), () => readMarker(dir)),
  writeMarker,
  readFenced,
  /** For the rounds of a member's loop. A start reads the mark itself. */
  pollFenced: (dir: string): Promise<number | null> =>
    kept.of(join(dir, FENCE_FILE), () => readFenced(dir)),
  setFenced,
  readSpace,
  /** The space of the file system on which a path is, or would be created. */
  diskSpace: (path: string): Promise<DiskSpace> => measureDisk(path),
  isReadOnly: (dir: string, file = MARKER_FILE): Promise<boolean> =>
    isOnReadOnlyDisk(join(dir, file)),
  withRoom,
  /** Null if the member has no data directory. */
  async diskUsage(
    account: Account,
    folders: UsageFolders,
    signal: AbortSignal,
  ): Promise<DiskUsage | null> {
    if (!(await exists(folders.dataDir))) return null;
    const dataDir = await reach(folders.dataDir, account.user);
    return account.run(
      await bulkIfLarge(account, diskUsageTask, dataDir),
      { ...folders, dataDir },
      { signal },
    );
  },
  /** The names in a folder, which may be missing. */
  list: (dir: string): Promise<readonly string[]> =>
    kept.of(dir, () => readdir(dir).catch(ifMissing<string[]>([]))),
  openData: openDataDirectory,
  /** The path at which PostgreSQL's user reaches a folder of the agent. */
  reach,
  disownClone,
  hasLinkedTablespaces,
  /** The images of a network volume, or of Ceph. */
  attachments: ATTACHMENTS,
  ceph: {
    openImage,
    clients: CEPH_CLIENTS,
    overlays: OVERLAYS,
    /** Hexadecimal digits for a name that is never used again. */
    unique: (): string => randomBytes(6).toString('hex'),
  },

  // ------------------------------------------------------------------ its lock

  /** The process ID of the agent. */
  pid: process.pid,
  /** @throws `postgres-failed` if the process has exited */
  async lockOwner(host: string, pid: number, term: number): Promise<LockOwner> {
    const id = identify(pid);
    if (id === null) throw new PgorbitError('postgres-failed', `process ${pid} ended at once`);
    return lockOwner(host, id, term);
  },
  acquireLock: async (dir: string, owner: LockOwner): Promise<void> =>
    acquireLock(dir, await guarded(dir, owner)),
  transferLock: async (dir: string, from: LockOwner, to: LockOwner): Promise<void> =>
    transferLock(dir, from, await guarded(dir, to)),
  reclaimLock,
  releaseLock,
  clearLock,
  /** The process that uses the folder, or null if there is none that can still be alive. */
  async userOf(dir: string): Promise<LockOwner | null> {
    const owner = await readLock(dir);
    return owner === null || judgeLock(owner, await surroundings(dir)) === 'stale' ? null : owner;
  },

  // ------------------------------------------------------------------ its home

  async makeHome({ homeDir, socketDir }: Place, user: OsUser | null): Promise<void> {
    await mkdir(join(homeDir, 'log'), { recursive: true });
    await makeSocketFolder(socketDir, user);
  },
  /** Deletes the member's files outside the volume, and its cgroup. */
  async removeHome({ homeDir, socketDir, cgroupOf, member }: Place): Promise<void> {
    await removeTree(socketDir);
    await removeTree(homeDir);
    await MACHINE.removeCgroup(cgroupOf(member));
  },
  readRuntime: (home: string): Promise<Runtime> =>
    kept.of(runtimeFile(home), () => readRuntime(home)),
  writeRuntime,
  readPromise: (home: string): Promise<PromiseFile> =>
    kept.of(promiseFile(home), () => readPromise(home)),
  savePromise,
  readPromotionAsked: (home: string): Promise<string | null> =>
    kept.of(askedFile(home), () => readPromotionAsked(home)),
  writePromotionAsked,
  writeCredentials,
  writeRestoreScript,
  openRestore,
  changeRestored,
  closeRestore,
  /** The size of a log in bytes, or 0 if it is missing. */
  logSize: async (file: string): Promise<number> =>
    (await stat(file).catch(ifMissing(null)))?.size ?? 0,
  readTail,
  makeCollectorFiles,
  collectorEnded,
  walDisk: {
    readPlace,
    faultOf,
    isCutShort,
    forgetReached,
    raiseCounter,
    requireWholeWal,
    moveWal,
    settleMove,
    removeFormer,
    forgetFormer,
    disownWal,
  },

  // ------------------------------------------------------------------ processes

  findPostmaster,
  startPostgres,
  stopPostgres,
  suspendPostgres,
  continuePostgres,
  killPostgres,
  startWatchdog,
  findWatchdogs,
  activityOf,
  blockedChildOf,
  serverChildren,
  reachesServerSockets,
  /** Makes the server look for the request of DataDirectory.requestPromotion(). */
  signalPromotion: ({ id }: Postmaster): void =>
    void (isAlive(id) && sendSignal(id.pid, 'SIGUSR1')),
  resumeProcess: (pid: number): void => void sendSignal(pid, 'SIGCONT'),
  openCgroup,
  async removeCgroup(name: string): Promise<void> {
    await (await findCgroup(name))?.remove();
  },
  /** Kills all processes of a server, whoever has started them. */
  fence: async (dataDir: string, cgroup: string): Promise<FenceResult> =>
    fence(dataDir, await findCgroup(cgroup)),

  prepareRestore,
  deltaRestore,
  upgrades: UPGRADES,
  ...ROLLBACK,
  afterUpgrade,
  /** Records in prepared data which timeline they replace from now on. */
  noteAbandonment: async (account: Account, dataDir: string, left: Abandoned): Promise<void> =>
    account.run(noteAbandonment, {
      dataDir: await reach(dataDir, account.user),
      left: { ...left, ms: Date.now() },
    }),

  adoptLogger,
  lookAtLogger,
  readLoggerFile,
  writeLoggerFile,
  startLogger,
  stopLogger,

  // ------------------------------------------------------------------ connections

  connect: (target: SqlTarget): PostgresClient => new SqlClient(target),
  connectLogger: (control: string, timeoutMs?: number): LoggerRequests =>
    new LoggerClient(control, timeoutMs),
  makeLoggerSlot,
  askLineage,
  findResorted,
  isolateKept: async (account: Account, dataDir: string): Promise<null> =>
    account.run(isolateKept, { dataDir: await reach(dataDir, account.user) }),
  searchLosses,
  leftInFiles: async (
    account: Account,
    dataDir: string,
    known: Known,
    signal: AbortSignal,
  ): Promise<LeftInFiles> =>
    account.run(
      leftInFilesTask,
      { dataDir: await reach(dataDir, account.user), known },
      { signal },
    ),
  knock,
  ping,
};

export type Machine = typeof MACHINE;

/** The requests that the agent sends to the logger's process. */
export type LoggerRequests = Pick<
  LoggerClient,
  'status' | 'holds' | 'configure' | 'follow' | 'promise'
>;
