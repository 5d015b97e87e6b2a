/** Archives the WAL of a group from outside the cluster, for as long as the command runs. */
import { type ArchiveEvent, runArchiver, slotOf } from '../../backup/archive/archiver.ts';
import { type ArchiveSource, dropSlot } from '../../backup/archive/session.ts';
import type { Store } from '../../backup/store.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins, type Logins } from '../../common/client/access.ts';
import { type Cluster, withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { groupOf } from './take.ts';
import { repositoryOf, type RepositoryOptions } from '../repository.ts';
import { tellParent } from '../../system/job.ts';

export interface ArchiveJob {
  home: string;
  cluster: string;
  clusterId: string;
  cwd: string;
  repository: RepositoryOptions & { where: string };
  group: string;
  source: 'primary' | 'logger';
  /** The level of compression. */
  zstd?: number | null | undefined;
}

/** By these, the command knows that no write blocks this process. */
const HEARTBEAT_MS = 250;

/** Archives WAL until the caller's signal aborts, and follows the group through failovers. */
export async function archiveJob(control: Control, request: ArchiveJob): Promise<void> {
  const { cwd, repository } = request;
  tellParent({});
  setInterval(tellParent, HEARTBEAT_MS, {}).unref();
  // A terminal sends it to the command, too, which then ends this job in order.
  process.on('SIGINT', () => undefined);
  await runArchiver({
    store: await repositoryOf({ ...control, cwd }, repository.where, repository, true),
    zstd: request.zstd,
    cluster: request.cluster,
    clusterId: request.clusterId,
    group: request.group,
    signal: control.signal,
    find: async () => {
      // Passwords and this machine's certificate may have been replaced since the command started.
      const { group, logins } = await withNamedCluster(control, request.cluster, async (now) => ({
        group: await groupOf(now, request.group),
        logins: await fetchLogins(control, now),
      }));
      const member = chooseWalSource(group, request.source);
      if (member === null)
        throw new PgorbitError(
          'host-unreachable',
          `group ${group.name} has no ${request.source} just now`,
          { hint: 'the archiver waits for it: see `pgorbit status`' },
        );
      return {
        source: sourceOf(member, logins),
        others: group.members
          .filter((one) => one.name !== member.name && one.pid !== null)
          .map((one) => sourceOf(one, logins)),
      };
    },
    onEvent: (event) => tell(control, event),
  });
}

/** Drops the replication slots of the archive. Returns the members that had such a slot. */
export async function forgetArchive(
  control: Control,
  cluster: Cluster,
  request: { store: Store; group: string | undefined },
): Promise<string[]> {
  const logins = await fetchLogins(control, cluster);
  const group = await groupOf(cluster, request.group);
  const had: string[] = [];
  for (const member of group.members) {
    if (
      member.pid !== null &&
      (await dropSlot(sourceOf(member, logins), slotOf(request.store), control.signal))
    )
      had.push(member.name);
  }
  return had;
}

const sourceOf = (member: MemberStatus, logins: Logins): ArchiveSource => ({
  member: member.name,
  host: member.address,
  port: member.port,
  ...logins.replication,
});

function tell(control: Control, event: ArchiveEvent): void {
  const { progress } = control;
  if (event.kind === 'streaming')
    progress.step(
      `archive timeline ${event.timeline} from ${event.member} to ${event.dir} (slot ${event.slot})`,
    );
  else if (event.kind === 'archived') progress.detail(`to ${event.lsn}`);
  else progress.step(`waiting: ${event.error.message}`);
}

/** Returns the member whose WAL is archived: the primary, or the first running logger. Pure. */
export function chooseWalSource(
  group: GroupStatus,
  wanted: 'primary' | 'logger',
): MemberStatus | null {
  const found =
    wanted === 'primary'
      ? group.members.find((member) => member.name === group.primary)
      : group.members.find((member) => member.role === 'logger' && member.pid !== null);
  return found ?? null;
}
