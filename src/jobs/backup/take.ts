/** Takes a backup of a running group. */
import type { SystemFolder } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import { takeBackup, type TakeOptions } from '../../backup/take.ts';
import { isAway, PATIENT, SqlSession } from '../../engine/sql.ts';
import { pageDamaged, pageInError, withRelation } from '../../engine/basebackup/damage.ts';
import type { PageCheck } from '../../model/report.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { fetchLogins } from '../../common/client/access.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import { Interrupted, type Control } from '../../common/control.ts';
import type { BaseBackupProgress } from '../../engine/basebackup/basebackup.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { releasedSettings } from '../../engine/extensions.ts';

export interface TakeRequest extends Pick<TakeOptions, 'extend' | 'bundling' | 'isScheduled'> {
  /** Present if the cluster takes the place of the one that has written to the repository so far. */
  takeOver?: { acceptsLoss: boolean; awaitOthers?: () => Promise<void> } | undefined;
  store: Store;
  group: string | undefined;
  /** `primary`, `replica` or a member's name. By default the primary, unless it is damaged. */
  source: string | undefined;
  /** Tells the agents what the backup has shown about the pages of its source. */
  noteCheck: (check: PageCheck & { group: string }) => Promise<unknown>;
  checkpoint: 'fast' | 'spread';
  /** Null for a full backup. `from` is the parent's label; null selects the newest suitable one. */
  incremental: { from: string | null } | null;
  /** The maximum transfer rate in bytes per second. */
  rate: number | null;
}

export async function takeOf(
  control: Control,
  cluster: ClusterState,
  request: TakeRequest,
): Promise<{ system: SystemFolder; info: BackupInfo }> {
  const { spec } = await cluster.document();
  const group = await groupOf(cluster, request.group);
  const { name } = group;
  const wanted = spec.groups[name];
  const { hba, ident } = wanted ?? {};
  const member = chooseSource(group, request.source);
  const logins = await fetchLogins(control, cluster);
  const sql = new SqlSession({
    host: member.address,
    port: member.port,
    ...logins.monitor,
    ...PATIENT,
  });
  const superuser = logins.superuser.user;
  const { progress } = control;
  const { takeOver } = request;
  if (request.source === undefined && member.name !== group.primary)
    progress.warn(`the primary ${group.primary} has a damaged page, so ${member.name} is copied`);
  const note = (page: string | null): Promise<unknown> =>
    request
      .noteCheck({ group: name, member: member.name, page, time: new Date().toISOString() })
      .catch((error: unknown) =>
        progress.warn(`the agents have not learned the result: ${toReport(error).message}`),
      );
  progress.step(`back up group ${name} from ${member.name} to ${request.store.where}`);
  let from = 0;
  try {
    const made = await takeBackup({
      store: request.store,
      cluster: cluster.name,
      clusterId: cluster.id,
      takeOver: takeOver && ((doubt) => admitTakeOver(control, name, takeOver, doubt)),
      group: name,
      checkpoint: request.checkpoint,
      incremental: request.incremental,
      rate: request.rate,
      bundling: request.bundling,
      isScheduled: request.isScheduled,
      onWait: () => progress.detail('waiting for a scheduled backup'),
      onContinue: (label) => progress.note(`this continues the interrupted backup ${label}`),
      ...(request.extend && { extend: request.extend }),
      source: {
        member: member.name,
        host: member.address,
        port: member.port,
        ...logins.replication,
      },
      settings: wanted === undefined ? {} : releasedSettings(wanted),
      access: {
        ...(hba && { hba }),
        ...(ident && { ident }),
        ...(superuser !== 'postgres' && { superuser }),
      },
      serverNow: () => serverNow(sql),
      onParent: ({ label }) => progress.step(`copy what changed since ${label}`),
      onProgress: (now) => {
        if (now.step === 'copy' && from === 0) from = performance.now();
        progress.detail(describeCopy(now, performance.now() - from));
      },
      signal: control.signal,
    });
    // An incremental backup reads only the pages that have changed.
    if (isDamaged(member) && made.info.kind === 'full') await note(null);
    progress.done();
    if (made.reusedBytes > 0) progress.note(`${formatBytes(made.reusedBytes)} were stored already`);
    return made;
  } catch (error) {
    if (control.signal.aborted) throw new Interrupted();
    const found = pageInError(error);
    if (found === null) throw error;
    const target = { host: member.address, port: member.port, ...logins.agent };
    const page = await withRelation(
      found,
      (database) => new SqlSession({ ...target, database, ...PATIENT }),
    );
    await note(page);
    throw pageDamaged(
      member.name,
      page,
      `run the backup again without --source, which copies a sound member if there is one; \`pgorbit status\` says how to repair ${member.name}`,
    );
  } finally {
    await sql.close();
  }
}

async function admitTakeOver(
  { progress }: Control,
  group: string,
  { acceptsLoss, awaitOthers }: NonNullable<TakeRequest['takeOver']>,
  doubt: string | null,
): Promise<void> {
  if (doubt !== null && !acceptsLoss)
    throw new PgorbitError('unsafe', `in group ${group}, ${doubt}`, {
      hint: 'to keep them, destroy this cluster, and run `pgorbit restore --manifest FILE --take-over`; to go on without them, add --accept-loss',
    });
  await awaitOthers?.();
  if (doubt !== null)
    progress.warn(
      `in group ${group}, ${doubt}, and \`latest\` now leaves them out. \`pgorbit restore --at TIME\`, with a time before this command, reaches them until retention removes them`,
    );
}

/**
 * Returns the server's time, rounded up to the next millisecond, so that the result is never
 * earlier than an event that has already happened.
 */
export async function serverNow(sql: SqlSession): Promise<Date> {
  const [row] = await sql
    .query<{ ms: string }>('select ceil(extract(epoch from clock_timestamp()) * 1000)::text as ms')
    .catch((cause: unknown) => {
      // A server that shuts down ends its sessions, but may still send the rest of a backup.
      if (cause instanceof PgorbitError || !isAway(cause)) throw cause;
      throw new PgorbitError(
        'host-unreachable',
        `the server has stopped or is out of reach (${toReport(cause).message})`,
        {
          cause,
          hint: 'see `pgorbit status`; a lock on a catalog of the database postgres has this effect, too',
        },
      );
    });
  if (row === undefined)
    throw new PgorbitError('postgres-failed', 'the server did not return its current time');
  return new Date(Number(row.ms));
}

export const isDamaged = ({ problems }: MemberStatus): boolean =>
  problems.some(({ code }) => code === 'page-damaged');

/**
 * Returns the member to copy: the primary (`primary`), the soundest replica with the least lag
 * (`replica`), or the member with the given name. By default it is the primary, or a sound member
 * that streams if the primary is damaged. Throws `no-such-member`, `unsafe`.
 */
export function chooseSource(group: GroupStatus, wanted: string | undefined): MemberStatus {
  const running = group.members
    .filter(
      (member) =>
        (member.role === 'primary' || member.role === 'replica' || member.role === 'standby') &&
        member.pid !== null &&
        member.state !== 'failed',
    )
    .sort(
      (a, b) =>
        Number(isDamaged(a)) - Number(isDamaged(b)) ||
        (a.lagBytes ?? Infinity) - (b.lagBytes ?? Infinity),
    );
  if (wanted === undefined) {
    const avoided = running.some((member) => member.name === group.primary && isDamaged(member));
    const sound = running.find((member) => member.state === 'streaming' && !isDamaged(member));
    return avoided && sound !== undefined ? sound : chooseSource(group, 'primary');
  }
  if (wanted === 'replica') {
    const best = running.find((member) => member.role === 'replica');
    if (best !== undefined) return best;
    throw new PgorbitError('no-such-member', `group ${group.name} has no replica that runs`, {
      hint: '--source primary copies the primary',
    });
  }
  const name = wanted === 'primary' ? group.primary : wanted;
  const known = group.members.find((member) => member.name === name);
  if (known === undefined && wanted !== 'primary')
    throw new PgorbitError('no-such-member', `group ${group.name} has no member ${wanted}`, {
      hint: `its members are: ${group.members.map((member) => member.name).join(', ')}`,
    });
  if (known?.role === 'logger')
    throw new PgorbitError(
      'no-such-member',
      `${known.name} is a logger: it holds no data to back up`,
      { hint: 'name a replica, or the primary' },
    );
  const found = running.find((member) => member.name === name);
  if (found !== undefined) return found;
  const meanwhile = group.operation === null ? '' : ` (under way: ${group.operation})`;
  throw new PgorbitError(
    'unsafe',
    `${name ?? 'the primary'} of group ${group.name} does not run${meanwhile}`,
    {
      hint: 'see `pgorbit status`; --source names another member',
    },
  );
}

/**
 * Describes the progress of a copy in words. Pure.
 * @param ms the time since the first byte
 */
export function describeCopy({ done, total, step }: BaseBackupProgress, ms: number): string {
  if (step === 'checkpoint') return 'waiting for a checkpoint';
  if (step === 'sync') return 'writing it through to the disk';
  const rate = ms > 0 ? (done / ms) * 1000 : 0;
  const left = rate > 0 ? `, ${formatMs(((total - done) / rate) * 1000)} left` : '';
  return `${Math.floor((100 * done) / Math.max(1, total))} % of ${formatBytes(total)}, ${formatBytes(Math.round(rate))}/s${left}`;
}

export async function groupOf(
  cluster: ClusterState,
  wanted: string | undefined,
): Promise<GroupStatus> {
  return groupAmong((await cluster.status()).groups, wanted);
}
