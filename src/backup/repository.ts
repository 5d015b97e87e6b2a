/**
 * A backup repository: a folder, or a prefix in an S3 bucket, with the backups of any number of
 * database systems.
 *
 *   <repository>/pgorbit-backups.json          marks the folder as a repository
 *     <cluster>-<group>-<system identifier>/
 *       lock, archive.lock                     locks for changing backups, and for archiving
 *       backups/<label>/backup.json            describes the backup (info.ts); written last
 *       backups/<label>/data/                  the copied data directory; pg_ctl can start it
 *       backups/<label>/pieces/, index-*       in place of data/, if it is bundled (pack/pieces.ts)
 *       wal/                                   archived segments (.partial: incomplete), .history
 *       sums/<segment>                         CRC-32C of each archived segment
 *       pending/<segment>                      its upload may be overtaken (archive/pending.ts)
 *       points/                                the restore points in the archived WAL (points.ts)
 *       marks/                                 consistent moments of a sharded cluster (marks.ts)
 *       timelines/                             whose history each timeline is (origins.ts)
 *       complete.json                          the time up to which all commits are archived
 *       owner.json                             the cluster that may write here (owner.ts)
 *       succession.json                        the major upgrades of the group (succession.ts)
 *
 * The store does not list a backup's folder until the backup is complete (`Store.publish`).
 */
import { PgorbitError } from '../system/errors.ts';
import { settledNames } from './archive/pending.ts';
import { FolderStore } from './folder-store.ts';
import { INFO_FILE, decodeInfo, isLabel, damaged, ifDamaged } from './info.ts';
import { isEncrypted } from './pack/age.ts';
import { encrypted } from './pack/encrypted-store.ts';
import { fingerprintOf, requireUnexposed, type Key } from './pack/key.ts';
import { findUnfinished } from './pack/unfinished.ts';
import { decompress, isCompressed, NotZstd } from './pack/zstd.ts';
import type { Held, Store } from './store.ts';
import { REPOSITORY_MARK, type BackupInfo } from '../contract/backups.ts';
import { decodeText, type Format } from '../contract/format.ts';
import { afterRemoval } from './lock.ts';

export const MARK = 'pgorbit-backups.json';

export interface RepositoryWish {
  /** Whether to create a repository if the location is empty or missing. */
  make?: boolean;
  /** A repository is encrypted if, and only if, it was created with a key. */
  key?: Key | null;
}

/**
 * Opens the repository in a store, or in the folder with this name. Throws PgorbitError `not-ours`
 * if the location holds something else, `no-such-backup` if there is no repository, and `backup-key`.
 */
export async function openRepository(
  where: Store | string,
  { make = false, key = null }: RepositoryWish = {},
): Promise<Store> {
  const store = typeof where === 'string' ? new FolderStore(where) : where;
  const mark = (await store.get(MARK)) ?? (await createMark(store, make, key));
  requireKey(store.where, decodeText(REPOSITORY_MARK, mark, store.path(MARK)).key, key);
  if (store instanceof FolderStore) store.anchor(MARK);
  return key === null ? store : encrypted(store, key);
}

/** Returns the mark, which another process may have written a moment ago. */
async function createMark(store: Store, make: boolean, key: Key | null): Promise<Buffer> {
  const names = [...(await store.list('.')).map((one) => one.key), ...(await store.folders('.'))];
  const present = names.filter((name) => name !== 'lost+found');
  if (present.length > 0 && !present.includes(MARK)) {
    // A copy of a cluster's folder has no mark, and a bucket's lifecycle rule deletes it first.
    const mark = present.every(isSystemName) ? await markOfBackups(store, key) : null;
    if (mark === null)
      throw new PgorbitError(
        'not-ours',
        `${store.where} is not a backup repository, and it is not empty (${names.slice(0, 3).join(', ')})`,
        { hint: 'name a repository, an empty folder, or one that does not exist' },
      );
    // The repository may be read-only.
    await store.create(MARK, mark).catch(() => false);
    return mark;
  }
  if (present.length === 0) {
    if (!make) throw noBackupsIn(store.where);
    if (key !== null) requireUnexposed(key);
    if (await store.create(MARK, markFor(key))) return markFor(key);
  }
  const theirs = await store.get(MARK);
  if (theirs === null) throw noBackupsIn(store.where);
  return theirs;
}

function markFor(key: Key | null): Buffer {
  const form = key === null ? { format: 1 } : { format: 2, key: fingerprintOf(key) };
  return Buffer.from(`${JSON.stringify({ ...form, what: 'backups made by pgorbit' })}\n`);
}

/**
 * The mark that the newest backup of some database system proves, or null if there is no backup.
 * Throws PgorbitError `backup-key`.
 */
async function markOfBackups(store: Store, key: Key | null): Promise<Buffer | null> {
  for (const system of await SystemFolder.all(store)) {
    const label = (await system.labels()).at(-1);
    const file = system.key('backups', label ?? '', INFO_FILE);
    const stored = label === undefined ? null : await store.get(file);
    if (stored === null) continue;
    if (!isEncrypted(stored)) return markFor(null);
    const opened = key && (await encrypted(store, key).get(file).catch(ifDamaged(null)));
    if (opened === null) requireKey(store.where, 'of another key', key);
    return markFor(key);
  }
  return null;
}

const isSystemName = (name: string): boolean => /-\d{1,20}$/.test(name);

/**
 * A key is refused for a plain repository, because whoever can write to an encrypted one could
 * otherwise replace it by plain files, or have later backups stored in the clear.
 */
function requireKey(where: string, fingerprint: string | undefined, key: Key | null): void {
  if (fingerprint === (key === null ? undefined : fingerprintOf(key))) return;
  const naming = 'with --key-file, PGORBIT_BACKUP_KEY_FILE or `key_file` in the manifest';
  const [message, hint] =
    key === null
      ? [`${where} is encrypted, and no key was named`, `name its key file ${naming}`]
      : fingerprint === undefined
        ? [
            `${where} is not encrypted, but the key ${key.file} was named for it`,
            'a repository is encrypted from its beginning or not at all: name a new one, or no key',
          ]
        : [
            `${key.file} is not the key of ${where}`,
            `name the key with which the repository was created, ${naming}`,
          ];
  throw new PgorbitError('backup-key', message, { hint });
}

export const noBackupsIn = (where: string): PgorbitError =>
  new PgorbitError('no-such-backup', `${where} holds no backups`, {
    hint: 'if it had some, check its name, and that its disk is mounted; otherwise `pgorbit backup --repo REPOSITORY` takes the first',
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
      .filter(isSystemName)
      .map((name) => new SystemFolder(store, name));
  }

  /**
   * The same folder for one decision: it lists the archive and the backups, and reads a description,
   * only the first time. Code that waits for a change must not use it.
   */
  snapshot(): SystemFolder {
    return new Snapshot(this.store, this.name);
  }

  /** Calls `read`. A snapshot does so only the first time for each `key`. */
  once<T>(_key: string, read: () => Promise<T>): Promise<T> {
    return read();
  }

  key(...parts: string[]): string {
    return [this.name, ...parts].join('/');
  }

  path(...parts: string[]): string {
    return this.store.path(this.key(...parts));
  }

  /** Reads and decodes a document in this folder. Null if it does not exist. */
  async document<T>(of: Format<T>, ...parts: string[]): Promise<T | null> {
    const text = await this.store.get(this.key(...parts));
    return text === null ? null : decodeText(of, text, this.path(...parts));
  }

  dataKey(label: string): string {
    return this.key('backups', label, 'data');
  }

  /** The data directory of a backup, for messages. If the store is a folder, this is its path. */
  dataDir(label: string): string {
    return this.store.path(this.dataKey(label));
  }

  /** Labels of the complete backups, from old to new. */
  labels(): Promise<readonly string[]> {
    return this.once('labels', () => this.#labelsNow());
  }

  async #labelsNow(): Promise<string[]> {
    return (await this.store.folders(this.key('backups'))).filter(isLabel);
  }

  /** The sorted names of the files in the WAL archive. */
  archived(): Promise<readonly string[]> {
    return this.once('archived', async () => {
      const names: string[] = [];
      for await (const name of settledNames(this.store, this.name)) names.push(name);
      return names.sort();
    });
  }

  /**
   * A file of the WAL archive as PostgreSQL wrote it, or null if it does not exist. Throws
   * PgorbitError `backup-damaged`.
   */
  async wal(name: string): Promise<Buffer | null> {
    const stored = await this.store.get(this.key('wal', name));
    try {
      return stored !== null && isCompressed(stored) ? decompress(stored) : stored;
    } catch (error) {
      if (!(error instanceof NotZstd)) throw error;
      throw damaged(`${this.path('wal', name)} was changed: ${error.message}`);
    }
  }

  /** Throws PgorbitError `no-such-backup`, or `backup-damaged` with the name of the file. */
  info(label: string): Promise<BackupInfo> {
    return this.once(`info ${label}`, () => this.#readInfo(label));
  }

  async #readInfo(label: string): Promise<BackupInfo> {
    const key = this.key('backups', label, INFO_FILE);
    const text = await this.store.get(key);
    if (text !== null) return decodeInfo(text, this.store.path(key));
    if (!(await this.#labelsNow()).includes(label))
      throw new PgorbitError('no-such-backup', `there is no backup ${label} in ${this.path()}`, {
        hint: '`pgorbit backup ls` lists the backups',
      });
    throw damaged(`${this.store.path(key)} is missing`);
  }

  /**
   * Takes the lock that allows only one process at a time to take or remove backups. Then removes
   * the incomplete backups that a killed process has left behind, unless one can be continued.
   */
  async lock(what: string, onlyDeletes = false): Promise<Held> {
    const held = await afterRemoval(() => this.store.lock(this.key('lock'), what, onlyDeletes));
    try {
      const backups = this.key('backups');
      await this.store.clear(backups, (await findUnfinished(this.store, backups))?.label);
    } catch (error) {
      await held.release();
      throw error;
    }
    return held;
  }

  /** Removes a backup. It disappears from `labels` before its first file is deleted. */
  remove(label: string): Promise<void> {
    return this.store.remove(this.key('backups', label), INFO_FILE);
  }
}

class Snapshot extends SystemFolder {
  readonly #known = new Map<string, Promise<unknown>>();

  override snapshot(): SystemFolder {
    return this;
  }

  override once<T>(key: string, read: () => Promise<T>): Promise<T> {
    if (!this.#known.has(key)) this.#known.set(key, read());
    return this.#known.get(key) as Promise<T>;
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
          ? '`pgorbit backup --repo REPOSITORY` takes the first'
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
