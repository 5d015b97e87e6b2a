/** Checks whether the hosts can take the source's data. */
import { volumeNamed } from '../../../contract/volumes.ts';
import { isAbsolute } from 'node:path';
import { stat } from '../../../system/paths/fs.ts';
import { checkMachine } from '../../../common/checks/machine.ts';
import { placeIn, volumesHere } from '../../../common/storage.ts';
import { volumeSpecOf } from '../../../decide/group/on-volume.ts';
import { describeBuild } from '../../../engine/builds/describe.ts';
import { judgeBuild } from '../../../engine/builds/judge.ts';
import { questionOf, readNeeds } from '../../../engine/builds/needs.ts';
import { findEngine } from '../../../engine/find.ts';
import type { SourceServer } from '../../../model/adoption.ts';
import type { Needs } from '../../../model/build.ts';
import type { ClusterSpec, GroupSpec } from '../../../model/spec.ts';
import { exists } from '../../../system/durable.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { nearestFolder } from '../../../system/nearest-folder.ts';
import { chooseDriver } from '../../../volume/probe.ts';
import { judgeSpace, readSpace, type SpaceFacts } from '../../../volume/space.ts';
import { checkBuilds } from '../../builds/check.ts';
import type { Cluster } from '../../../common/client/cluster.ts';
import type { Control } from '../../../common/control.ts';
import { readCluster } from '../../../common/client/admin.ts';
import { ownAddresses } from '../../machine/machine.ts';
import { formatBytes } from '../../../common/units.ts';
import { sessionOn } from './connect.ts';
import type { Obstacle, Remark, SourceFacts } from './facts.ts';
import { needsUnder } from './plan.ts';

/** Returns an obstacle if the copies would leave the file system too full for new members. Pure. */
export function judgeRoom(
  folder: string,
  members: readonly string[],
  bytes: number,
  space: SpaceFacts,
): Obstacle | null {
  const { level } = judgeSpace({ ...space, free: space.free - bytes });
  if (bytes <= space.free && level !== 'refuse' && level !== 'critical') return null;
  return {
    kind: 'space',
    code: 'volume-full',
    message: `${members.join(', ')} would need ${formatBytes(bytes)} in ${folder}, which has ${formatBytes(space.free)} free of ${formatBytes(space.total)}, and a tenth of it must stay free`,
    hint: 'free space there, or give the members another `path` or volume in the manifest',
  };
}

async function checkRoom(
  home: string,
  spec: ClusterSpec,
  group: GroupSpec,
  facts: SourceFacts,
  hosts: readonly string[],
): Promise<Obstacle[]> {
  const wal = 4 * facts.walSegmentBytes;
  const disks = new Map<unknown, { at: string; space: SpaceFacts; of: string[]; bytes: number }>();
  const filled = new Set<string>();
  for (const member of Object.values(group.members)) {
    const volume = volumeSpecOf(spec, group, member);
    if (!hosts.includes(volume?.host ?? member.host)) continue;
    const folder = await nearestFolder(volume?.path ?? placeIn(home, '', spec, group, member).dir);
    const size = folder === volume?.path ? null : (volume?.size ?? null);
    const key = size === null ? (await stat(folder)).dev : volume!.name;
    const disk = disks.get(key) ?? {
      at: size === null ? folder : volume!.path,
      space: size === null ? await readSpace(folder) : { total: size, free: size, ballast: 0 },
      of: [],
      bytes: 0,
    };
    const isClone =
      volume !== undefined &&
      filled.has(volume.name) &&
      (size !== null || (await chooseDriver(folder, 'auto')).driver !== 'copy');
    if (volume !== undefined) filled.add(volume.name);
    disk.of.push(member.name);
    disk.bytes += wal + (member.role === 'logger' || isClone ? 0 : facts.bytes);
    disks.set(key, disk);
  }
  return [...disks.values()].flatMap(
    ({ at, of, bytes, space }) => judgeRoom(at, of, bytes, space) ?? [],
  );
}

/** The server does not start without these files. A relative path is within the copied data. */
async function checkFiles({ settings }: GroupSpec): Promise<Obstacle[]> {
  const found: Obstacle[] = [];
  for (const [name, path] of Object.entries(settings))
    if (/^ssl_\w+_file$/.test(name) && isAbsolute(path) && !(await exists(path).catch(() => true)))
      found.push({
        kind: 'file',
        code: 'setting-refused',
        message: `the setting ${name} names ${path}, which this machine lacks`,
        hint: 'copy the file to every host, or name another one in the manifest',
      });
  return found;
}

export const needsOf = async (server: SourceServer, group: GroupSpec): Promise<Needs> =>
  needsUnder(await readNeeds((database) => sessionOn(server, database), server.database), group);

/** Asks the hosts of a cluster that follows `server`, on all machines. Throws `build-unfit`. */
export async function requireFitBuilds(cluster: Cluster, server: SourceServer): Promise<void> {
  const { engine, groups } = (await cluster.document()).spec;
  for (const group of Object.values(groups)) {
    const hosts = Object.values(group.members).flatMap(({ role, host }) =>
      role === 'logger' ? [] : host,
    );
    await checkBuilds(cluster, {
      needs: await needsOf(server, group),
      engine,
      hosts,
      purpose: 'join',
    });
  }
}

/** Checks the hosts on this machine, before the cluster exists. */
export async function checkHosts(
  { home, env }: Control,
  spec: ClusterSpec,
  group: GroupSpec,
  facts: SourceFacts,
  needs: Needs,
): Promise<{ obstacles: Obstacle[]; warnings: Remark[] }> {
  const refusal = volumeNamed(spec, group.volume)?.traits.refusals.adopt;
  if (refusal !== undefined)
    throw new PgorbitError(
      'usage',
      `a server can't be adopted onto volume ${group.volume}, which ${refusal}`,
      {
        hint: 'create the cluster with `pgorbit up`, and copy the data with pg_dump or logical replication',
      },
    );
  const all = Object.values(spec.hosts);
  const isOwn = await ownAddresses(
    all.map(({ address }) => address),
    env,
  );
  const hosts = all.filter(({ address }) => isOwn(address)).map(({ name }) => name);
  const remote = Object.keys(spec.hosts).filter((name) => !hosts.includes(name));
  const obstacles: Obstacle[] = [];
  const warnings: Remark[] = [];
  if (remote.length > 0)
    warnings.push({
      kind: 'other-hosts',
      message: `the builds and disks of hosts on other machines are not checked yet: ${remote.join(', ')}`,
      hint: 'their builds are checked after the copy; to know it now, repeat the dry run there with the same manifest',
    });
  try {
    const build = await describeBuild(await findEngine(spec.engine, home), questionOf(needs));
    const verdict = judgeBuild(needs, build, { purpose: 'join' });
    for (const { code: kind, ...said } of verdict.obstacles)
      obstacles.push({ kind, code: 'build-unfit', ...said });
    for (const { code: kind, ...said } of verdict.warnings) warnings.push({ kind, ...said });
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    obstacles.push({ kind: 'build', ...error.toReport() });
  }
  obstacles.push(...(await checkFiles(group)));
  // An earlier attempt has taken its ports and a part of its space already.
  if ((await readCluster(home, spec.cluster)) !== null) return { obstacles, warnings };
  obstacles.push(...(await checkRoom(home, spec, group, facts, hosts)));
  const { problems } = await checkMachine({
    home,
    clusterId: null,
    before: null,
    after: spec,
    hosts,
    neighbours: hosts,
    running: [],
    volumes: volumesHere(spec, remote),
    mountedLater: [],
  });
  for (const problem of problems)
    if (
      !/^(engine-missing|volume-full)$/.test(problem.code) ||
      !obstacles.some(({ code }) => code === problem.code)
    )
      obstacles.push({ kind: 'host', ...problem });
  return { obstacles, warnings };
}
