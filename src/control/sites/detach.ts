/**
 * Detaches a standby from its cluster and makes it a cluster of its own. In the same way, the last
 * copy of a cluster that has lost its majority can be saved.
 *
 * First, the member's agent promotes the member and marks its data with the id of the new cluster,
 * so that the old cluster can no longer use them. Then the new cluster is created with these data,
 * and the member is removed from the manifest of the old cluster. After an interruption the
 * operation can be repeated: each step detects what is already done.
 */
import { randomUUID } from 'node:crypto';
import { dirname, join } from 'node:path';
import { chmod, mkdir, rename } from '../../system/paths/fs.ts';
import { makeHostFolders } from '../../common/process/folders.ts';
import type { DetachedStandby, StatusDocument } from '../../model/api.ts';
import type { ArchivedEnd } from '../../model/position.ts';
import type { RecoveryPoint } from '../../model/report.ts';
import { exists, syncFolder } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { memberDir } from '../../system/home.ts';
import { readCluster } from '../../common/client/admin.ts';
import { applyManifest, editManifest } from '../change/change.ts';
import type { Control } from '../../common/control.ts';
import { requireRelease } from '../../contract/release.ts';
import { type Detachable, findDetachable } from './detachable.ts';
import { type Manifest, parseManifest } from '../change/manifest.ts';
import { archiveSettings, detachedManifest } from '../plan/first-manifest.ts';
import { inheritance, type Inherited } from '../plan/inheritance.ts';
import { activeLibraries, PRELOADED } from '../../engine/extensions.ts';
import { warnOfCutOff } from '../backup/reconnect.ts';
import { aboutHeld } from '../backup/workers.ts';
import { refuseHalfRescued } from './rescue-file.ts';
import { requireName } from '../../manifest/names.ts';
import { refuseForeign } from '../change/present.ts';
import { formatBytes } from '../../common/units.ts';

/** Allows for the replay of the remaining WAL and the checkpoint of a large cache. */
const PROMOTE_MS = 3_600_000;
/** The time limit for removing the member from the old cluster, which only has to drop a slot. */
const FORGET_MS = 60_000;

export interface Detached {
  /** The name of the new cluster. */
  cluster: string;
  member: string;
  /** The position up to which the member had WAL when it was promoted. */
  point: RecoveryPoint;
  status: StatusDocument | null;
  /** Whether the member was removed from the manifest of the old cluster. */
  forgotten: boolean;
  /** What the old cluster had and the new one lacks. */
  leftBehind: string[];
}

/**
 * @param name the name of the new cluster; for a standby, the default is CLUSTER-MEMBER
 * @param force regard the old cluster as lost if none of its agents answers
 * @throws `unsafe` if no agent answers and `force` is not set; the errors of findDetachable()
 */
export async function detachMember(
  control: Control,
  wanted: string,
  { name: named, force }: { name: string | undefined; force: boolean },
): Promise<Detached> {
  const { home, progress } = control;
  const found = await findDetachable(control, wanted);
  try {
    const { spec, group, member, status } = found;
    const name = named ?? `${spec.cluster}-${member.name}`;
    if (member.role !== 'standby' && named === undefined)
      throw new PgorbitError(
        'unsafe',
        `cluster ${spec.cluster} has no leading agent: too few of its agents answer, so no member can be promoted`,
        {
          hint: `\`pgorbit up\` starts the agents of this machine; if the other hosts are lost for good: pgorbit promote ${member.name} --as NAME --force makes ${member.name} a cluster of its own, and with --take-over also the successor of ${spec.cluster}`,
        },
      );
    await checkDetachment(control, found, name, force);
    const agent = await found.agent.call('GET /v1/ping', {}, { signal: control.signal });
    requireRelease([agent], 'safe-defaults', `cutting ${name} off from other systems`);
    const leftBehind = inheritance(spec, group);
    if (status === null && found.owner === null)
      progress.warn(
        `cluster ${spec.cluster} does not answer: ${missingIn(found)} is lost; make sure that ${spec.cluster} accepts no more writes`,
      );
    const {
      detached: { owner, point },
      secrets,
      manifest,
    } = await detachData(control, found, name);
    const outcome = await applyManifest(control, firstManifest(home, name, manifest), {
      command: `promote ${member.name}`,
      restart: false,
      seed: { clusterId: owner.clusterId, secrets, origin: spec.cluster },
    });
    const forgotten = status !== null && (await forget(control, status, group.name, member.name));
    return {
      cluster: name,
      member: member.name,
      point,
      status: outcome.status,
      forgotten,
      leftBehind,
    };
  } finally {
    found.agent.close();
  }
}

/** Promotes the member, and gives its data to the cluster `name`. @returns what that begins with */
export async function detachData(
  control: Control,
  { spec, group, member, agent, owner }: Detachable,
  name: string,
  inherited?: Inherited,
  archived: ArchivedEnd[] = [],
): Promise<DetachedStandby & { manifest: string }> {
  const { home, progress, signal, timeoutMs = PROMOTE_MS } = control;
  progress.background = `Run the same command again: it continues where it stopped. \`pgorbit status --cluster ${name}\` shows how far the new cluster is.`;
  progress.step(`promote ${member.name}, and detach it from ${spec.cluster}`);
  const answer = await agent.call(
    'POST /v1/detach',
    {
      group: group.name,
      member: member.name,
      owner: { cluster: name, clusterId: owner?.clusterId ?? randomUUID() },
      cutsOff: inherited === undefined,
      ...(archived.length > 0 && { archived }),
    },
    { signal, timeoutMs },
  );
  const { detached, major, dir, inHome } = answer;
  progress.done(`up to ${detached.point.lsn} of timeline ${detached.point.timeline}`);
  for (const setting of archiveSettings(group))
    progress.warn(`${setting} is not taken over: two clusters can't share an archive`);
  const { cutOff } = detached;
  if (cutOff !== undefined) warnOfCutOff(control, name, cutOff);
  else if (inherited === undefined)
    progress.warn(
      `the agent of ${member.host} has not cut ${name} off: its subscriptions, foreign servers and scheduled jobs work as in ${spec.cluster}`,
    );
  const held = cutOff?.held;
  if (held !== undefined) progress.warn(aboutHeld(name, activeLibraries(held[PRELOADED])));
  const target = storageIn(home, name, member.host, group.name, member.name);
  await makeHostFolders(home, name, member.host);
  if (inHome && !(await exists(target))) await moveStorage(dir, target);
  const path = inHome ? null : dir;
  return {
    ...answer,
    manifest: detachedManifest({
      cluster: name,
      from: spec,
      group,
      member,
      major,
      path,
      inherited,
      held,
    }),
  };
}

export const firstManifest = (home: string, cluster: string, text: string): Manifest =>
  parseManifest({ text, shown: `the manifest of cluster ${cluster}`, source: null, baseDir: home });

const missingIn = ({ group, member }: Pick<Detachable, 'group' | 'member'>): string =>
  `what ${member.name} has not received${group.commit === 'quorum' && member.role !== 'standby' ? ', acknowledged or not,' : ''}`;

export async function checkDetachment(
  { home, progress }: Control,
  { spec, group, member, status, owner }: Detachable,
  name: string,
  force: boolean,
): Promise<void> {
  requireName(name, 'cluster', '--as');
  if (name === spec.cluster)
    throw new PgorbitError('usage', `${name} is the cluster that it leaves`, {
      hint: 'another name: `--as NAME`',
    });
  if (owner !== null && owner.cluster !== name)
    throw new PgorbitError('unsafe', `${member.name} became the cluster ${owner.cluster} before`, {
      hint: `to finish that: pgorbit promote ${member.name} --as ${owner.cluster}`,
    });
  await refuseHalfRescued(home, name);
  const existing = await readCluster(home, name);
  if (existing !== null && existing.clusterId !== owner?.clusterId)
    throw new PgorbitError('other-cluster', `there is a cluster ${name} already`, {
      hint: 'another name: `--as NAME`',
    });
  // An earlier, interrupted attempt may already have put data into the folder of the new cluster.
  if (owner !== null) return;
  await refuseForeign(home, name);
  if (status === null) {
    const left = inheritance(spec, group);
    const more = left.length === 0 ? '' : `; add --take-over to keep ${left.join(', ')}`;
    const login =
      (await readCluster(home, spec.cluster)) === null
        ? '; if it runs, let this machine manage it first: `pgorbit host admin-token` on a control host, and `pgorbit login` here'
        : '';
    if (!force)
      throw new PgorbitError(
        'unsafe',
        `cluster ${spec.cluster} does not answer: it may be running although it is unreachable, and ${missingIn({ group, member })} would be lost`,
        {
          hint: `if ${spec.cluster} is lost: pgorbit promote ${member.name} --as ${name} --force${more}${login}`,
        },
      );
    return;
  }
  const lag = status.groups
    .find((one) => one.name === group.name)
    ?.members.find((one) => one.name === member.name)?.lagBytes;
  if (lag) progress.note(`${member.name} lacks ${formatBytes(lag)} of WAL at the moment`);
}

/** Returns the storage folder of a member whose data are in PGORBIT_HOME. */
export const storageIn = (
  home: string,
  cluster: string,
  host: string,
  group: string,
  member: string,
): string => join(memberDir(home, cluster, host, group, member), 'storage');

/** Moves a member's storage to the folder of another cluster on the same file system. */
export async function moveStorage(from: string, to: string): Promise<void> {
  const own = dirname(to);
  await mkdir(own, { recursive: true, mode: 0o755 });
  // PostgreSQL's OS user needs access to these folders, whatever the umask is.
  for (const folder of [own, dirname(own), dirname(dirname(own))]) await chmod(folder, 0o755);
  await rename(from, to);
  for (const folder of [own, dirname(from)]) await syncFolder(folder);
}

/**
 * Removes the member from the manifest of the old cluster. On failure, prints a warning and returns
 * false.
 */
async function forget(
  control: Control,
  { cluster, groups }: StatusDocument,
  group: string,
  member: string,
): Promise<boolean> {
  // A cluster that is down would not become healthy by this. Its agents complete the change.
  const isDown = groups.some(({ state }) => state === 'down');
  try {
    await editManifest(
      control,
      { command: `promote ${member}`, timeoutMs: FORGET_MS, ...(isDown && { waits: false }) },
      { kind: 'remove', members: [`${group}/${member}`] },
      cluster,
    );
    return true;
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    if (error.code === 'no-such-member') return true;
    control.progress.warn(`${cluster} could not be told that ${member} has left: ${error.message}`);
    return false;
  }
}
