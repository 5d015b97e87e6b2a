/** Takes a backup of a running group. */
import { groupOf } from './archive.ts';
import type { SystemFolder } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import { takeBackup, type TakeOptions } from '../../backup/take.ts';
import { SqlSession } from '../../engine/sql.ts';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../observe/access.ts';
import type { ClusterState } from '../cluster.ts';
import { Interrupted, type Control } from '../control.ts';
import type { BaseBackupProgress } from '../../engine/basebackup/basebackup.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { formatBytes, formatMs } from '../units.ts';
import type { BackupInfo } from '../../contract/backups.ts';

export interface TakeRequest extends Pick<TakeOptions, 'extend'> {
  store: Store;
  group: string | undefined;
  /** `primary`, `replica` or a member's name. */
  source: string;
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
  const { settings = {}, hba, ident } = spec.groups[name] ?? {};
  const member = chooseSource(group, request.source);
  const logins = await fetchLogins(control, cluster);
  const sql = new SqlSession({ host: member.address, port: member.port, ...logins.monitor });
  const { progress } = control;
  progress.step(`back up group ${name} from ${member.name} to ${request.store.where}`);
  let from = 0;
  try {
    const made = await takeBackup({
      store: request.store,
      cluster: cluster.name,
      group: name,
      checkpoint: request.checkpoint,
      incremental: request.incremental,
      rate: request.rate,
      ...(request.extend && { extend: request.extend }),
      source: {
        member: member.name,
        host: member.address,
        port: member.port,
        ...logins.replication,
      },
      settings,
      access: { ...(hba && { hba }), ...(ident && { ident }) },
      serverNow: () => serverNow(sql),
      onParent: ({ label }) => progress.step(`copy what changed since ${label}`),
      onProgress: (now) => {
        if (now.step === 'copy' && from === 0) from = performance.now();
        progress.detail(describeCopy(now, performance.now() - from));
      },
      signal: control.signal,
    });
    progress.done();
    return made;
  } catch (error) {
    if (control.signal.aborted) throw new Interrupted();
    throw error;
  } finally {
    await sql.close();
  }
}

/**
 * Returns the server's time, rounded up to the next millisecond, so that the result is never
 * earlier than an event that has already happened.
 */
async function serverNow(sql: SqlSession): Promise<Date> {
  const [row] = await sql.query<{ ms: string }>(
    'select ceil(extract(epoch from clock_timestamp()) * 1000)::text as ms',
  );
  if (row === undefined)
    throw new PgorbitError('postgres-failed', 'the server did not return its current time');
  return new Date(Number(row.ms));
}

/**
 * Returns the member to copy: the primary (`primary`), the replica with the least lag (`replica`),
 * or the member with the given name. Throws `no-such-member`, `unsafe`.
 */
export function chooseSource(group: GroupStatus, wanted: string): MemberStatus {
  const running = group.members.filter(
    (member) =>
      (member.role === 'primary' || member.role === 'replica' || member.role === 'standby') &&
      member.pid !== null &&
      member.state !== 'failed',
  );
  if (wanted === 'replica') {
    const [best] = running
      .filter((member) => member.role === 'replica')
      .sort((a, b) => (a.lagBytes ?? Infinity) - (b.lagBytes ?? Infinity));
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
  if (found === undefined)
    throw new PgorbitError('unsafe', `${name ?? 'a primary'} of group ${group.name} does not run`, {
      hint: 'see `pgorbit status`; --source names another member',
    });
  return found;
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
