/**
 * What an interrupted bundled backup has left, and how the next backup continues it. PostgreSQL can
 * only send a backup from its beginning, so all files are read again, but the pieces that have not
 * changed are neither compressed nor stored again.
 */
import { randomBytes } from 'node:crypto';
import { ifDamaged, INFO_FILE } from '../info.ts';
import { nameOf, type Store } from '../store.ts';
import { PIECES_FOLDER } from './pieces.ts';
import { UNFINISHED, type Unfinished } from '../../contract/backups.ts';
import { decodeIfSound } from '../../contract/format.ts';

const FILE = 'unfinished.json';

export interface Attempt extends Unfinished {
  label: string;
  /** The key of the unpublished folder. */
  folder: string;
}

/** The newest backup below `backups` that can be continued, or null. */
export async function findUnfinished(store: Store, backups: string): Promise<Attempt | null> {
  const newest = (await store.unpublished(backups)).at(-1);
  if (newest === undefined) return null;
  const key = `${newest.key}/${FILE}`;
  const text = await store.get(key).catch(ifDamaged(null));
  const found = text === null ? null : decodeIfSound(UNFINISHED, text, store.path(key));
  return found === null ? null : { ...found, label: newest.name, folder: newest.key };
}

/** Makes the new, unpublished `folder` one that a later backup can continue. */
export async function beginAttempt(
  store: Store,
  folder: string,
  compressed: boolean,
): Promise<Unfinished> {
  const attempt = { salt: randomBytes(32).toString('hex'), compressed };
  await store.put(`${folder}/${FILE}`, Buffer.from(`${JSON.stringify(attempt)}\n`));
  return attempt;
}

/** Deletes all but the pieces of an interrupted backup, and returns their sizes by name. */
export async function continueAttempt(store: Store, folder: string): Promise<Map<string, number>> {
  await store.delete(`${folder}/${INFO_FILE}`);
  for (const { key } of await store.list(folder)) if (nameOf(key) !== FILE) await store.delete(key);
  const pieces = await store.list(`${folder}/${PIECES_FOLDER}`);
  return new Map(pieces.map(({ key, size }) => [nameOf(key), size]));
}

export const endAttempt = (store: Store, published: string): Promise<void> =>
  store.delete(`${published}/${FILE}`);
