/** The data of a restore in place: a part of some member's WAL, followed by a new timeline. */
import { dirname } from 'node:path';
import type { Made, PreparationJob } from '../../src/jobs/restore/prepare.ts';
import type { Machine } from '../../src/members/machine.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import type { Data, Disks } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { folderAt, newData } from './storage.ts';
import { historyOf, timelineOf, type WalRecord } from './wal.ts';

/** The first records of timelines that no server has used. Such a number may be used again. */
const unused = new WeakSet<WalRecord>();

/** The backup that was verified last for a delta restore. */
const backups = new WeakMap<Disks, Data>();

const notSimulated = (): Promise<never> =>
  Promise.reject(new Error('major upgrades are not simulated'));

export function restoresOf(
  agent: ModelAgent,
): Pick<
  Machine,
  | 'prepareRestore'
  | 'deltaRestore'
  | 'noteAbandonment'
  | 'formerEngine'
  | 'laterWrites'
  | 'afterUpgrade'
  | 'upgrades'
> {
  const { disks, random, invariants } = agent.world;
  const archived = (): Data => {
    const sources = disks
      .inUse()
      // Half-restored data were never archived.
      .filter(({ marker }) => marker.incarnation !== 0)
      .flatMap(({ data }) => (data?.accounts && data.logger === null && data.flushed ? data : []))
      .filter(({ wal }) => !wal.some((record) => invariants.strays.has(record)));
    if (sources.length === 0) {
      // A backup outlives the data that a delta restore has overwritten.
      const verified = backups.get(disks);
      if (verified !== undefined) return verified;
      throw new PgorbitError('no-such-backup', 'there is no backup');
    }
    const { wal, flushed } = random.pick(sources);
    return { ...newData(), accounts: true, wal: wal.slice(0, random.int(1, flushed)) };
  };
  const onNewTimeline = (job: PreparationJob, base: Data): Made => {
    const timeline = Math.max(job.timeline, timelineOf(base.wal) + 1);
    const begin = { timeline, commit: null };
    const wal = [...base.wal, begin];
    unused.add(begin);
    folderAt(disks, job.dir).data = { ...newData(), accounts: true, wal, flushed: wal.length };
    return { timeline, timelines: historyOf(wal), backup: null, subscriptions: [] };
  };
  return {
    formerEngine: notSimulated,
    laterWrites: notSimulated,
    afterUpgrade: notSimulated,
    upgrades: { findBuilds: notSimulated, run: notSimulated, endProcesses: async () => undefined },
    async prepareRestore(job, signal) {
      const base = job.source === null ? folderAt(disks, job.dir).data : archived();
      await agent.pause(job.source === null ? 500 : 4_000, 100, signal);
      signal.throwIfAborted();
      if (base === null || random.chance(0.1))
        throw new PgorbitError('target-unreachable', 'the target lies beyond the archived WAL');
      return onNewTimeline(job, base);
    },
    async deltaRestore(job, signal) {
      if (job.work.do === 'unpin') return null;
      if (job.work.do === 'verify') backups.set(disks, archived());
      else {
        const folder = folderAt(disks, job.dir);
        if (folder.marker.incarnation !== 0 || disks.serverIn(folder) !== undefined)
          throw new TypeError(`${job.dir} is overwritten while its data count`);
        invariants.deleted(folder, job.dir);
        // Half-restored files look like those of a server, but have none of the group's history.
        const wal = [{ timeline: 1, commit: null }];
        folder.data = { ...newData(), accounts: true, wal, flushed: 1 };
      }
      const base = backups.get(disks)!;
      await agent.pause(3_000, 100, signal);
      signal.throwIfAborted();
      if (random.chance(0.2)) throw new PgorbitError('operation-failed', 'the job was killed');
      if (job.work.do === 'overwrite') return onNewTimeline(job, base);
      const timeline = Math.max(job.timeline, timelineOf(base.wal) + 1);
      return {
        timeline,
        timelines: [],
        backup: 'b',
        subscriptions: [],
        target: { text: 'x', archiveSlots: [] },
      };
    },
    async noteAbandonment(_, dataDir) {
      await agent.pause();
      const { data, marker } = folderAt(disks, dirname(dataDir));
      for (const record of data?.wal ?? [])
        if (unused.delete(record)) invariants.timelineMade(record.timeline, marker.member);
    },
  };
}
