/** The members' folders and data directories, as the code of an agent sees them. */
import { dirname } from 'node:path';
import type { ControlData } from '../../src/engine/control.ts';
import type { DataDirectory } from '../../src/engine/data-directory.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { parseLsn } from '../../src/system/lsn.ts';
import type { Volume } from '../../src/volume/volume.ts';
import type { Data, Disks, Folder } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { ModelPostgres } from './postgres.ts';
import { beginOf, historyOf, lsnOf, positionOnDisk, timelineOf } from './wal.ts';
import type { Marker } from '../../src/contract/member-files.ts';

/** Marks a line of the configuration that ALTER SYSTEM has written. */
export const ALTERED = '# altered';

/** A placeholder for operations that no simulated step uses. */
export const notSimulated = (): Promise<never> =>
  Promise.reject(new TypeError('this effect is not simulated'));

export const newData = (): Data => ({
  wal: [],
  flushed: 0,
  standbySignal: false,
  state: 'shut down',
  slots: new Set(),
  accounts: false,
  systemIdentifier: '7000000000000000001',
  conf: '',
  oldest: 0,
  reserved: 0,
  logger: null,
});

/** A copy of a running server's files up to a position, without slots. It needs recovery. */
const copyOf = (source: Data, end = source.wal.length): Data => ({
  ...source,
  wal: source.wal.slice(0, end),
  flushed: end,
  slots: new Set(),
  state: 'in archive recovery',
});

export function folderAt(disks: Disks, dir: string): Folder {
  const folder = disks.at(dir);
  if (folder !== undefined) return folder;
  throw Object.assign(new Error(`${dir} does not exist`), { code: 'ENOENT' });
}

/** The volume of a group, or the disk of a host. */
export function volumeOf(agent: ModelAgent): Volume {
  const { world } = agent;
  const { disks, invariants } = world;
  const create = (dir: string, marker: Marker | undefined, data: Data | null): void => {
    if (disks.folders.has(dir)) throw new PgorbitError('unsafe', `${dir} exists already`);
    if (marker === undefined) throw new TypeError(`${dir} gets no marker`);
    disks.folders.set(dir, { host: agent.host, marker, fenced: null, lock: null, data });
  };
  return {
    path: '/volume',
    driver: 'btrfs',
    why: '',
    atomicClone: true,
    async createMember(dir, marker) {
      await agent.pause();
      create(dir, marker, null);
    },
    makeData: async () => undefined,
    ownTablespaces: async () => [],
    async cloneMember(from, to, { signal, marker } = {}) {
      await agent.pause(300, 5, signal);
      signal?.throwIfAborted();
      if (world.copiesFail.has(marker?.member ?? ''))
        throw new PgorbitError('volume-full', 'no space left on the volume');
      const source = disks.folders.get(from)?.data;
      if (source == null) throw new PgorbitError('volume-failed', `${from} has no data to clone`);
      // A file system flushes the files that it clones.
      source.flushed = source.wal.length;
      create(to, marker, copyOf(source));
      return { copiedBytes: 0, notes: [], tablespaces: [] };
    },
    async removeMember(dir) {
      await agent.pause(20);
      const folder = disks.folders.get(dir);
      if (folder === undefined) return;
      if (agent.runners.get(folder.marker.member)?.member.orders.goal.kind === 'remove')
        invariants.removed(folder, dir, agent.host);
      else invariants.deleted(folder, dir);
      disks.folders.delete(dir);
    },
    async moveMember(from, to) {
      await agent.pause();
      const folder = disks.folders.get(from);
      if (folder === undefined || disks.folders.has(to))
        throw new PgorbitError('unsafe', `${from} can't be moved to ${to}`);
      if (disks.serverIn(folder) !== undefined)
        throw new TypeError(`${from} is moved under its running server`);
      disks.folders.delete(from);
      disks.folders.set(to, folder);
    },
    usage: notSimulated,
    shareWal: notSimulated,
  };
}

const LIMITS: ControlData['limits'] = {
  maxConnections: 100,
  maxWorkerProcesses: 8,
  maxWalSenders: 16,
  maxPreparedTransactions: 0,
  maxLocksPerTransaction: 64,
};

export function dataDirectoryOf(agent: ModelAgent, path: string): DataDirectory {
  const { world } = agent;
  const { disks, random, rules } = world;
  const dir = dirname(path);
  const folderHere = (): Folder => folderAt(disks, dir);
  const here = (): Data => {
    const { data } = folderHere();
    if (data !== null) return data;
    throw Object.assign(new Error(`${path} is empty`), { code: 'ENOENT' });
  };
  return {
    async look() {
      const folder = disks.at(dir);
      const data = folder?.data ?? null;
      const server = disks.serverIn(folder);
      return {
        standbySignal: data?.standbySignal ?? false,
        pidFile:
          server === undefined || server.phase === 'booting'
            ? null
            : { pid: server.pid, port: server.port, listen: '', status: 'ready' },
        config: data?.conf ?? null,
        control:
          data === null
            ? { unreadable: 'there is no pg_control' }
            : ({ state: data.state, limits: LIMITS } as ControlData),
        changes: data?.conf.includes(ALTERED) === true ? ['a setting was altered'] : [],
      };
    },
    async initdb() {
      await agent.pause(800, 100);
      const data = newData();
      data.wal.push({ timeline: 1, commit: null });
      data.flushed = 1;
      folderHere().data = data;
      return data.systemIdentifier;
    },
    async copyFrom({ source: { port }, wal }, _, signal) {
      const source = disks.listening(port);
      const ask = (): ModelPostgres => {
        if (
          source instanceof ModelPostgres &&
          source.answers &&
          world.network.reaches(agent.host, source.host)
        )
          return source;
        throw new PgorbitError('postgres-failed', `port ${port} does not answer`);
      };
      const { member } = folderHere().marker;
      if (world.copiesFail.has(member) || world.disksFull.has(member))
        throw new PgorbitError('volume-full', `no space left for ${path}`);
      for (let part = 0; part < 5; part += 1) {
        ask();
        await agent.pause(300, 20, signal);
        signal.throwIfAborted();
      }
      const { data, open, restartPoint } = ask();
      const whole = !wal || rules.copyWithWal || open;
      folderHere().data = copyOf(data, whole ? data.flushed : restartPoint);
      return {
        timeline: timelineOf(data.wal),
        startLsn: '0/0',
        endLsn: '0/0',
        bytes: 0,
        durations: { checkpoint: 0, copy: 0, sync: 0 },
      };
    },
    async rewind({ source, beforeWriting, signal }) {
      await agent.pause(800, 50, signal);
      signal.throwIfAborted();
      const [upstream] = (await source('state', [])) as object[] as [ModelPostgres];
      const own = here();
      const { wal } = upstream.data;
      const related = wal.some((record) => record.timeline === timelineOf(own.wal));
      if (!upstream.open || !related || random.chance(0.3))
        throw new PgorbitError('unsafe', `${path} can't be rewound`);
      const same = own.wal.findIndex((record, i) => wal[i] !== record);
      const fork = same < 0 ? Math.min(own.wal.length, wal.length) : same;
      await beforeWriting(0, own.wal.slice(fork).filter(({ commit }) => commit !== null).length);
      if (random.chance(0.05)) throw new PgorbitError('operation-failed', 'the rewind failed');
      world.invariants.truncated(folderHere(), fork, path);
      folderHere().data = copyOf(own, fork);
      return { fork: lsnOf(fork), from: 0, to: 0, bytes: 0, files: 0, how: 'rewound' };
    },
    reuse: () => Promise.reject(new PgorbitError('unsafe', 'the simulation has no upgrades')),
    finishClone: async () => undefined,
    renewSystem: notSimulated,
    async configure({ settings }, _, signal) {
      await agent.pause();
      const data = here();
      data.conf = settings;
      data.standbySignal = signal ?? data.standbySignal;
      return [];
    },
    becomeStandby: notSimulated,
    async terminate(pids) {
      for (const server of disks.servers)
        if (server instanceof ModelPostgres && pids.includes(server.pid)) server.endReceiver();
    },
    guardTablespaces: async () => undefined,
    placeTablespaces: async () => null,
    async walEnd() {
      await agent.pause(30);
      const { wal } = here();
      return { ...positionOnDisk(wal), forks: historyOf(wal) };
    },
    walLink: async () => null,
    newestTimeline: async () => timelineOf(here().wal),
    history: async () => historyOf(here().wal),
    async reserveTimelines(_, wanted) {
      await agent.pause();
      if (rules.ownTimelines) here().reserved = wanted - 1;
    },
    async syncReservations() {
      here().reserved = 0;
    },
    async wholeWal({ atLeast }) {
      await agent.pause(100);
      const { wal } = here();
      const isBehind = atLeast !== null && Number(parseLsn(atLeast.lsn)) > wal.length;
      const end = lsnOf(wal.length);
      return { redo: end, end, segmentSize: 1, doubt: isBehind ? `it ends at ${end}` : null };
    },
    async requestPromotion() {
      await agent.pause();
      const server = disks.serverIn(folderHere());
      if (server instanceof ModelPostgres) server.hasPromoteFile = true;
    },
    async leftWal({ replayed, timeline }) {
      await agent.pause(100);
      const { wal } = here();
      const newest = timelineOf(wal);
      if (timeline > newest || !rules.replay) return { end: null, doubt: null };
      const from = Math.max(Number(parseLsn(replayed)), beginOf(wal, newest));
      return { end: { lsn: lsnOf(Math.max(from, wal.length)), laterSegment: null }, doubt: null };
    },
  };
}
