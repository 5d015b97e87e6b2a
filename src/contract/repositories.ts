/**
 * A group's repositories, and their archivers. An archiver has an index, which names its slot and
 * its folder. A repository keeps its archiver, and so the WAL that is kept for it, wherever the
 * manifest lists it. Pure.
 */
import type { ArchiveRecord, GroupRecord } from '../model/record.ts';
import type { NamedRepository } from '../model/restore.ts';
import type { GroupSpec, RepositorySpec } from '../model/spec.ts';

/** The repositories of a group's spec or status, in the order of the manifest. */
export const repositoriesOf = <G extends { archive: unknown; repositories?: unknown[] }>(
  group: G | undefined,
): NonNullable<G['repositories']>[number][] =>
  group?.repositories ?? (group?.archive == null ? [] : [group]);

export const hasSeveral = ({ repositories }: { repositories?: unknown[] }): boolean =>
  (repositories?.length ?? 0) > 1;

/** The group as if it had only this repository. */
export function withOnly<G extends { repositories?: object[] }>(
  group: G,
  repository: NonNullable<G['repositories']>[number],
): G {
  const { repositories: _, ...rest } = group;
  return { ...rest, ...repository } as G;
}

type Archived = Pick<GroupRecord, 'archive' | 'otherArchives'>;

/** By index. Those that are turned off have no host. */
export const archiversOf = (record: Archived | null | undefined): ArchiveRecord[] =>
  record?.archive === undefined ? [] : [record.archive, ...(record.otherArchives ?? [])];

/** -1 if the repository has no archiver yet. */
export const archiverIndex = (record: Archived | null | undefined, to: string): number =>
  archiversOf(record).findIndex((one) => one.to === to);

/** The name of an archiver among those of a host. No group has a dot in its name. */
export const archiverId = (group: string, index = 0): string =>
  index === 0 ? group : `${group}.${index}`;

export function parseArchiverId(id: string): { group: string; index: number } {
  const [group = '', index = '0'] = id.split('.');
  return { group, index: Number(index) };
}

export const asNamed = ({ archive: { to, packing } }: RepositorySpec): NamedRepository => ({
  to,
  ...(packing?.keyFile != null && { keyFile: packing.keyFile }),
});

/** For StoredOptions: the repositories to choose among, if the group has several. */
export const choiceOf = (group: GroupSpec): { among?: NamedRepository[] } =>
  hasSeveral(group) ? { among: repositoriesOf(group).map(asNamed) } : {};

interface Archiving {
  archive: { host: string | null } | null;
}

/** The hosts that archive a group, according to the status. */
export function archivingHosts(
  groups: readonly (Archiving & { name: string; repositories?: Archiving[] })[],
  name: string,
): string[] {
  const group = groups.find((one) => one.name === name);
  return [...new Set((group?.repositories ?? [group]).flatMap((one) => one?.archive?.host ?? []))];
}
