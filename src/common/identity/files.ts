/**
 * Reads and writes the certificate files, all with mode 0600. A folder contains `ca.crt`, `tls.crt`
 * and `tls.key`. The folder of the machine where the cluster was created (<home>/<cluster>/admin)
 * also contains the authority's private key, `ca.key`.
 */
import { join } from 'node:path';
import { readDocument } from '../../contract/read-document.ts';
import { mkdir, readFile, rm } from '../../system/paths/fs.ts';
import { errnoOf, PgorbitError, hasCode } from '../../system/errors.ts';
import { writeDurably } from '../../system/durable.ts';
import { type Authority, authorityFrom, type Identity } from './ca.ts';
import { refuseInvalid } from './validity.ts';
import { PENDING_IDENTITY } from '../../contract/home.ts';

const CA_CERT = 'ca.crt';
const CA_KEY = 'ca.key';
const CERT = 'tls.crt';
const KEY = 'tls.key';
/**
 * The key and the certificate cannot be replaced in one atomic step, so the new pair is written to
 * this file first. readIdentity() prefers this file while it exists.
 */
const PENDING = 'tls.pending';

/**
 * Writes the three files, and creates the folder if needed. Existing files are replaced one by one.
 * @throws the errors of refuseInvalid()
 */
export async function writeIdentity(dir: string, identity: Identity): Promise<void> {
  refuseInvalid(identity);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  await writeDurably(join(dir, CA_CERT), identity.ca);
  const { key, cert } = identity;
  await writeDurably(join(dir, PENDING), JSON.stringify({ key, cert }));
  await writeDurably(join(dir, KEY), key);
  await writeDurably(join(dir, CERT), cert);
  await rm(join(dir, PENDING), { force: true });
}

/**
 * @throws PgorbitError `no-such-cluster` when a file does not exist, `permission` when this user
 * may not read it
 */
export async function readIdentity(dir: string): Promise<Identity> {
  const [ca, cert, key] = await Promise.all([CA_CERT, CERT, KEY].map((name) => readPem(dir, name)));
  const pending = await readDocument(PENDING_IDENTITY, join(dir, PENDING));
  return { ca: ca!, cert: cert!, key: key!, ...pending };
}

export async function writeAuthority(dir: string, authority: Authority): Promise<void> {
  await mkdir(dir, { recursive: true, mode: 0o700 });
  await writeDurably(join(dir, CA_KEY), authority.key);
  await writeDurably(join(dir, CA_CERT), authority.cert);
}

/**
 * @throws PgorbitError `no-such-cluster` when a file does not exist, `permission` when this user
 * may not read it
 */
export async function readAuthority(dir: string): Promise<Authority> {
  return authorityFrom(await readPem(dir, CA_CERT), await readPem(dir, CA_KEY));
}

async function readPem(dir: string, name: string): Promise<string> {
  try {
    return await readFile(join(dir, name), 'utf8');
  } catch (error) {
    if (errnoOf(error) === 'EACCES') {
      throw new PgorbitError('permission', `${join(dir, name)} may not be read by this user.`, {
        hint: 'Run pgorbit as the user who made the cluster.',
        cause: error,
      });
    }
    if (errnoOf(error) !== 'ENOENT') throw error;
    throw new PgorbitError('no-such-cluster', `There is no ${name} in ${dir}.`, {
      hint: 'Check PGORBIT_HOME and the name of the cluster, and run this where the cluster was made.',
      cause: error,
    });
  }
}

/** For catch(): returns null if an identity or authority is missing, and throws other errors. */
export function nullIfAbsent(error: unknown): null {
  if (hasCode(error, 'no-such-cluster')) return null;
  throw error;
}
