/**
 * A store that encrypts each value before it gives it to another store. Keys and sizes stay
 * visible, and so do locks.
 */
import { PgorbitError } from '../../system/errors.ts';
import { missing, type Store } from '../store.ts';
import { Age } from './age.ts';
import type { Key } from './key.ts';

/** A value keeps this name when its folder is published (`Store.begin`). */
const nameFor = (key: string): string => key.replace(/(^|\/)\.([^/]+)\.new\//, '$1$2/');

export const notAuthentic = (path: string): PgorbitError =>
  new PgorbitError(
    'backup-damaged',
    `${path} does not decrypt: it was changed, cut off, or replaced by another file`,
    {
      hint: 'use another backup or another copy of the repository, and find out who can write to it',
    },
  );

export function encrypted(inner: Store, key: Key): Store {
  const age = new Age(key.secret);
  const get = async (name: string): Promise<Buffer | null> => {
    const sealed = await inner.get(name);
    if (sealed === null) return null;
    const plain = age.decrypt(nameFor(name), sealed);
    if (plain === null) throw notAuthentic(inner.path(name));
    return plain;
  };
  const own: Partial<Store> = {
    encryption: { key, inner },
    get,
    put: (name, value) => inner.put(name, age.encrypt(nameFor(name), value)),
    create: (name, value) => inner.create(name, age.encrypt(nameFor(name), value)),
    async *read(name) {
      const value = await get(name);
      if (value === null) throw missing(inner.path(name));
      yield value;
    },
    target() {
      throw new PgorbitError('internal', 'a backup in an encrypted repository has to be bundled');
    },
  };
  // All other operations concern only keys and folders.
  return new Proxy(inner, {
    get(_, name: keyof Store): unknown {
      const found: unknown = own[name] ?? inner[name];
      return typeof found === 'function' ? found.bind(inner) : found;
    },
  });
}
