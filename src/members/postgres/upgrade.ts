/** The agent's part in preparing the data of a major upgrade: folders, and the child process. */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { resetNotes } from '../../engine/resets.ts';
import type { Build, UpgradeHost, UpgradeJob } from '../../engine/upgrade/job.ts';
import { hasReplaced, type RestoreSource } from '../../model/restore.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import { ASIDE } from '../storage/folders.ts';
import { canClone } from './copy-of.ts';
import type { Member } from './member.ts';

/** Each job works on one database, and needs a connection to each of pg_upgrade's servers. */
const MOST_JOBS = 8;

/**
 * Prepares the upgraded data with this suffix. A second folder, and after a failure
 * both, are left to dropPrepared().
 */
export async function upgradeInto(
  member: Member,
  suffix: string,
  source: Extract<RestoreSource, { kind: 'upgrade' }>,
  listener: Omit<UpgradeHost, 'folder'>,
  signal: AbortSignal,
): Promise<UpgradedData> {
  const { place, orders, storage, environment } = member;
  const { machine, volume, account, secrets } = environment;
  const reach = (path: string): Promise<string> => machine.reach(path, account.user);
  const reached = async ({ major, version, bin }: Build): Promise<Build> => ({
    major,
    version,
    bin: await reach(bin),
  });
  const folder = async (own: string, how: 'empty' | 'clone'): Promise<string> => {
    const [path, marker] = [storage.preparedDir(own), member.folder.marker(0, 0)];
    if (how === 'clone') await storage.clonePrepared(own, { marker, signal });
    else {
      await storage.beginPrepared(own);
      await volume.createMember(path, marker).then(() => volume.makeData(path));
    }
    return reach(join(path, 'data'));
  };
  const room = await storage.preparedRoom(suffix);
  const home = orders.restore?.home ?? '';
  const builds = await machine.upgrades.findBuilds(orders.engine, source.engine, home);
  const job: UpgradeJob = {
    builds: {
      running: await reached(builds.running),
      old: await reached(builds.old),
      new: await reached(builds.new),
    },
    primary: {
      dataDir: await reach(place.dataDir),
      socketDir: await reach(place.socketDir),
      port: orders.record.port,
    },
    agent: secrets.agent,
    replication: secrets.replication,
    name: suffix.slice(ASIDE.length),
    workDir: await folder(`${suffix}-work`, 'empty'),
    clones: room?.clones ?? canClone(volume),
    isOnStorageHost: room !== undefined,
    room: {
      ...(await storage.restoreDisks()),
      ...(room && { disk: room.disk }),
      followers: source.rehearse === true ? [] : storage.followerDisks(),
      hasAside: hasReplaced(orders.record),
    },
    settings: orders.spec.settings,
    resetNotes: resetNotes(orders.record.resets ?? {}),
    quorum: orders.spec.commit === 'quorum',
    rehearse: source.rehearse === true,
    jobs: source.jobs ?? Math.min(MOST_JOBS, availableParallelism()),
  };
  try {
    return await machine.upgrades.run({
      job,
      host: { ...listener, folder: (how) => folder(suffix, how) },
      user: account.user,
      logFile: join(place.homeDir, 'log', 'upgrade.log'),
      signal,
    });
  } catch (error) {
    await machine.upgrades.endProcesses(job.name);
    throw error;
  }
}
