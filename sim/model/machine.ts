/**
 * The simulated counterpart of src/members/machine.ts: what the members' code does outside its own
 * process. Time passes before each change, so that faults can happen between any two of them.
 */
import { join } from 'node:path';
import type { Machine } from '../../src/members/machine.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { sameOwner } from '../../src/volume/lock-owner.ts';
import { lockedError } from '../../src/volume/lock.ts';
import { parentOf } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { attachmentsOf } from './attachments.ts';
import { cephOf } from './ceph.ts';
import { connectionsOf } from './connections.ts';
import { processesOf } from './processes.ts';
import { restoresOf } from './restore.ts';
import { dataDirectoryOf, folderAt } from './storage.ts';
import { positionOnDisk } from './wal.ts';
import type { PromiseFile } from '../../src/contract/member-files.ts';

const TAIL_LINES = 3;
const notSimulated = (): Promise<never> => Promise.reject(new Error('a WAL disk is not simulated'));

export function machineOf(agent: ModelAgent): Machine {
  const { world } = agent;
  const { disks, rules } = world;
  const pause = (most?: number): Promise<void> =>
    world.disksHang.has(agent.host) ? agent.awaitDisk() : agent.pause(most);
  /** Only if the rule `promiseFirst` is off: WAL positions read before the promise was stored. */
  const early = new Map<string, PromiseFile['position']>();
  const readFenced: Machine['readFenced'] = async (dir) => {
    const folder = disks.at(dir);
    const isStarted = folder?.lock != null && folder.lock.process.pid !== agent.pid;
    return rules.fenceMark && (rules.markAgain || !isStarted) ? (folder?.fenced ?? null) : null;
  };
  return {
    clock: agent.process,
    ...processesOf(agent),
    ...connectionsOf(agent),
    ...restoresOf(agent),
    reachesServerSockets: () => true,

    readMarker: async (dir) => disks.at(dir)?.marker ?? null,
    async writeMarker(dir, marker) {
      await pause();
      folderAt(disks, dir).marker = marker;
    },
    readFenced,
    pollFenced: readFenced,
    async setFenced(dir, term) {
      await pause();
      const folder = folderAt(disks, dir);
      if (rules.fence) folder.fenced = Math.max(folder.fenced ?? 0, term);
    },
    readSpace: async () => ({ total: 1e12, free: 1e12, ballast: 0 }),
    diskSpace: async (dir) => ({
      freeBytes: world.disksFull.has(disks.at(dir)?.marker.member ?? '') ? 0 : 1e12,
      totalBytes: 1e12,
    }),
    // No simulated manifest has `wal`.
    walDisk: {
      readPlace: async () => null,
      faultOf: notSimulated,
      isCutShort: async () => false,
      forgetReached: notSimulated,
      raiseCounter: notSimulated,
      moveWal: notSimulated,
      requireWholeWal: async () => {},
      settleMove: async () => {},
      removeFormer: notSimulated,
      forgetFormer: notSimulated,
      disownWal: async () => {},
    },
    isReadOnly: async () => false,
    withRoom: (_dir, _bytes, work) => work(),
    diskUsage: async () => null,
    async list(dir) {
      const names: string[] = [];
      for (const path of disks.folders.keys())
        if (parentOf(path) === dir) names.push(path.slice(dir.length + 1));
      return names;
    },
    openData: (_, path) => dataDirectoryOf(agent, path),
    reach: async (path) => path,
    async disownClone(dir) {
      await pause();
      const folder = folderAt(disks, dir);
      if (folder.data === null) throw new PgorbitError('volume-failed', `${dir} has no data`);
      folder.lock = null;
      // The source's state would make the clone look like a crashed primary to the rules.
      folder.data = { ...folder.data, slots: new Set(), state: 'in archive recovery' };
      return [];
    },
    hasLinkedTablespaces: async () => false,
    attachments: attachmentsOf(agent),
    ceph: cephOf(agent),

    pid: agent.pid,
    lockOwner: async (name, pid, term) => ({
      host: name,
      machine: 'simulated',
      pidNamespace: '',
      process: { pid, startTime: '', bootId: '' },
      term,
    }),
    async acquireLock(dir, owner) {
      await pause();
      const folder = folderAt(disks, dir);
      const { lock } = folder;
      if (lock !== null && !sameOwner(lock, owner) && world.isAlive(lock.process.pid))
        throw lockedError(dir, lock);
      folder.lock = owner;
    },
    async transferLock(dir, from, to) {
      const folder = folderAt(disks, dir);
      if (folder.lock === null || !sameOwner(folder.lock, from))
        throw new PgorbitError('locked', `the lock of ${dir} was released`);
      folder.lock = to;
      await pause();
    },
    async releaseLock(dir, owner) {
      const folder = disks.at(dir);
      if (folder?.lock == null || !sameOwner(folder.lock, owner)) return false;
      folder.lock = null;
      return true;
    },
    // Simulated machines have no containers.
    reclaimLock: async () => undefined,
    async clearLock(dir) {
      await pause();
      const folder = disks.at(dir);
      if (folder !== undefined) folder.lock = null;
    },
    async userOf(dir) {
      const lock = disks.at(dir)?.lock ?? null;
      return rules.lock && lock !== null && world.isAlive(lock.process.pid) ? lock : null;
    },

    makeHome: async () => undefined,
    makeCollectorFiles: async () => undefined,
    collectorEnded: async () => undefined,
    async removeHome(place) {
      await pause(20);
      disks.removeHome(place.homeDir);
      disks.cgroups.delete(place.cgroupOf(place.member));
    },
    readRuntime: async (home) => disks.home(home).runtime,
    async writeRuntime(home, runtime) {
      await pause();
      disks.home(home).runtime = runtime;
    },
    readPromise: async (home) => disks.home(home).promised,
    async savePromise(home, promise) {
      await pause();
      const files = disks.home(home);
      const folder = disks.folders.get(join(home, 'storage'));
      if (!rules.promiseFirst && promise.position === null) {
        early.set(home, positionOnDisk(folder?.data?.wal ?? []));
        return;
      }
      files.promised = { ...promise, position: early.get(home) ?? promise.position };
      if (rules.promiseDurable) files.promisedDurably = files.promised;
    },
    readPromotionAsked: async (home) => disks.home(home).promotionAsked,
    async writePromotionAsked(home, key) {
      await pause();
      disks.home(home).promotionAsked = key;
    },
    writeCredentials: async () => undefined,
    writeRestoreScript: async () => undefined,
    async openRestore(home, walDir) {
      await pause();
      disks.home(home).restoreFrom = walDir;
    },
    changeRestored: async () => undefined,
    async closeRestore(home) {
      await pause();
      disks.home(home).restoreFrom = null;
    },
    logSize: async (file) => disks.home(parentOf(parentOf(file))).log.length,
    readTail: async (file, from = 0) => {
      const { log } = disks.home(parentOf(parentOf(file)));
      return log.slice(Math.max(from, log.length - TAIL_LINES)).join('\n');
    },
  };
}
