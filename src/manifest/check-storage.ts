/**
 * Checks where data are stored: the volumes of groups, and the members' own volumes and folders.
 */
import { relative } from 'node:path';
import type { ClusterSpec, GroupSpec, MemberSpec, VolumeSpec } from '../model/spec.ts';
import { folderVolumesOf, volumeNamed, volumesOf } from '../contract/volumes.ts';
import { type Problem, inKey, inValue, type Problems, valueAt } from './problem.ts';
import { membersOf, type CheckInput, type GroupInput } from './check-input.ts';
import { suggest } from './words.ts';

function* checkCeph({ raw, isValid }: CheckInput, name: string): Problems {
  const at = ['volumes', name];
  for (const key of ['host', 'path', 'driver', 'compact'])
    if (valueAt(raw, [...at, key]) !== undefined)
      yield inKey([...at, key], `a volume on Ceph has no \`${key}\``, 'only `ceph` and `size`');
  if (isValid(...at) && valueAt(raw, [...at, 'size']) === undefined)
    yield inKey(
      at,
      `volume \`${name}\` is on Ceph, but has no size`,
      '`size: 500GB`; an image takes only what is written to it',
    );
}

export function* checkVolumes(input: CheckInput): Problems {
  const { spec, raw, isValid } = input;
  const earlier: VolumeSpec[] = [];
  for (const volume of volumesOf(spec)) {
    const path = ['volumes', volume.name, 'path'];
    if (volume.kind === 'ceph') yield* checkCeph(input, volume.name);
    if (volume.kind === 'ceph' || !isValid(...path)) continue;
    if (typeof valueAt(raw, path.slice(0, -1)) !== 'string' && valueAt(raw, path) === undefined)
      yield inKey(
        path.slice(0, -1),
        '`path` is missing',
        '`path: FOLDER`, or `ceph: { pool: NAME }`',
      );
    const other = earlier.find(
      (one) => one.path === volume.path && mayBeOn(spec, one, volume.host),
    );
    earlier.push(volume);
    const mayBeBtrfs = ['auto', 'btrfs'].includes(volume.driver);
    if (volume.compact && (volume.traits.hasMemberImages || !mayBeBtrfs))
      yield inKey(
        ['volumes', volume.name, 'compact'],
        'only a btrfs volume without `host` can be compacted',
        'no `compact`',
      );
    if (other !== undefined)
      yield inValue(
        path,
        `volume \`${other.name}\` uses the same folder`,
        'another folder, or a single volume, which groups may share',
      );
  }
}

export function* checkGroupVolumes({ spec, group, at, isValid }: GroupInput): Problems {
  const volumes = Object.keys(spec.volumes);
  if (!isValid(...at, 'storage') || !isValid(...at, 'volume')) return;
  if (group.storage === 'local' && group.volume !== null)
    yield inKey(
      [...at, 'volume'],
      `group \`${group.name}\` has \`storage: local\`, where each member has its own storage, so it cannot have a volume`,
      'no `volume` for the group (a member may have `path: FOLDER`, and a standby `volume: NAME`), or `storage: shared`',
    );
  else if (group.storage === 'shared' && group.volume === null) {
    const hint =
      volumes.length === 0
        ? '`volume: main` here and `volumes: { main: ./volume }` at the top level'
        : `\`volume: ${volumes[0]}\``;
    yield inKey(
      at,
      `group \`${group.name}\` has shared storage but no volume`,
      `${hint}; or \`storage: local\``,
    );
  } else if (group.volume !== null && !volumes.includes(group.volume))
    yield unknownVolume([...at, 'volume'], group.volume, volumes);
}

const unknownVolume = (path: string[], name: string, volumes: string[]): Problem =>
  inValue(
    path,
    `there is no volume \`${name}\``,
    suggest(name, volumes, `\`volumes: { ${name}: ./volume }\` at the top level`),
  );

/** Checks `volume` and `path` of members. */
export function* checkOwnStorage({ spec, group, isValid }: GroupInput): Problems {
  const volumes = Object.keys(spec.volumes);
  for (const member of Object.values(group.members)) {
    const at = ['groups', group.name, 'members', member.name];
    if (!isValid(...at, 'role') || !isValid('groups', group.name, 'storage')) continue;
    if (member.volume !== null && isValid(...at, 'volume')) {
      const refusal = volumeNamed(spec, member.volume)?.traits.refusals.standby;
      if (member.role !== 'standby')
        yield inKey(
          [...at, 'volume'],
          `\`${member.name}\` is a ${member.role}, but only a standby can have its own volume`,
          insteadOfVolume(group, member),
        );
      else if (!volumes.includes(member.volume))
        yield unknownVolume([...at, 'volume'], member.volume, volumes);
      else if (refusal !== undefined)
        yield inValue(
          [...at, 'volume'],
          `volume \`${member.volume}\` ${refusal}`,
          '`path: FOLDER`, or a volume that is a folder on its machine',
        );
    }
    if (member.path === null || !isValid(...at, 'path')) continue;
    if (member.volume !== null)
      yield inKey(
        [...at, 'path'],
        `\`${member.name}\` has both a \`volume\` and a \`path\``,
        'one of the two',
      );
    else if (group.storage === 'shared' && (member.role === 'primary' || member.role === 'replica'))
      yield inKey(
        [...at, 'path'],
        `\`${member.name}\` is a ${member.role} of group \`${group.name}\`, so its data are on the volume of the group`,
        'no `path`; or `role: standby`, which allows its own storage; or `storage: local` for the group',
      );
  }
}

function insteadOfVolume(group: GroupSpec, member: MemberSpec): string {
  if (group.storage === 'local' || member.role === 'logger')
    return '`path: FOLDER`, or neither, in which case the data are in the home of the agent';
  return 'no `volume`, or `role: standby`';
}

/**
 * Checks that the folders of two members on the same machine do not overlap, and that no member's
 * folder overlaps with a volume. Folders overlap if they are equal or one contains the other.
 */
export function* checkFolders({ spec, isValid }: CheckInput): Problems {
  const taken: { machine: string; folder: string; who: string }[] = [];
  for (const { path, member } of membersOf(spec)) {
    const host = Object.hasOwn(spec.hosts, member.host) ? spec.hosts[member.host] : undefined;
    const folder = member.path;
    const at = [...path, 'path'];
    if (folder === null || host === undefined || !isValid(...at)) continue;
    const overlaps = (other: string): boolean => holds(other, folder) || holds(folder, other);
    const volume = folderVolumesOf(spec).find(
      (one) => overlaps(one.path) && mayBeOn(spec, one, member.host),
    );
    if (volume !== undefined) {
      yield inValue(
        at,
        `${folder} overlaps with the folder of volume \`${volume.name}\``,
        'a folder of its own',
      );
      continue;
    }
    const machine = machineOf(host.address);
    const other = taken.find((one) => one.machine === machine && overlaps(one.folder));
    taken.push({ machine, folder, who: member.name });
    if (other === undefined) continue;
    const how = other.folder === folder ? 'is also' : 'overlaps with';
    yield inValue(
      at,
      `${folder} ${how} the folder of member \`${other.who}\``,
      'a folder that no other member uses',
    );
  }
}

/** False if the volume's folder is on another machine than the host, as far as addresses tell. */
function mayBeOn({ hosts }: ClusterSpec, volume: VolumeSpec, host: string | null): boolean {
  const [one, other] = [volume.host, host].map((name) => hosts[name ?? '']?.address);
  return one === undefined || other === undefined || machineOf(one) === machineOf(other);
}

const holds = (outer: string, inner: string): boolean =>
  !/^\.\.(?:\/|$)/.test(relative(outer, inner));

/**
 * A key for the machine at an address. Hosts with the same key are certainly on the same machine.
 */
export function machineOf(address: string): string {
  return /^127\.|^::1$|^localhost\.?$/i.test(address)
    ? 'this machine'
    : address.toLowerCase().replace(/\.$/, '');
}

/** Checks `wal` of groups and members. */
export function* checkWal({ spec, isValid }: CheckInput): Problems {
  const data = [...membersOf(spec)].flatMap(({ member }) => member.path ?? []);
  const volumes = folderVolumesOf(spec).map(({ path }) => path);
  for (const group of Object.values(spec.groups))
    for (const member of [undefined, ...Object.values(group.members)]) {
      const { wal } = member ?? group;
      const at = ['groups', group.name, ...(member ? ['members', member.name] : []), 'wal'];
      if (wal === undefined || !isValid(...at)) continue;
      const around = [...data, ...volumes].find((one) => holds(one, wal));
      const refusal = volumeNamed(spec, group.volume)?.traits.refusals.wal;
      if (member?.role === 'logger')
        yield inKey(at, 'a logger has nothing but WAL', '`path: FOLDER`');
      else if (refusal !== undefined && member?.role !== 'standby')
        yield inKey(at, refusal, 'no `wal`');
      else if (around !== undefined)
        yield inValue(at, `${wal} is inside ${around}, which has data`, 'a folder on another disk');
    }
}
