/** Makes `latest` mean the present while the source of a restore still runs. */
import { askPrimary, awaitComplete } from '../../backup/archive/complete.ts';
import { ifDamaged } from '../../backup/info.ts';
import { readOwner } from '../../backup/owner.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { type Cluster, withNamedCluster } from '../../common/client/cluster.ts';
import { type Control, Interrupted } from '../../common/control.ts';
import type { Complete } from '../../contract/backups.ts';
import { repositoryAt } from '../../contract/repositories.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { archiveAt } from '../../jobs/repository.ts';
import type { StoredBackup } from '../../jobs/stored.ts';
import type { GroupStatus, RepositoryStatus } from '../../model/api.ts';
import type { ArchiveSettings } from '../../model/spec.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { parseLsn } from '../../system/lsn.ts';
import { until } from '../../system/wait.ts';

const STEP = 'wait until the last commits are archived';
const POLL_MS = 200;
/** How much longer than its `flush` an archiver gets. */
const ARCHIVED_MS = 20_000;
/** The status shows a mark after about half a minute. */
const MARKED_MS = 90_000;
/** A commit is in a mark after this time. */
const NEXT_MARK_MS = 5_000;

/**
 * Returns when the repository has all that the source has committed by now, or if the source does
 * not run, and says whether it is the former. Throws like awaitArchived().
 * @param parts the backup of one group, or those of a gtm and its datanodes
 */
export async function awaitSource(
  control: Control,
  parts: readonly StoredBackup[],
  { acceptsLoss, isLost }: { acceptsLoss: boolean; isLost: boolean },
): Promise<boolean> {
  const { system, info } = parts[0]!;
  const owner = await readOwner(system).catch(ifDamaged(null));
  const ask = async (cluster: Cluster): Promise<boolean | null> => {
    if (cluster.id !== owner?.clusterId) return null;
    const { spec } = await cluster.document();
    const { major = info.major } = groupAmong((await cluster.status()).groups, info.group);
    const archive = archiveAt(spec, system.store.where, control.cwd, info.group);
    // The backups from before a major upgrade end with it.
    if (archive === undefined || major !== info.major) return null;
    const needsMark = parts.length > 1;
    const complete = await awaitArchived(
      control,
      cluster,
      info.group,
      [archive],
      acceptsLoss,
      needsMark,
    );
    return complete.length > 0;
  };
  const answer = await withNamedCluster(control, info.cluster, ask).catch((error: unknown) => {
    if (hasCode(error, 'unsafe') || control.signal.aborted) throw error;
    // The source may be on other machines, or too damaged to answer.
    return null;
  });
  return answer ?? (!isLost && (await awaitArchivers(control, parts)));
}

/** Of a source that can't be asked, only the repository tells. Its silence is taken for its loss. */
async function awaitArchivers(
  { progress, signal }: Control,
  parts: readonly StoredBackup[],
): Promise<boolean> {
  if (!(await hasArchiver(parts[0]!.system))) return false;
  const time = Date.now() + (parts.length > 1 ? NEXT_MARK_MS : 0);
  progress.step(STEP);
  const answers = await Promise.all(
    // The file only tells how long to wait. A restore must work without it.
    parts.map(({ system }) =>
      awaitComplete(system, time, signal).catch(() => signal.throwIfAborted()),
    ),
  );
  progress.done();
  return answers.every((one) => one === true);
}

/** It does not try the lock, because a restore must not write to the repository. */
async function hasArchiver(system: SystemFolder): Promise<boolean> {
  const [store, key] = [system.store.encryption?.inner ?? system.store, system.key('archive.lock')];
  return store.local('.') === null
    ? (await store.list(key)).length > 0
    : (await store.stat(key)) !== null;
}

/**
 * Waits until one of these archives has all that the group's primary has flushed by now, and returns
 * those that have; at once none without a primary. Throws `unsafe` if that takes too long, or only
 * warns with `acceptsLoss`.
 * @param needsMark whether the group is a gtm that is restored with its datanodes
 */
export async function awaitArchived(
  control: Control,
  cluster: Cluster,
  name: string,
  archives: readonly ArchiveSettings[],
  acceptsLoss: boolean,
  needsMark = false,
): Promise<string[]> {
  const { progress, signal } = control;
  let group = groupAmong((await cluster.status()).groups, name);
  const repositories = (): RepositoryStatus[] =>
    archives.flatMap(({ to }) => repositoryAt(group, to) ?? []);
  const present = repositories().length > 0 ? await presentOf(control, cluster, group) : null;
  if (present === null) return [];
  const complete = (): string[] =>
    repositories().flatMap((one) => (has(one, present, needsMark) ? one.archive.to : []));
  const isArchived = (): boolean => complete().length > 0;
  const unmarked = (): string | null =>
    (needsMark && repositories()[0]?.backups?.marks?.problem) || null;
  const isSettled = async (): Promise<boolean> => {
    group = groupAmong((await cluster.status()).groups, name);
    return isArchived() || unmarked() !== null;
  };
  const flushMs = Math.max(...archives.map((one) => one.flushMs));
  progress.step(STEP);
  await until(isSettled, flushMs + (needsMark ? MARKED_MS : ARCHIVED_MS), POLL_MS, signal);
  if (signal.aborted) throw new Interrupted();
  progress.done();
  if (isArchived()) return complete();
  const cause = repositories()[0]?.archive.error?.message ?? unmarked();
  const message = `group ${name} of cluster ${cluster.name} runs, and may have commits that can't be restored from ${archives.map(({ to }) => to).join(' or ')} yet${cause === null ? '' : `: ${cause}`}`;
  if (!acceptsLoss)
    throw new PgorbitError('unsafe', message, {
      hint: 'try again when `pgorbit status` shows that the archive has caught up; to go on without those commits, add --accept-loss, or name a target with --at',
    });
  progress.warn(message);
  return [];
}

function has(
  { archive: { timeline, lsn }, backups }: RepositoryStatus,
  present: Complete,
  needsMark: boolean,
): boolean {
  if (needsMark)
    return backups?.marks?.from != null && Date.parse(backups.marks.until ?? '') >= present.at;
  if (timeline === null || lsn === null) return false;
  return timeline === present.timeline
    ? parseLsn(lsn) >= parseLsn(present.lsn)
    : timeline > present.timeline;
}

async function presentOf(
  control: Control,
  cluster: Cluster,
  { primary, members }: GroupStatus,
): Promise<Complete | null> {
  const { replication } = await fetchLogins(control, cluster);
  const servers = members
    .filter(({ name }) => name === primary)
    .map(({ name, address, port }) => ({ member: name, host: address, port, ...replication }));
  return askPrimary(servers, control.signal);
}
