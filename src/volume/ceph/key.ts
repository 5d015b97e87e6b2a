/** Where Ceph's programs find the user's key, and whether it has changed. */
import { createHash } from 'node:crypto';
import type { CephPool } from '../../model/ceph.ts';
import { allEnded } from '../../system/all-ended.ts';
import { readText } from '../../system/durable.ts';
import { callCeph } from './programs.ts';

/** Ceph prefers `key` to `keyfile`, and that to the first of the keyrings that exists. */
export interface KeySources {
  key: string;
  keyfile: string;
  keyrings: string[];
}

export async function keySourcesOf(pool: CephPool): Promise<KeySources> {
  const setting = async (name: string): Promise<string> =>
    (await callCeph(pool, 'ceph-conf', ['--show-config-value', name])).trim();
  const [keyrings, keyfile, key] = await allEnded([
    setting('keyring'),
    setting('keyfile'),
    setting('key'),
  ]);
  return { key, keyfile, keyrings: keyrings.split(/[,;\s]+/).filter(Boolean) };
}

/** A keyring may also have capabilities, and the keys of others. Pure. */
export function keyIn(keyring: string, user: string): string | undefined {
  const own = keyring.split(/^\s*\[/m).findLast((one) => one.startsWith(`client.${user}]`));
  return /^\s*key\s*=\s*"?([\w+/=]+)/m.exec(own ?? '')?.[1];
}

/** Finding the sources takes three programs, so that is repeated only for another configuration. */
const known = new Map<string, { conf: string | null; sources: KeySources }>();

async function readKey(pool: CephPool): Promise<string | undefined> {
  const [id, conf] = [JSON.stringify(pool), await readText(pool.conf)];
  if (known.get(id)?.conf !== conf) known.set(id, { conf, sources: await keySourcesOf(pool) });
  const { key, keyfile, keyrings } = known.get(id)!.sources;
  if (key !== '') return key;
  if (keyfile !== '') return (await readText(keyfile))?.trim();
  for (const file of keyrings) {
    const keyring = await readText(file);
    if (keyring !== null) return keyIn(keyring, pool.user);
  }
  return undefined;
}

/** A hash of the user and the key with which a new client would log in; undefined if none is found. */
export async function keyDigestOf(pool: CephPool): Promise<string | undefined> {
  // Ceph's own programs explain a key that can't be read.
  const key = await readKey(pool).catch(() => undefined);
  return key && createHash('sha256').update(`${pool.user} ${key}`).digest('hex');
}
