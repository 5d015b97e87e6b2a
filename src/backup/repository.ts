/**
 * A backup repository: a folder, or a prefix in an S3 bucket, with the backups of any number of
 * database systems.
 *
 *   <repository>/pgorbit-backups.json          marks the folder as a repository
 *     <cluster>-<group>-<system identifier>/
 *       lock, archive.lock                     locks for changing backups, and for archiving
 *       backups/<label>/backup.json            describes the backup (info.ts); written last
 *       backups/<label>/data/                  the copied data directory; pg_ctl can start it
 *       wal/                                   archived segments (.partial: incomplete), .history
 *       sums/<segment>                         CRC-32C of each archived segment
 *       complete.json                          the time up to which all commits are archived
 *
 * The store does not list a backup's folder until the backup is complete (`Store.publish`).
 */
import { PgorbitError } from '../system/errors.ts';
import { FolderStore } from './folder-store.ts';
import { INFO_FILE, decodeInfo, isLabel, damaged } from './info.ts';
import { nameOf, type Held, type Store } from './store.ts';
import { REPOSITORY_MARK, type BackupInfo } from '../contract/backups.ts';
import { decodeText } from '../contract/format.ts';

const MARK = 'pgorbit-backups.json';

/**
 * Opens the repository in a store, or in the folder with this name. With `make`, a repository is
 * created if the location is empty or missing. Throws PgorbitError `not-ours` if the location holds
 * something else, and `no-such-backup` if there is no repository.
 */
export async function openRepository(
  where: Store | string,
  options: { make?: boolean } = {},
): Promise<Store> {
  const store = typeof where === 'string' ? new FolderStore(where) : where;
  const mark = await store.get(MARK);
  if (mark !== null) {
    decodeText(REPOSITORY_MARK, mark, store.path(MARK));
    return store;
  }
  const names = [...(await store.list('.')).map(({ key }) => key), ...(await store.folders('.'))];
  if (names.some((name) => name !== 'lost+found'))
    throw new PgorbitError(
      'not-ours',
      `${store.where} is not a backup repository, and it is not empty (${names.slice(0, 3).join(', ')})`,
      { hint: 'name an empty folder, or one that does not exist' },
    );
  if (options.make !== true) throw noBackupsIn(store.where);
  await store.put(
    MARK,
    Buffer.from(
      `${JSON.stringify({ format: REPOSITORY_MARK.version, what: 'backups made by pgorbit' })}\n`,
    ),
  );
  return store;
}

export const noBackupsIn = (where: string): PgorbitError =>
  new PgorbitError('no-such-backup', `${where} holds no backups`, {
    hint: '`pgorbit backup --to REPOSITORY` takes the first',
  });

/** The part of a repository that belongs to one database system. */
export class SystemFolder {
  readonly store: Store;
  /** `<cluster>-<group>-<system identifier>` */
  readonly name: string;

  constructor(store: Store, name: string) {
    this.store = store;
    this.name = name;
  }

  static of(store: Store, cluster: string, group: string, systemIdentifier: string): SystemFolder {
    return new SystemFolder(store, `${cluster}-${group}-${systemIdentifier}`);
  }

  /** All database systems in a repository, sorted by name. */
  static async all(store: Store): Promise<SystemFolder[]> {
    return (await store.folders('.'))
      .filter((name) => /-\d{1,20}$/.test(name))
      .map((name) => new SystemFolder(store, name));
  }

  key(...parts: string[]): string {
    return [this.name, ...parts].join('/');
  }

  path(...parts: string[]): string {
    return this.store.path(this.key(...parts));
  }

  dataKey(label: string): string {
    return this.key('backups', label, 'data');
  }

  /** The data directory of a backup, for messages. If the store is a folder, this is its path. */
  dataDir(label: string): string {
    return this.store.path(this.dataKey(label));
  }

  /** Labels of the complete backups, from old to new. */
  async labels(): Promise<string[]> {
    return (await this.store.folders(this.key('backups'))).filter(isLabel);
  }

  /** Names of the files in the WAL archive. */
  async archived(): Promise<string[]> {
    return (await this.store.list(this.key('wal'))).map(({ key }) => nameOf(key));
  }

  /** Throws PgorbitError `no-such-backup`, or `backup-damaged` with the name of the file. */
  async info(label: string): Promise<BackupInfo> {
    const key = this.key('backups', label, INFO_FILE);
    const text = await this.store.get(key);
    if (text !== null) return decodeInfo(text, this.store.path(key));
    if (!(await this.labels()).includes(label))
      throw new PgorbitError('no-such-backup', `there is no backup ${label} in ${this.path()}`, {
        hint: '`pgorbit backup ls` lists the backups',
      });
    throw damaged(`${this.store.path(key)} is missing`);
  }

  /**
   * Takes the lock that allows only one process at a time to take or remove backups. Then removes
   * the incomplete backups that a killed process has left behind.
   */
  async lock(what: string): Promise<Held> {
    const held = await this.store.lock(this.key('lock'), what);
    try {
      await this.store.clear(this.key('backups'));
    } catch (error) {
      await held.release();
      throw error;
    }
    return held;
  }

  /** Removes a backup. It disappears from `labels` before its first file is deleted. */
  remove(label: string): Promise<void> {
    return this.store.remove(this.key('backups', label));
  }
}

/** Selects backups by cluster and group. Undefined selects all. */
export interface Whose {
  /** The cluster's name, or the full name of a SystemFolder if two clusters have the same name. */
  cluster: string | undefined;
  group: string | undefined;
}

/**
 * The selected database systems. The name of a SystemFolder can be ambiguous, because names of
 * clusters and groups may contain `-`. So the newest backup in the folder decides which cluster and
 * group it belongs to.
 */
export async function systemsOf(
  all: readonly SystemFolder[],
  { cluster, group }: Whose,
): Promise<SystemFolder[]> {
  const exact = all.filter(({ name }) => name === cluster);
  if (exact.length > 0) return exact;
  const found: SystemFolder[] = [];
  for (const system of all) {
    if (cluster !== undefined && !system.name.startsWith(`${cluster}-`)) continue;
    if (group !== undefined && !system.name.replace(/-\d+$/, '').endsWith(`-${group}`)) continue;
    const newest =
      cluster === undefined && group === undefined ? undefined : (await system.labels()).at(-1);
    const info = newest === undefined ? null : await system.info(newest).catch(() => null);
    if (
      info === null ||
      ((cluster ?? info.cluster) === info.cluster && (group ?? info.group) === info.group)
    )
      found.push(system);
  }
  return found;
}

/**
 * Returns the one database system that matches `whose`. Throws PgorbitError `no-such-backup` if
 * there is none, and `usage` if there are several.
 */
export async function chooseSystem(store: Store, whose: Whose): Promise<SystemFolder> {
  const all = await SystemFolder.all(store);
  const found = await systemsOf(all, whose);
  const [only, ...more] = found;
  const of = `${whose.group === undefined ? '' : ` of group ${whose.group}`}${whose.cluster === undefined ? '' : ` of cluster ${whose.cluster}`}`;
  if (only === undefined)
    throw new PgorbitError('no-such-backup', `${store.where} holds no backup${of}`, {
      hint:
        all.length === 0
          ? '`pgorbit backup --to REPOSITORY` takes the first'
          : `it has those of ${all.map((system) => system.name).join(', ')}`,
    });
  if (more.length > 0)
    throw new PgorbitError(
      'usage',
      `${store.where} holds backups${of} of ${found.length} database systems, and none was named`,
      {
        hint: `choose one with --cluster and --group; --cluster also accepts the full name: ${found.map((system) => system.name).join(', ')}`,
      },
    );
  return only;
}
