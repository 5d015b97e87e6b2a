/** Generates the manifest of a new cluster for a detached member or a restored backup. Pure. */
import { stringify } from 'yaml';
import type { ClusterSpec, GroupSpec, MemberSpec } from '../../model/spec.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import type { Inherited } from './inheritance.ts';
import { memoryText } from '../../manifest/group-keys.ts';
import { formatSize } from '../../manifest/units.ts';
import { releasedSettings } from '../../engine/extensions.ts';
import { walRootOf } from '../../model/storage.ts';

export interface Detached {
  /** The name of the new cluster. */
  cluster: string;
  /** The spec of the cluster that the member is detached from. */
  from: ClusterSpec;
  group: GroupSpec;
  member: MemberSpec;
  /** The PostgreSQL major version of the data directory. */
  major: number;
  /** The folder with the member's data; null if the data are in PGORBIT_HOME. */
  path: string | null;
  /** What it takes over from a lost cluster. */
  inherited?: Inherited | undefined;
  /** Present if its workers are to be held: the settings with which they would run. */
  held?: Record<string, string> | undefined;
}

/**
 * Archive settings are not copied: two clusters that archive to the same place would overwrite each
 * other's WAL.
 */
const ARCHIVE = /^archive_/;

/**
 * Returns the manifest for a detached member, which keeps its host, its port and the settings of
 * its group, except the archive settings.
 */
export function detachedManifest(detached: Detached): string {
  const { cluster, from, group, member, major, path, inherited, held } = detached;
  const address = from.hosts[member.host]?.address ?? '127.0.0.1';
  const engine = {
    kind: from.engine.kind,
    version: major,
    ...(from.engine.bin === null ? {} : { bin: from.engine.bin }),
  };
  const settings = Object.fromEntries(
    Object.entries({ ...releasedSettings(group), ...held }).filter(([name]) => !ARCHIVE.test(name)),
  );
  const body = {
    cluster,
    engine,
    ...inherited?.cluster,
    hosts: { [member.host]: inherited ? { address, ...inherited.host } : address },
    groups: {
      [group.name]: {
        storage: 'local',
        ...(Object.keys(settings).length === 0 ? {} : { settings }),
        ...((group.heldWorkers ?? held) && { workers: 'held' }),
        ...(group.memory !== undefined && { memory: memoryText(group) }),
        ...(group.logs && {
          logs: {
            format: group.logs.format,
            file_size: formatSize(group.logs.fileBytes),
            keep_files: group.logs.keepFiles,
          },
        }),
        ...(group.hba === undefined ? {} : { pg_hba: group.hba }),
        ...(group.ident === undefined ? {} : { pg_ident: group.ident }),
        ...inherited?.group,
        members: {
          [member.name]: {
            host: member.host,
            role: 'primary',
            ...(member.port === null ? {} : { port: member.port }),
            ...(path === null ? {} : { path }),
            wal: walRootOf(group, member.name) ?? undefined,
            ...inherited?.member,
          },
        },
      },
    },
  };
  return `# Made by \`pgorbit promote ${member.name}\`: it was a member of the cluster ${from.cluster}, and is a cluster of its own now.\n# \`pgorbit add replica\` and \`pgorbit add standby\` give it members again.\n${stringify(body)}`;
}

/** Returns the names of the group's settings that a detached member does not keep. */
export const archiveSettings = (group: GroupSpec): string[] =>
  Object.keys(group.settings)
    .filter((name) => ARCHIVE.test(name))
    .sort();

export interface Restored {
  cluster: string;
  info: BackupInfo;
  /** If `info` is the backup of a gtm, the backups of its datanodes. */
  datanodes?: BackupInfo[];
  /** The folder of PostgreSQL's programs, unless they are to be searched for. */
  bin?: string | null;
  /** A description of the recovery target. */
  target: string;
  port: number | null;
}

/**
 * Returns the manifest for a restored backup: each group has one member on this machine, and its
 * former settings, except the archive settings.
 */
export function restoredManifest({
  cluster,
  info,
  datanodes = [],
  bin = null,
  target,
  port,
}: Restored): string {
  const groups =
    datanodes.length === 0
      ? restoredGroup(info, 'n1', port)
      : `${restoredGroup(info, 'n1', null)}    sharding:
      engine: ${info.sharded?.engine ?? 'postgres'}
      datanodes: [${datanodes.map(({ group }) => group).join(', ')}]
      coordinators:
        co1: { host: h1${port === null ? '' : `, port: ${port}`} }
${datanodes.map((one, i) => restoredGroup(one, `n${i + 2}`, null)).join('')}`;
  return `# Made by \`pgorbit restore\` of ${info.label}, a backup of group ${info.group} in cluster ${info.cluster}, as of ${target.replaceAll(/\s+/g, ' ')}.
cluster: ${cluster}
engine: { kind: postgres, version: ${info.major}${bin === null ? '' : `, bin: ${JSON.stringify(bin)}`} }
hosts:
  h1: 127.0.0.1
groups:
${groups}`;
}

function restoredGroup(info: BackupInfo, primary: string, port: number | null): string {
  const settings = Object.entries(info.settings)
    .filter(([name]) => !ARCHIVE.test(name))
    .map(([name, value]) => `      ${JSON.stringify(name)}: ${JSON.stringify(value)}\n`);
  const list = (key: string, lines: string[] = []): string =>
    lines.length === 0
      ? ''
      : `    ${key}:\n${lines.map((line) => `      - ${JSON.stringify(line)}\n`).join('')}`;
  const access = list('pg_hba', info.hba) + list('pg_ident', info.ident);
  const member = ['host: h1', 'role: primary', ...(port === null ? [] : [`port: ${port}`])];
  return `  ${info.group}:
    storage: local
${settings.length === 0 ? '' : `    settings:\n${settings.join('')}`}${access}    members:
      ${primary}: { ${member.join(', ')} }
`;
}
