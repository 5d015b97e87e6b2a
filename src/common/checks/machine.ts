/**
 * Checks this machine for everything that would make a change fail, before anything is changed. Each
 * agent checks its own host, and the command line checks for the agents that do not run yet.
 */
import { isDeepStrictEqual } from 'node:util';
import { imageName } from '../../model/ceph.ts';
import { requireOwnImage } from '../../volume/ceph/kind.ts';
import { postgresAccount, tryPostgresAccount } from '../../system/account.ts';
import { findPort, isPortFree } from './ports.ts';
import { readKey, requireUnexposed } from '../../backup/pack/key.ts';
import { engineOfCluster, reasonFor } from '../../engine/builds/chosen.ts';
import { postgresOsUser, requireUserName } from '../../system/os-user.ts';
import { PgorbitError, toReport, type ErrorReport, hasCode } from '../../system/errors.ts';
import type { HostCheck } from '../../model/api.ts';
import type { ClusterSpec, VolumeSpec } from '../../model/spec.ts';
import { volumeOf, volumeSpecOf } from '../../decide/group/on-volume.ts';
import { isMounted, requireRoom } from '../../volume/image.ts';
import { imageRecordAt } from '../../volume/image-record.ts';
import { refuseUndeclarable } from '../../engine/declared/check-build.ts';
import { readOwnMarker } from '../../volume/marker.ts';
import { judgeSpace, readSpace } from '../../volume/space.ts';
import { openVolume } from '../../volume/volume.ts';
import { refuseBadSettings } from '../../engine/refused-settings.ts';
import { nearestFolder } from '../../system/nearest-folder.ts';
import { imageFsHere } from '../../volume/image-fs.ts';
import { refuseLockouts } from './lockout.ts';
import { judgeMemory, memoryFacts } from './memory.ts';
import { runningAgent } from '../process/pid-file.ts';
import { agentDir } from '../../system/home.ts';
import { placeIn } from '../storage.ts';
import {
  FIRST_AGENT_PORT,
  newMembers,
  newMonitoringPorts,
  newRouterPorts,
} from '../../decide/cluster/ports.ts';
import { VOLUME_KINDS } from '../../volume/kinds.ts';
import { newNotifyFiles } from '../../decide/notify/targets.ts';
import { changedProxies } from '../../decide/cluster/routers.ts';
import { refuseUnfitVersion, requirePgBouncer } from '../../engine/pgbouncer.ts';
import { ownCertificates, type OwnCertificate } from '../../decide/cluster/authorities.ts';
import { readRoot } from '../identity/own-root.ts';
import { readOwnCertificate } from '../identity/own-certificate.ts';
import { readWebhook } from '../notify/webhook.ts';
import { archivesOf } from '../../contract/repositories.ts';

export interface CheckInput {
  home: string;
  /** Null for a new cluster. */
  clusterId: string | null;
  /** For a new cluster: the one whose data it gets, and whose build it takes if that is here. */
  origin?: string | undefined;
  /** For a new cluster: whether it takes the images of a lost one over. */
  takesOver?: boolean | undefined;
  /** For a new cluster: whether its manifest repeats what has been running on this machine. */
  isInherited?: boolean;
  before: ClusterSpec | null;
  after: ClusterSpec;
  /** The hosts to check. */
  hosts: readonly string[];
  /** All hosts of this machine, whose members share its memory. */
  neighbours: readonly string[];
  /** Hosts whose agent is running and has therefore already bound its port. */
  running: readonly string[];
  /** The volumes to check. */
  volumes: readonly VolumeSpec[];
  /** The paths of volumes that will be mounted when the change is applied. */
  mountedLater: readonly string[];
}

/** Runs all checks. Those of the engine and the settings run only if all others pass. */
export async function checkMachine(input: CheckInput): Promise<HostCheck> {
  const { home, before, after, hosts, volumes } = input;
  const found: HostCheck = { problems: [], notes: [], major: null };
  const added = newMembers(before, after).filter((member) => hosts.includes(member.host));
  const startsHere = added.length > 0 || hosts.some((host) => !input.running.includes(host));
  found.problems = await collect([
    ...hosts.map((host) => () => checkHost(input, host)),
    ...added.map((member) => () => checkMember(input, member)),
    () => checkChangedPools(input),
    ...[...newRouterPorts(before, after), ...newMonitoringPorts(before, after)]
      .filter(({ host }) => hosts.includes(host))
      .map(
        ({ what, address, port }) =>
          () =>
            requireFree(what, address, port),
      ),
    ...volumes.map((volume) => () => checkVolume(input, volume, found.notes)),
    () => checkKeys(input, found.notes),
    ...(hosts.length === 0 ? [] : newNotifyFiles(before, after)).map(
      (target) => async () => void (await readWebhook(target, hosts[0]!)),
    ),
    ...changedProxies(before, after)
      .filter((proxy) => proxy.hosts.some((host) => hosts.includes(host)))
      .map(({ certificate, pgbouncer, isKnown }) => async () => {
        if (pgbouncer !== undefined) {
          await requirePgBouncer(pgbouncer.settings);
          if (input.isInherited !== true && isKnown !== true) await refuseUnfitVersion(pgbouncer);
        }
        if (certificate !== undefined) await readOwnCertificate(certificate);
      }),
    () => checkMemory(input),
    async () => void (await (startsHere ? tryPostgresAccount() : postgresOsUser())),
    async () => requireUserName(),
  ]);
  if (found.problems.length > 0) return found;
  // This check comes last, because it may copy the embedded PostgreSQL into PGORBIT_HOME.
  found.problems = await collect([
    async () => {
      const engine = await engineOfCluster(after.engine, {
        home,
        cluster: input.origin ?? after.cluster,
        host: hosts[0],
      });
      found.major = engine.major;
      const isChosenNow = before === null && input.origin === undefined;
      const reason = isChosenNow ? reasonFor(engine, after.engine) : null;
      found.notes.unshift(
        `engine: PostgreSQL ${engine.version} in ${engine.bin}${reason === null ? '' : ` (${reason})`}`,
      );
      await refuseBadSettings(engine, after);
      await refuseUndeclarable(engine, hosts, before, after);
      await refuseLockouts(engine, hosts, before, after);
      // A rescue goes on, and its group is degraded.
      if (input.isInherited !== true && input.origin === undefined)
        found.roots = await newRoots(hosts, before, after);
    },
  ]);
  return found;
}

/**
 * Refuses a certificate that can't be verified. A host that has it already keeps it, and its group
 * is degraded.
 */
async function newRoots(
  hosts: readonly string[],
  before: ClusterSpec | null,
  after: ClusterSpec,
): Promise<NonNullable<HostCheck['roots']>> {
  const roots = [];
  const ofServers = (spec: ClusterSpec | null, name: string): OwnCertificate | undefined =>
    spec?.groups[name] && ownCertificates(spec, spec.groups[name]).find((one) => one.isOfServers);
  for (const { name, settings } of Object.values(after.groups)) {
    const [old, now] = [ofServers(before, name), ofServers(after, name)];
    for (const host of now?.hosts ?? [])
      if (hosts.includes(host) && !(old?.file === now!.file && old.hosts.includes(host)))
        roots.push({
          group: name,
          root: await readRoot(now!.file, after.hosts[host]!.address, settings['ssl_ca_file']),
        });
  }
  return roots;
}

async function collect(checks: (() => Promise<void>)[]): Promise<ErrorReport[]> {
  const problems: ErrorReport[] = [];
  for (const check of checks) {
    try {
      await check();
    } catch (error) {
      const report = toReport(error);
      if (report.code === 'internal') throw error;
      if (!problems.some((known) => known.message === report.message)) problems.push(report);
    }
  }
  return problems;
}

/** Throws one error that lists all problems, if there are any. */
export function refuseAll(problems: readonly ErrorReport[]): void {
  const [first] = problems;
  if (first === undefined) return;
  if (problems.length === 1) throw PgorbitError.fromReport(first);
  const list = problems.map(
    (problem) =>
      `  - ${problem.message}${problem.hint === undefined ? '' : `\n    ${problem.hint}`}`,
  );
  throw new PgorbitError(
    first.code,
    `${problems.length} things stand in the way; nothing was changed:\n${list.join('\n')}`,
  );
}

async function checkHost({ home, after, running }: CheckInput, name: string): Promise<void> {
  const host = after.hosts[name];
  if (host === undefined || running.includes(name)) return;
  const exactly = host.port !== null;
  const port = await findPort({
    address: host.address,
    from: host.port ?? FIRST_AGENT_PORT,
    except: [],
    exactly,
  }).catch((error: unknown) => {
    throw hasCode(error, 'host-unreachable') ? notHere(name, host.address) : error;
  });
  // A unit may have started the agent since `running` was read. It claims its folder before its port.
  if (port === null && (await runningAgent(agentDir(home, after.cluster, name))) === null)
    throw inUse(`the agent of host ${name}`, host.address, host.port ?? FIRST_AGENT_PORT);
}

const notHere = (name: string, address: string): PgorbitError =>
  new PgorbitError(
    'host-unreachable',
    `host ${name} has the address ${address}, which is not this machine's, and no agent answers there`,
    {
      hint: 'correct the address, or run the agent where that address is: `pgorbit host token` makes a token for it',
    },
  );

const inUse = (what: string, address: string, port: number): PgorbitError =>
  new PgorbitError(
    'port-in-use',
    `port ${port} of ${address}, meant for ${what}, is in use by another program`,
    {
      hint: `\`ss -ltnp sport = :${port}\` names it; stop it, name another port, or name none and let pgorbit choose`,
    },
  );

async function requireFree(what: string, address: string, port: number): Promise<void> {
  if (!(await isPortFree(address, port))) throw inUse(what, address, port);
}

/** A configuration, user or key that does not lead to the images would show only in the next failover. */
async function checkChangedPools({ before, after, hosts, clusterId }: CheckInput): Promise<void> {
  for (const group of Object.values(after.groups)) {
    const [was, now] = [before, after].map((spec) => spec?.volumes[group.volume ?? '']?.ceph);
    const isHere = Object.values(group.members).some(
      ({ host, role }) => role !== 'standby' && role !== 'logger' && hosts.includes(host),
    );
    if (was && now && isHere && before?.groups[group.name] && !isDeepStrictEqual(was, now))
      await requireOwnImage(now, imageName(after.cluster, group.name), clusterId ?? '');
  }
}

async function checkMember(
  input: CheckInput,
  member: { group: string; member: string; host: string; address: string; port: number | null },
): Promise<void> {
  const { home, before, after, clusterId } = input;
  if (member.port !== null)
    await requireFree(`member ${member.member}`, member.address, member.port);
  const group = after.groups[member.group];
  const wanted = group?.members[member.member];
  if (group === undefined || wanted === undefined) return;
  // A new cluster has no id yet, so any existing marker file belongs to another cluster.
  const place = placeIn(home, clusterId ?? '', after, group, wanted);
  const volume = volumeSpecOf(after, group, wanted);
  // The free space of volumes is checked by checkVolume().
  const isAdded = before !== null && before.groups[group.name] === undefined;
  const data = input.takesOver ? 'taken-over' : isAdded ? 'new-group' : 'own';
  if (volume !== undefined) return VOLUME_KINDS[volume.kind].checkMember(volume, place, data);
  const { dir } = place;
  await readOwnMarker(dir, place);
  const there = await nearestFolder(dir);
  const { level } = judgeSpace(await readSpace(there));
  if (level !== 'refuse' && level !== 'critical') return;
  throw new PgorbitError(
    'volume-full',
    `member ${wanted.name} cannot be made in ${dir}: the file system there is nearly full`,
    { hint: `free space there (\`df -h ${there}\`), or give the member another \`path\`` },
  );
}

async function checkVolume(
  { before, after, mountedLater, clusterId }: CheckInput,
  volume: VolumeSpec,
  notes: string[],
): Promise<void> {
  const added = newMembers(before, after).filter(({ group, member }) => {
    const spec = after.groups[group]!;
    return volumeOf(spec, spec.members[member]!) === volume.name;
  });
  const owner = { cluster: after.cluster, clusterId: clusterId ?? '' };
  const members = added.map((one) => ({ ...one, ...owner }));
  await VOLUME_KINDS[volume.kind].checkStore?.(volume.path, members);
  if (mountedLater.includes(volume.path)) {
    const image = await imageRecordAt(volume.path);
    // An image volume that an earlier `up` has mounted can be checked already.
    if (image === null || !(await isMounted(image))) return;
  }
  const there = await nearestFolder(volume.path);
  if (volume.size !== null && there !== volume.path) {
    const { obstacle } = await imageFsHere(volume.driver);
    if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
    if ((await imageRecordAt(volume.path)) === null) await requireRoom(there, volume.size);
    return;
  }
  const opened = await openVolume(there, volume.driver, await postgresAccount());
  notes.push(`volume ${volume.name}: driver ${opened.driver}, because ${opened.why}`);
  if (added.length === 0) return;
  const { level, sentence } = judgeSpace(await readSpace(there));
  if (level === 'refuse' || level === 'critical') {
    throw new PgorbitError(
      'volume-full',
      `no member can be made on volume ${volume.name} (${there}): ${sentence ?? 'it is full'}`,
      { hint: 'free space there, `pgorbit volume grow`, or name another path' },
    );
  }
}

/**
 * A key that the manifest names anew has to be on every host that may archive or restore. The lack
 * of an earlier one must not prevent a repair.
 */
async function checkKeys({ before, after, hosts }: CheckInput, notes: string[]): Promise<void> {
  const all = Object.values(after.groups).flatMap((group) =>
    archivesOf(group).map((archive) => ({ group, archive })),
  );
  for (const { group, archive } of all) {
    const file = archive.packing?.keyFile;
    const users = archive.hosts ?? Object.values(group.members).map(({ host }) => host);
    const host = users.find((one) => hosts.includes(one));
    if (!file || host === undefined) continue;
    await readKey(file)
      .then(requireUnexposed)
      .catch((error: unknown) => {
        const earlier = archivesOf(before?.groups[group.name]);
        if (!earlier.some(({ packing }) => packing?.keyFile === file)) throw error;
        const { code, message, hint } = toReport(error);
        notes.push(
          code === 'unsafe'
            ? `on ${host}, ${message}: ${hint}`
            : `${host} can neither archive nor restore: ${message}`,
        );
      });
  }
}

async function checkMemory({ after, neighbours }: CheckInput): Promise<void> {
  const groups = Object.values(after.groups).map((group) => ({
    group,
    count: Object.values(group.members).filter(
      (member) => member.role !== 'logger' && neighbours.includes(member.host),
    ).length,
  }));
  const problem = judgeMemory(groups, await memoryFacts());
  if (problem !== null) throw PgorbitError.fromReport(problem);
}
