/** Chooses where the data of a branch come from, and puts them into its folder. */
import type { Copy, CopyStart } from '../../backup/copy/copy.ts';
import type { BranchFile } from '../../contract/copies.ts';
import type { Marker } from '../../contract/member-files.ts';
import { volumeSpecOf } from '../../decide/group/on-volume.ts';
import { remoteTlsOf } from '../../engine/server-tls.ts';
import type { BranchData } from '../../model/branch.ts';
import type { GroupRecord, MemberRecord } from '../../model/record.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { engineOf } from '../../model/upgrade.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { volumeMemberDir } from '../../system/home.ts';
import { sleep } from '../../system/lifecycle.ts';
import { parseLsn } from '../../system/lsn.ts';
import { readMarker } from '../../volume/marker.ts';
import type { Volume } from '../../volume/volume.ts';
import { SqlClient } from '../postgres/client.ts';
import { canClone, copyOf, type CopySource } from '../postgres/copy-of.ts';
import { describeCopy } from '../postgres/steps/attach-copy.ts';
import type { BranchContext, OnStep } from './context.ts';
import { startJob } from '../../jobs/start.ts';
import { archivesOf, isArchived, choiceOf } from '../../contract/repositories.ts';

/** Longer than the pause between two flushes of an archive in S3. */
const ARCHIVED_MS = 20_000;

export interface Source {
  spec: GroupSpec;
  record: GroupRecord;
  /** Null for a point in time. */
  server: (CopySource & { member: string }) | null;
  /** The volume on which the server's folder can be cloned. */
  volume: BranchFile['volume'];
}

export interface Filling {
  copy: Copy;
  /** The volume that contains the copy's folder. */
  volume: Volume;
  onStep: OnStep;
  signal: AbortSignal;
}

type Filled = Pick<BranchData, 'how' | 'source'> & { lsn?: string; wal?: CopyStart['wal'] };

/** Finds the source, and checks that its server answers. Changes nothing. */
export async function findSource(
  context: BranchContext,
  { group, from, at }: Pick<BranchFile, 'group' | 'from' | 'at'>,
): Promise<Source> {
  const spec = context.documents().document.spec.groups[group];
  const record = context.recordOf(group);
  if (spec === undefined || record === undefined)
    throw new PgorbitError('no-such-group', `the cluster has no group ${group}`);
  if (at !== null && !isArchived(spec))
    throw new PgorbitError(
      'usage',
      `group ${group} has no archive, and so no past to branch from`,
      {
        hint: '`pgorbit add backup REPOSITORY` gives it one from now on; for another repository, use `pgorbit restore --repo`',
      },
    );
  if (at !== null) return { spec, record, server: null, volume: null };
  const member = record.members[from ?? record.primary ?? ''];
  if (member === undefined)
    throw new PgorbitError(
      from === null ? 'operation-failed' : 'no-such-member',
      `group ${group} has no ${from === null ? 'primary at the moment' : `member ${from}`}`,
      { hint: 'create a branch with --source MEMBER, or with --at latest' },
    );
  const volume = await cloningVolume(context, spec, member);
  const server = await serverOf(context, spec, member, volume);
  const sql = server.connect();
  try {
    await sql.query('select');
  } catch (cause) {
    throw new PgorbitError(
      'postgres-failed',
      `${member.name} can't be copied, because it does not answer: ${(cause as Error).message}`,
      {
        hint: 'see `pgorbit status`; --source names another member, and --at uses a backup',
        cause,
      },
    );
  } finally {
    await sql.close();
  }
  return { spec, record, server, volume };
}

async function cloningVolume(
  context: BranchContext,
  group: GroupSpec,
  member: MemberRecord,
): Promise<BranchFile['volume']> {
  const { id, spec } = context.documents().document;
  const wanted = volumeSpecOf(spec, group, member);
  // The images of a network volume belong to members: their exports are what a failover fences.
  if (wanted === undefined || wanted.traits.hasMemberImages) return null;
  const dir = volumeMemberDir(wanted.path, spec.cluster, group.name, member.name);
  const marker = await readMarker(dir);
  if (marker?.clusterId !== id || marker.member !== member.name) return null;
  const volume = await context.openVolume(wanted.name);
  return canClone(volume) ? { name: wanted.name, path: volume.path } : null;
}

async function serverOf(
  context: BranchContext,
  group: GroupSpec,
  { name, address: host, port }: MemberRecord,
  volume: BranchFile['volume'],
): Promise<NonNullable<Source['server']>> {
  const { secrets } = context.documents();
  const at = { host, port, remoteTls: remoteTlsOf(group, context.ca()) };
  const { major } = await context.engine(group.name);
  return {
    member: name,
    connect: () => new SqlClient({ ...at, ...secrets.agent, major, connectTimeoutMs: 5_000 }),
    replication: { ...at, ...secrets.replication, applicationName: 'pgorbit branch' },
    dir: volume && volumeMemberDir(volume.path, context.cluster, group.name, name),
  };
}

/** Whether the present data come from the newest backup and the archive, if there is a backup. */
export const prefersBackup = ({ from }: Pick<BranchFile, 'from'>, source: Source): boolean =>
  source.volume === null && from === null && isArchived(source.spec);

/** Prefers a clone, then a backup, which puts no load on a member, and then a base backup. */
export async function fill(
  context: BranchContext,
  file: BranchFile,
  source: Source,
  filling: Filling,
): Promise<Filled> {
  const { server } = source;
  const { copy, volume, onStep, signal } = filling;
  const marker: Marker = {
    format: 1,
    clusterId: context.documents().document.id,
    cluster: context.cluster,
    group: file.group,
    member: `${file.name}.branch`,
    incarnation: 0,
    term: 0,
    systemIdentifier: source.record.systemIdentifier,
    madeAt: new Date().toISOString(),
  };
  /** @param places the repositories that have the last commits; by default all may be used */
  const restore = async (target: string, places?: string[]): Promise<Filled> => {
    await volume.createMember(copy.place.dir, marker);
    const job = {
      home: context.home,
      source: choiceOf(source.spec, places),
      cluster: `${context.cluster}-${file.group}-${source.record.systemIdentifier}`,
      target,
      isConfirmed: places !== undefined,
      engine: engineOf(context.documents().document.spec, source.record),
      place: copy.place,
    };
    const { label, lsn } = await startJob('branch', job, signal, ({ doing, detail }) =>
      onStep(doing, detail || undefined),
    ).result;
    signal.throwIfAborted();
    return { how: 'backup', source: label, lsn };
  };
  if (server === null) return restore(file.at!);
  if (prefersBackup(file, source)) {
    onStep('wait until the last commits are archived');
    try {
      const places = await awaitArchived(context, file.group, server, signal);
      if (places.length > 0) return await restore('latest', places);
    } catch (error) {
      if (!hasCode(error, 'no-such-backup')) throw error;
      await copy.remove(volume);
    }
  }
  const step = `${source.volume === null ? 'copy' : 'clone'} ${server.member}`;
  const started = performance.now();
  onStep(step);
  const copied = await copyOf(server, copy, {
    volume,
    marker,
    signal,
    onProgress: (progress) =>
      onStep(step, describeCopy(server.member, progress, performance.now() - started)),
  });
  return { ...copied, source: server.member };
}

/** Waits until repositories have what the primary has flushed by now, and names them. None if that takes long. */
async function awaitArchived(
  context: BranchContext,
  group: string,
  primary: CopySource,
  signal: AbortSignal,
): Promise<string[]> {
  const sql = primary.connect();
  const [now] = await sql
    .query<{ lsn: string }>('select pg_current_wal_flush_lsn()::text as lsn')
    .finally(() => sql.close());
  for (const end = performance.now() + ARCHIVED_MS; performance.now() < end;) {
    const places = archivesOf(context.status()?.groups.find(({ name }) => name === group))
      .filter(({ lsn }) => lsn !== null && parseLsn(lsn) >= parseLsn(now!.lsn))
      .map(({ to }) => to);
    if (places.length > 0) return places;
    await sleep(100, signal);
    signal.throwIfAborted();
  }
  return [];
}
