/** A backup repository, and the cluster whose backups are used in it. */
import { resolve } from 'node:path';
import { homeS3Config, openNamed } from '../backup/open-store.ts';
import { isS3 } from '../backup/s3/settings.ts';
import type { Store } from '../backup/store.ts';
import { PgorbitError, hasCode } from '../system/errors.ts';
import type { ArchiveSettings, ClusterSpec } from '../model/spec.ts';
import { readApplied } from '../common/client/admin.ts';
import { clusterName, withNamedCluster } from '../common/client/cluster.ts';
import type { Control } from '../common/control.ts';
import { groupAmong } from '../decide/cluster/names.ts';
import { archivesOf, isArchived, placesOf, choiceOf } from '../contract/repositories.ts';
import type { NamedRepository } from '../model/restore.ts';

export interface Place {
  /** A folder, or `s3://BUCKET/PREFIX`. */
  where: string;
  /** The cluster whose backups are used; undefined: any cluster. */
  cluster: string | undefined;
  /** The key that the manifest names for this repository. */
  keyFile?: string;
  /** Present if none was named, and the manifest has several. `where` is the first. */
  among?: NamedRepository[];
}

/**
 * Returns the repository named by `--repo`, else by PGORBIT_BACKUPS, else the one that the group is
 * archived to according to the manifest. Throws `usage`, `no-such-group`, and the errors of `spec`.
 */
export async function placeOf(
  control: Control,
  request: {
    named: string | undefined;
    group: string | undefined;
    spec: () => Promise<ClusterSpec>;
    /** The manifest as far as it is known without an agent. It may have the key of a named repository. */
    known?: () => Promise<ClusterSpec | null>;
    /** Whether the caller chooses among several repositories, and says which. */
    chooses?: boolean;
  },
): Promise<Place> {
  const said = request.named ?? control.env['PGORBIT_BACKUPS'];
  if (said) {
    if (request.named === undefined)
      control.progress.note(`the repository is ${said} (PGORBIT_BACKUPS)`);
    const known = (await request.known?.()) ?? null;
    return { where: said, cluster: control.wantedCluster, ...keyIn(control, known, said) };
  }
  const spec = await request.spec();
  const { where, groups } = archivedTo(spec, request.group);
  const { among } = choiceOf(spec.groups[groups[0]!]);
  const others = among?.slice(1).map(({ to }) => to);
  if (others === undefined || request.chooses !== true)
    control.progress.note(
      `the repository is ${where}, where cluster ${spec.cluster} archives ${groups.join(', ')}${others ? `; --repo selects ${others.join(' or ')}` : ''}`,
    );
  return { where, cluster: spec.cluster, ...keyIn(control, spec, where), ...(among && { among }) };
}

function keyIn(control: Control, spec: ClusterSpec | null, where: string): Pick<Place, 'keyFile'> {
  const keyFile = spec === null ? null : archiveAt(spec, where, control.cwd)?.packing?.keyFile;
  return keyFile ? { keyFile } : {};
}

/** What the manifest says about the repository `where`, preferably for `group`. Pure. */
export function archiveAt(
  spec: ClusterSpec,
  where: string,
  cwd: string,
  group?: string,
): ArchiveSettings | undefined {
  return [spec.groups[group ?? ''], ...Object.values(spec.groups)]
    .flatMap(archivesOf)
    .find(({ to }) => isSamePlace(to, where, cwd));
}

export function isSamePlace(a: string, b: string, cwd: string): boolean {
  const plain = (name: string): string =>
    isS3(name) ? name.replace(/\/+$/, '') : resolve(cwd, name);
  return plain(a) === plain(b);
}

/**
 * Like placeOf(), but the cluster need not be running: the manifest that was applied last is used
 * if the agents don't answer.
 */
export function placeOfBackups(
  control: Control,
  named: string | undefined,
  group: string | undefined,
  chooses = false,
): Promise<Place> {
  const known = async (): Promise<ClusterSpec | null> =>
    (await readApplied(control.home, await clusterName(control)))?.spec ?? null;
  return placeOf(control, {
    named,
    group,
    chooses,
    spec: () => knownSpec(control),
    // A repository that is named needs no cluster.
    known: () => known().catch(() => null),
  });
}

export async function knownSpec(control: Control): Promise<ClusterSpec> {
  let name: string;
  try {
    name = await clusterName(control);
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    throw new PgorbitError('usage', `no repository was named, and ${error.message}`, {
      hint: NAMING,
      cause: error,
    });
  }
  const applied = (await readApplied(control.home, name))?.spec ?? null;
  return withNamedCluster(control, name, async (cluster) => (await cluster.document()).spec).catch(
    (error: unknown) => {
      if (applied === null || !hasCode(error, 'agent-unreachable')) throw error;
      return applied;
    },
  );
}

/**
 * Returns the first repository that the manifest archives the groups to. Pure. Throws `usage`,
 * `no-such-group`.
 */
export function archivedTo(
  spec: ClusterSpec,
  wanted: string | undefined,
): { where: string; groups: string[] } {
  const all = Object.values(spec.groups);
  const meant = wanted === undefined ? all : [groupAmong(all, wanted)];
  const found = meant.filter(isArchived);
  const [where] = placesOf(found[0]);
  const lists = new Set(found.map((one) => placesOf(one).join(', ')));
  if (where === undefined)
    throw new PgorbitError(
      'usage',
      `no repository was named, and the manifest of cluster ${spec.cluster} names none for ${meant.map(({ name }) => name).join(', ')}`,
      { hint: `${NAMING}; so does the key \`archive\` of a group, in the manifest` },
    );
  if (lists.size > 1)
    throw new PgorbitError(
      'usage',
      `no repository was named, and the groups of cluster ${spec.cluster} are archived to ${[...lists].join(' and to ')}`,
      {
        hint: `name the group, one of ${found.map(({ name }) => name).join(', ')}, or --repo REPOSITORY`,
      },
    );
  return { where, groups: found.map(({ name }) => name) };
}

/** The hint for commands that were given no repository. */
const NAMING =
  '--repo FOLDER, --repo s3://BUCKET/PREFIX, or PGORBIT_BACKUPS names where the backups are';

export interface RepositoryOptions {
  s3Endpoint?: string;
  s3Region?: string;
  s3Config?: string;
  /** Default: the manifest's `key_file` if it is for this repository, else PGORBIT_BACKUP_KEY_FILE. */
  keyFile?: string | undefined;
}

/**
 * Opens the repository named by `--repo`, else by PGORBIT_BACKUPS. Throws `usage`, `not-ours`,
 * `no-such-backup`, and the errors of the S3 store.
 */
export async function repositoryOf(
  control: Control,
  named: string | undefined,
  options: RepositoryOptions,
  make = false,
): Promise<Store> {
  const { env, cwd } = control;
  const wanted = named ?? env['PGORBIT_BACKUPS'];
  if (!wanted) throw new PgorbitError('usage', 'no repository was named', { hint: NAMING });
  const s3 = {
    endpoint: options.s3Endpoint,
    region: options.s3Region,
    config: options.s3Config ?? (env['PGORBIT_S3_CONFIG'] || (await homeS3Config(control.home))),
  };
  if (
    !isS3(wanted) &&
    (options.s3Endpoint !== undefined ||
      options.s3Region !== undefined ||
      options.s3Config !== undefined)
  )
    throw new PgorbitError(
      'usage',
      `${wanted} is a folder, and the --s3 options are for s3://BUCKET/PREFIX`,
      { hint: 'omit them' },
    );
  const keyFile = options.keyFile ?? env['PGORBIT_BACKUP_KEY_FILE'];
  return openNamed(wanted, { make, keyFile, cwd, s3, env, signal: control.signal });
}
