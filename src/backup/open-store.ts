/** Opens a repository by its name: a folder, or `s3://BUCKET/PREFIX`. */
import { join, resolve } from 'node:path';
import { stat } from '../system/paths/fs.ts';
import { exists } from '../system/durable.ts';
import { PgorbitError } from '../system/errors.ts';
import { requireMounted } from './mounted.ts';
import { readKey } from './pack/key.ts';
import { MARK, openRepository, noBackupsIn } from './repository.ts';
import { S3Store } from './s3/s3-store.ts';
import { isS3, s3Settings, type S3Options } from './s3/settings.ts';
import { silence, TIMEOUT_MS, type Store } from './store.ts';
import { reading, watchFolder, watching } from '../system/paths/watched.ts';
import { postgresOsUser, type OsUser } from '../system/os-user.ts';
import { explainStore, FolderStore } from './folder-store.ts';
import { partChangedBy } from '../system/paths/exposure.ts';
import { nearestFolder } from '../system/nearest-folder.ts';

export interface OpenOptions {
  /** Whether to create a repository if the location is empty or missing. */
  make: boolean;
  /** The key of an encrypted repository. */
  keyFile?: string | null | undefined;
  /** Relative paths are resolved against this folder. */
  cwd: string;
  s3: S3Options;
  env: NodeJS.ProcessEnv;
  /** Aborts requests that are under way. */
  signal: AbortSignal;
}

/** Throws `usage`, `unsafe`, `not-ours`, `no-such-backup`, `backup-key`, `timed-out`, and the errors of an S3 store. */
export async function openNamed(
  where: string,
  { make, keyFile, cwd, s3, env, signal }: OpenOptions,
): Promise<Store> {
  const key = keyFile ? await readKey(resolve(cwd, keyFile)) : null;
  const timeoutMs = timeoutIn(env);
  if (isS3(where)) {
    const config = s3.config ?? env['PGORBIT_S3_CONFIG'];
    const settings = await s3Settings(
      where,
      { ...s3, config: config ? resolve(cwd, config) : undefined },
      env,
    );
    const store = new S3Store(settings, { signal, limits: { silence: timeoutMs } });
    return openRepository(store, { make, key });
  }
  if (/^[a-z][a-z0-9+]*:\/\//i.test(where))
    throw new PgorbitError('usage', `${where} is neither a folder nor an S3 store`, {
      hint: 'backups go to folders and to s3://BUCKET/PREFIX; mount another store, and name the folder',
    });
  const folder = resolve(cwd, where);
  await requireAnswer(folder, timeoutMs, signal);
  await requireMounted(folder);
  const user = await postgresOsUser();
  if (user !== null)
    await requireProtected(folder, user, make).catch((error: unknown) => {
      throw explainStore(error, folder);
    });
  return openRepository(folder, { make, key });
}

export const unanswered = (folder: string, ms: number): PgorbitError =>
  new PgorbitError('timed-out', silence(folder, ms), {
    hint: 'check its mount and its file server, and try again; a change that was under way may still take effect there',
  });

/** Gives all later calls in the folder a time limit, too. Throws `timed-out`. */
async function requireAnswer(folder: string, ms: number, signal: AbortSignal): Promise<void> {
  const watched = watchFolder(folder, { ms, error: () => unanswered(folder, ms) });
  await watched.probe(reading(join(folder, MARK)), signal);
}

export function timeoutIn(env: NodeJS.ProcessEnv): number {
  const text = env['PGORBIT_REPOSITORY_TIMEOUT'];
  if (!text) return TIMEOUT_MS;
  if (/^[1-9]\d{0,5}$/.test(text)) return Number(text) * 1000;
  throw new PgorbitError('usage', `PGORBIT_REPOSITORY_TIMEOUT is ${JSON.stringify(text)}`, {
    hint: 'set it to a number of seconds, such as 120',
  });
}

/**
 * Throws `unsafe` if `user` could delete or replace backups. A missing folder is checked again after
 * it was created, because `user` could have been faster.
 */
async function requireProtected(folder: string, user: OsUser, make: boolean): Promise<void> {
  const isThere = await exists(folder);
  const part = await watching(folder, () => partChangedBy(user, folder));
  if (part !== null)
    throw new PgorbitError(
      'unsafe',
      `root does not use ${folder} as a repository, because PostgreSQL's account ${user.name} can change ${part}`,
      { hint: `name a folder that only root can change, or run pgorbit as ${user.name}` },
    );
  // This fails for a loop of symbolic links, and for a link to a disk that is not mounted.
  await stat(await nearestFolder(folder).catch(() => folder));
  if (isThere) return;
  if (!make) throw noBackupsIn(folder);
  await new FolderStore(folder).makeFolder('.');
  await requireProtected(folder, user, false);
}

/**
 * The configuration file for S3 stores in the folder `home`, which is used unless another one is
 * named. Undefined if it does not exist.
 */
export async function homeS3Config(home: string): Promise<string | undefined> {
  const file = join(home, 's3.yaml');
  return (await exists(file)) ? file : undefined;
}
