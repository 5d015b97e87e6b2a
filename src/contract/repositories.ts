/**
 * A group's repositories and their archivers, as lists. The formats store them in another way, which
 * agents that know only one repository can read:
 *
 * - A spec and a status have the first repository in fields of the group. They have the whole list in
 *   `repositories` only if there are several or, in a spec, if the manifest's `backup` is a list.
 * - A record has the first archiver in `archive`, and the rest in `otherArchives`.
 *
 * An archiver's index names its slot and its folder. A repository keeps its archiver, and so the WAL
 * that is retained for it, wherever the manifest lists the repository. Pure.
 */
import type { ArchiveStatus, GroupStatus, RepositoryStatus } from '../model/api.ts';
import type { ArchiveRecord, GroupRecord } from '../model/record.ts';
import { restorability, type Restorability } from '../model/restorable.ts';
import type { NamedRepository } from '../model/restore.ts';
import type { GroupSpec } from '../model/spec.ts';

/** A group's spec or status. */
interface Group {
  archive: { to: string } | null;
  repositories?: { archive: { to: string } }[];
}
type Repository<G extends Group> = NonNullable<G['repositories']>[number];

/** In the order of the manifest. Commands use the first unless they are told otherwise. */
export const repositoriesOf = <G extends Group>(group: G | undefined): Repository<G>[] =>
  group?.repositories ?? (group?.archive == null ? [] : [{ ...group, archive: group.archive }]);

/** The inverse of repositoriesOf(), for a status. */
export function repositoryStatusFields(
  repositories: RepositoryStatus[],
): Pick<GroupStatus, 'archive' | 'backups' | 'restorable' | 'repositories'> {
  const { archive = null, backups } = repositories[0] ?? {};
  const verdicts = new Set(repositories.map(({ restorable }) => restorable));
  return {
    archive,
    ...(backups && { backups }),
    // One repository that can be restored is enough, and one whose state is unknown may be.
    restorable: verdicts.has(true) || (verdicts.has(null) ? null : false),
    ...(repositories.length > 1 && { repositories }),
  };
}

export const repositoryAt = <G extends Group>(
  group: G | undefined,
  to: string | undefined,
): Repository<G> | undefined => repositoriesOf(group).find(({ archive }) => archive.to === to);

export const archivesOf = <G extends Group>(group: G | undefined): Repository<G>['archive'][] =>
  repositoriesOf(group).map(({ archive }) => archive);

/** The folder or URL of each repository. */
export const placesOf = (group: Group | undefined): string[] =>
  archivesOf(group).map(({ to }) => to);

export const isArchived = (group: Group | undefined): boolean => repositoriesOf(group).length > 0;

export const hasSeveral = (group: Group | undefined): boolean => repositoriesOf(group).length > 1;

type ArchiverFields = Pick<GroupRecord, 'archive' | 'otherArchives'>;

/** By index. An archiver that is turned off has no host. */
export const archiversOf = (record: ArchiverFields | null | undefined): ArchiveRecord[] =>
  record?.archive === undefined ? [] : [record.archive, ...(record.otherArchives ?? [])];

/** The inverse of archiversOf(). */
export const archiverFields = ([archive, ...otherArchives]: ArchiveRecord[]): ArchiverFields => ({
  ...(archive && { archive }),
  ...(otherArchives.length > 0 && { otherArchives }),
});

/** -1 if the repository has no archiver yet. */
export const archiverIndex = (record: ArchiverFields | null | undefined, to: string): number =>
  archiversOf(record).findIndex((one) => one.to === to);

/** The name of an archiver among those of a host. No group has a dot in its name. */
export const archiverId = (group: string, index = 0): string =>
  index === 0 ? group : `${group}.${index}`;

export function parseArchiverId(id: string): { group: string; index: number } {
  const [group = '', index = '0'] = id.split('.');
  return { group, index: Number(index) };
}

export const namedRepositories = (group: GroupSpec | undefined): NamedRepository[] =>
  archivesOf(group).map(({ to, packing }) => ({
    to,
    ...(packing?.keyFile != null && { keyFile: packing.keyFile }),
  }));

/**
 * The options of a restore that reads the group's only repository, or chooses among several.
 * @param allowed limits the choice to these places
 */
export function choiceOf(
  group: GroupSpec | undefined,
  allowed = placesOf(group),
): { repo?: string; keyFile?: string | undefined; among?: NamedRepository[] } {
  const all = namedRepositories(group);
  if (all.length > 1) return { among: all.filter(({ to }) => allowed.includes(to)) };
  return all[0] ? { repo: all[0].to, keyFile: all[0].keyFile } : {};
}

/** The groups whose backups need the archive of this one: itself, and the gtm of a datanode. */
export const dependentGroups = (groups: readonly GroupStatus[], name: string): GroupStatus[] =>
  groups.filter((one) => one.name === name || one.sharding?.datanodes.includes(name));

/** The hosts that archive those groups, according to the status. */
export function archivingHosts(groups: readonly GroupStatus[], name: string): string[] {
  const archives = dependentGroups(groups, name).flatMap((group) => archivesOf(group));
  return [...new Set(archives.flatMap(({ host }) => host ?? []))];
}

/** The group that has the backups of this one: the gtm of a datanode, and otherwise itself. */
export const backupOwner = (groups: readonly GroupStatus[], group: GroupStatus): GroupStatus =>
  groups.find(({ sharding }) => sharding?.datanodes.includes(group.name)) ?? group;

/**
 * What a repository can restore of a group, according to the status. In the repository of its gtm, a
 * datanode is restored with the whole cluster.
 * @param to by default the first repository
 */
export function restorabilityOf(
  groups: readonly GroupStatus[],
  group: GroupStatus,
  now: number,
  to?: string,
): Restorability {
  const find = (of: GroupStatus): Repository<GroupStatus> | undefined =>
    to === undefined ? repositoriesOf(of)[0] : repositoryAt(of, to);
  const gtm = backupOwner(groups, group);
  const owner = find(gtm) === undefined ? group : gtm;
  const own = find(owner);
  const datanodes = owner.sharding?.datanodes;
  return restorability(
    own && { ...own, datanodes: datanodes ? archivesAt(groups, datanodes, own.archive.to) : null },
    now,
  );
}

/** The archives that these groups have in one repository. */
export const archivesAt = (
  groups: readonly GroupStatus[],
  names: readonly string[],
  to: string,
): ArchiveStatus[] =>
  groups.flatMap((one) => (names.includes(one.name) && repositoryAt(one, to)?.archive) || []);
