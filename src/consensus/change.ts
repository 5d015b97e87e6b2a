/**
 * Changes a document of the state store by compare-and-set, and tries again if another writer was
 * faster.
 */
import { PgorbitError } from '../system/errors.ts';
import type { StateStore } from './store.ts';
import { decodeDocument } from '../contract/documents.ts';

const TRIES = 5;

/** The newest document, or null. Throws the errors of StateStore.read() and decode(). */
export const readDocument = async <T>(
  store: Pick<StateStore, 'read'>,
  key: string,
): Promise<T | null> => decodeDocument(key, (await store.read(key))?.value ?? null) as T | null;

/**
 * Replaces a document by the result of `edit`, which gets null if there is no document. If `edit`
 * returns the same object, nothing is written.
 * @throws what `edit` throws; PgorbitError `state-conflict` if other writers keep changing the
 * document
 */
export async function changeDocument<T>(
  store: Pick<StateStore, 'read' | 'compareAndSet'>,
  key: string,
  edit: (value: T | null) => T | null,
): Promise<T | null> {
  for (let tries = 0; tries < TRIES; tries += 1) {
    const current = await store.read(key);
    const before = decodeDocument(key, current?.value ?? null) as T | null;
    const after = edit(before);
    if (after === before) return before;
    const written = await store.compareAndSet(key, current?.revision ?? 0, after);
    if (written.ok) return after;
  }
  throw new PgorbitError('state-conflict', `the document ${key} is being changed by others`, {
    hint: 'Try again in a moment.',
  });
}
