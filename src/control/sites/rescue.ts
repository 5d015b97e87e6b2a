/**
 * `promote --take-over`: the last member of a lost cluster becomes a cluster that takes its place.
 *
 * After the checks, the member is detached, and the lost cluster is locked out of its repository.
 * All that the new cluster needs from the old agent is then written to a file, because that agent
 * has to end for good before the new one can have its ports. Every step can be repeated.
 */
import { dirname } from 'node:path';
import { lastTransactionIn } from '../../backup/left-behind.ts';
import { lockOut, readOwner } from '../../backup/owner.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { clusterFile, readApplied, readCluster } from '../../common/client/admin.ts';
import { writeJson } from '../../common/client/files.ts';
import { ownAgents } from '../../common/client/joined.ts';
import type { Control } from '../../common/control.ts';
import { signer } from '../../common/identity/authority-document.ts';
import { type Authority, inheritAuthority } from '../../common/identity/ca.ts';
import { writeAuthority } from '../../common/identity/files.ts';
import { signLockOut } from '../../common/identity/lock-out.ts';
import { Seal } from '../../common/identity/seal.ts';
import { agentConfigFile } from '../../common/process/config.ts';
import { keepNotice } from '../../common/process/dismissal.ts';
import type { Rescue } from '../../contract/home.ts';
import { requireRelease } from '../../contract/release.ts';
import { refuseDoubtfulZone } from '../../decide/cluster/compare.ts';
import { copiesOf } from '../../decide/cluster/no-majority.ts';
import { readEach } from '../../jobs/several.ts';
import { requireName } from '../../manifest/names.ts';
import type { ArchivedEnd } from '../../model/position.ts';
import { NEWEST_BY_DEFAULT } from '../../model/versions.ts';
import { removeDurable, syncFolder } from '../../system/durable.ts';
import { ifMissing, PgorbitError, toReport } from '../../system/errors.ts';
import { adminDir, agentDir } from '../../system/home.ts';
import { formatLsn } from '../../system/lsn.ts';
import { rename } from '../../system/paths/fs.ts';
import { applyManifest } from '../change/change.ts';
import { haltHosts } from '../container/halt.ts';
import { detachedManifest } from '../plan/first-manifest.ts';
import { inheritance, inheritedKeys } from '../plan/inheritance.ts';
import { checkDetachment, type Detached, detachData, firstManifest } from './detach.ts';
import { type Detachable, findDetachable } from './detachable.ts';
import { readRescue, refuseHalfRescued, rescueFile } from './rescue-file.ts';
import { refuseAnsweringHosts, refuseArchivingHosts } from './signs-of-life.ts';
import { namedRepositories } from '../../contract/repositories.ts';

export interface RescueOptions {
  /** The name of the new cluster. */
  name: string;
  /** Go on even if the archive has, or may have, later transactions than the member. */
  acceptsLoss: boolean;
  /** Tells the user what will happen, before anything changes. Throws to prevent it. */
  confirm: (consequences: string[]) => Promise<void>;
}

export type Rescued = Detached & Pick<Rescue, 'origin' | 'takenOver' | 'notLockedOut'>;

/** @throws `unsafe` if the old cluster shows a sign of life; the errors of detachMember() */
export async function rescueMember(
  control: Control,
  wanted: string,
  options: RescueOptions,
): Promise<Rescued> {
  const { home, progress } = control;
  const { name } = options;
  requireName(name, 'cluster', '--as');
  let rescue = await readRescue(home, name);
  if (rescue === null) {
    const found = await findDetachable(control, wanted);
    rescue = await begin(control, found, options).finally(() => found.agent.close());
  } else if (rescue.member !== wanted.split('/').at(-1)) await refuseHalfRescued(home, name);
  const { origin, member, detached, secrets, takenOver } = rescue;
  progress.background = 'Run the same command again: it continues where it stopped.';
  if ((await readCluster(home, name)) === null) await retire(control, origin);
  // A repetition must not undo what has been changed since.
  const isInForce = (await readApplied(home, name))?.spec != null;
  const manifest = firstManifest(home, name, rescue.manifest);
  for (const { pgbouncer } of Object.values(manifest.spec.groups))
    if (pgbouncer && rescue.poolMode) pgbouncer.mode = rescue.poolMode;
  const { status } = await applyManifest(
    control,
    { ...manifest, ...(isInForce && { copy: true }) },
    {
      command: `promote ${member}`,
      restart: false,
      seed: { clusterId: detached.owner.clusterId, secrets, origin },
    },
  );
  await removeDurable(rescueFile(home, name));
  return {
    cluster: name,
    member,
    point: detached.point,
    status,
    forgotten: false,
    leftBehind: [],
    origin,
    takenOver,
    ...(rescue.notLockedOut && { notLockedOut: rescue.notLockedOut }),
  };
}

async function begin(
  control: Control,
  found: Detachable,
  { name, acceptsLoss, confirm }: RescueOptions,
): Promise<Rescue> {
  const { home, progress } = control;
  const { spec, group, member, document } = found;
  await refuseUnfit(control, found, name);
  await checkDetachment(control, found, name, true);
  const inherited = inheritedKeys(document, group, member, found.agent.target.port);
  // A manifest that would be refused must be noticed before the member is promoted.
  const major = spec.engine.version ?? NEWEST_BY_DEFAULT;
  const draft = detachedManifest({
    cluster: name,
    from: spec,
    group,
    member,
    major,
    path: null,
    inherited,
  });
  refuseDoubtfulZone(null, firstManifest(home, name, draft).spec);

  progress.step(`check that the other hosts of ${spec.cluster} are lost`);
  const turnedOn = await refuseAnsweringHosts(control, found);
  const { systems, failed } = await systemsOf(control, found);
  await refuseArchivingHosts(control, found, systems);
  const archived = acceptsLoss ? [] : await archivedEnds(control, found, systems, failed);
  progress.done();
  const authority = await authorityOf(home, found);
  const others = Object.keys(spec.hosts)
    .filter((host) => host !== member.host)
    .join(', ');
  await confirm([
    `the commits that ${member.name} has not received are lost, even acknowledged ones`,
    `cluster ${spec.cluster} ends for good on this machine, with its branches${systems.length > 0 ? ', and is locked out of its repository' : ''}`,
    ...[...failed].map(
      ([where, error]) =>
        `it is not locked out of ${where}, and could go on writing there: ${toReport(error).message}`,
    ),
    ...(authority === null
      ? [
          'this host lacks the key of the certificate authority, so clients that verify the server need the new file that `pgorbit ca` will print',
        ]
      : []),
    ...turnedOn.map(
      (host) =>
        `a machine is turned on at the address of ${host}, although nothing of the cluster answers there; if it has its data, run \`pgorbit up\` there instead`,
    ),
    `if the machines of ${others} still run or start again, there can be two writers, which clients reach with the same URIs and passwords. By going on you confirm that they can't start again`,
  ]);
  // The question may have been open for long.
  await refuseAnsweringHosts(control, found);

  const { detached, secrets, manifest } = await detachData(
    control,
    found,
    name,
    inherited,
    archived,
  );
  const at = new Date().toISOString();
  const signed = signLockOut({ lost: document.id, successor: name, at }, secrets);
  for (const system of systems) {
    progress.step(`lock ${spec.cluster} out of ${system.path()}`);
    await lockOut(system, detached.owner, signed).catch((error: unknown) => {
      failed.set(system.store.where, error);
      // One that is full or read-only must not keep the member from serving.
      if (control.signal.aborted || systems.every(({ store }) => failed.has(store.where)))
        throw error;
      progress.warn(toReport(error).message);
    });
  }
  if (authority !== null)
    await writeAuthority(
      adminDir(home, name),
      await inheritAuthority(authority, detached.owner.clusterId),
    );
  const takenOver = [
    ...inheritance(spec, group),
    ...(authority === null ? [] : ['the certificate authority']),
  ];
  const rescue: Rescue = {
    origin: spec.cluster,
    member: member.name,
    detached,
    manifest,
    secrets,
    takenOver,
    ...(failed.size > 0 && { notLockedOut: [...failed.keys()] }),
    ...(group.pgbouncer && { poolMode: group.pgbouncer.mode }),
  };
  await writeJson(rescueFile(home, name), rescue);
  return rescue;
}

async function refuseUnfit(
  { home }: Control,
  { spec, group, member, status, owner, here }: Detachable,
  name: string,
): Promise<void> {
  const refusal = (why: string, hint: string): PgorbitError =>
    new PgorbitError(
      'unsafe',
      `${member.name} can't take the place of cluster ${spec.cluster}: ${why}`,
      { hint },
    );
  if (status !== null || here.status != null)
    throw refusal(
      'its agents have a majority',
      'without --take-over, a standby becomes a cluster beside it',
    );
  if (group.sharding !== undefined || group.isDatanode === true)
    throw refusal(
      'it has only a part of a sharded cluster',
      '`pgorbit restore --manifest FILE --take-over` restores the whole',
    );
  if (spec.standbyOf !== undefined)
    throw refusal('that has another site', 'on the other site: pgorbit site promote --force');
  if (owner?.cluster === name && (await readCluster(home, name)) !== null)
    throw refusal(
      `it has become the cluster ${name} without --take-over`,
      `free the ports with \`pgorbit down --cluster ${spec.cluster}\`, and add what you need to the manifest of ${name}`,
    );
  for (const other of Object.values(spec.groups)) {
    if (other.name === group.name || here.detached.some((one) => one.group === other.name))
      continue;
    const copy = copiesOf(other).find(({ host }) => host === member.host);
    if (copy !== undefined)
      throw refusal(
        `that ends the cluster on this machine, which also has the data of group ${other.name}`,
        `save those first: pgorbit promote ${other.name}/${copy.name} --as NAME --force`,
      );
  }
}

/**
 * The folders to which the lost group may write: one for each repository and major version.
 * @returns also the errors of the repositories that can't be read
 * @throws `unsafe` if none can be read
 */
async function systemsOf(
  control: Control,
  { spec, group, document, owner }: Detachable,
): Promise<{ systems: SystemFolder[]; failed: Map<string, unknown> }> {
  const { read, failed } = await readEach(control, namedRepositories(group), {}, async (store) => {
    const found: SystemFolder[] = [];
    for (const system of await SystemFolder.all(store)) {
      if (system.name.replace(/-\d+$/, '') !== `${spec.cluster}-${group.name}`) continue;
      const id = (await readOwner(system))?.clusterId;
      if (id !== undefined && (id === document.id || id === owner?.clusterId)) found.push(system);
    }
    return found;
  });
  if (read.length > 0 || failed.size === 0) return { systems: read.flat(), failed };
  const causes = [...failed.values()];
  throw new PgorbitError(
    'unsafe',
    `cluster ${spec.cluster} can't be locked out of its repository: ${causes.map((one) => toReport(one).message).join('; ')}; nothing was changed`,
    {
      hint: 'give this machine access to the repository and its key; if that is lost too, leave out --take-over',
      cause: causes[0],
    },
  );
}

/**
 * What the member must have. Only its agent can compare that, because its server may be down.
 * @param failed the errors of the repositories that can't be read
 * @throws `unsafe` if a repository leaves it open
 */
async function archivedEnds(
  { signal }: Control,
  { member, agent }: Detachable,
  systems: readonly SystemFolder[],
  failed: ReadonlyMap<string, unknown>,
): Promise<ArchivedEnd[]> {
  const ends: ArchivedEnd[] = [];
  const doubts = new Map(failed);
  for (const system of systems)
    try {
      const last = await lastTransactionIn(system);
      if (last !== null) ends.push({ ...last, lsn: formatLsn(last.lsn) });
    } catch (error) {
      if (signal.aborted) throw error;
      doubts.set(system.path(), error);
    }
  if (doubts.size > 0)
    throw new PgorbitError(
      'unsafe',
      `${[...doubts].map(([where, error]) => `${where} may have later transactions than ${member.name} (${toReport(error).message})`).join('; ')}; nothing was changed`,
      { hint: 'if a repository is away, bring it back; to go on without those, add --accept-loss' },
    );
  if (ends.length > 0)
    requireRelease(
      [await agent.call('GET /v1/ping', {}, { signal })],
      'consent-to-losses',
      'a take-over without --accept-loss',
    );
  return ends;
}

/** Null unless this is a control host. */
async function authorityOf(
  home: string,
  { spec, member, here: { authority } }: Detachable,
): Promise<Authority | null> {
  const seal = await Seal.open(agentDir(home, spec.cluster, member.host));
  return authority != null && seal.canRead(authority.key) ? signer(authority, seal) : null;
}

/**
 * Ends the lost cluster on this machine, and deletes nothing. Its agents never start again, not even
 * at a boot: they would want their ports back, and would give one returning host a majority.
 */
async function retire(control: Control, cluster: string): Promise<void> {
  const { home, progress } = control;
  progress.step(`end cluster ${cluster} on this machine`);
  const hosts = (await ownAgents(home, cluster)).map(({ host }) => host);
  const at = new Date().toISOString();
  for (const host of hosts)
    await keepNotice(
      { home, cluster, host },
      { host, at, replaced: false, certificates: [], signature: '' },
    );
  await haltHosts(control, cluster);
  // Commands then mean the new cluster without being told.
  for (const file of [
    clusterFile(home, cluster),
    ...hosts.map((host) => agentConfigFile(agentDir(home, cluster, host))),
  ])
    await rename(file, `${file}.retired`).then(() => syncFolder(dirname(file)), ifMissing(null));
}
