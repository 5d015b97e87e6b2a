/** The agent's part in preparing the data of a major upgrade: folders, and the child process. */
import { availableParallelism } from 'node:os';
import { basename, join } from 'node:path';
import { resetNotes } from '../../engine/resets.ts';
import type { Build, UpgradeHost, UpgradeJob } from '../../engine/upgrade/job.ts';
import type { RestoreSource } from '../../model/restore.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import { canClone } from './copy-of.ts';
import type { Member } from './member.ts';

/** Each job works on one database, and needs a connection to each of pg_upgrade's servers. */
const MOST_JOBS = 8;

/**
 * Creates the folder `dir` with the upgraded data. A second folder beside it, and after a failure
 * both, are left to dropPrepared().
 */
export async function upgradeInto(
  member: Member,
  dir: string,
  source: Extract<RestoreSource, { kind: 'upgrade' }>,
  listener: Omit<UpgradeHost, 'folder'>,
  signal: AbortSignal,
): Promise<UpgradedData> {
  const { place, orders, environment } = member;
  const { machine, volume, account, secrets } = environment;
  const reach = (path: string): Promise<string> => machine.reach(path, account.user);
  const reached = async ({ major, version, bin }: Build): Promise<Build> => ({
    major,
    version,
    bin: await reach(bin),
  });
  const folder = async (path: string, how: 'empty' | 'clone'): Promise<string> => {
    const marker = member.folder.marker(0, 0);
    if (how === 'clone') await volume.cloneMember(place.dir, path, { marker, signal });
    else await volume.createMember(path, marker).then(() => volume.makeData(path));
    return reach(join(path, 'data'));
  };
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
    workDir: await folder(`${dir}-work`, 'empty'),
    clones: canClone(volume),
    settings: orders.spec.settings,
    resetNotes: resetNotes(orders.record.resets ?? {}),
    quorum: orders.spec.commit === 'quorum',
    rehearse: source.rehearse === true,
    jobs: source.jobs ?? Math.min(MOST_JOBS, availableParallelism()),
  };
  try {
    return await machine.upgrades.run({
      job,
      host: { ...listener, folder: (how) => folder(dir, how) },
      user: account.user,
      logFile: join(place.homeDir, 'log', 'upgrade.log'),
      signal,
    });
  } catch (error) {
    await machine.upgrades.endProcesses(basename(dir));
    throw error;
  }
}
