/** Runs Ceph's programs, and turns their failures into errors that say what to do. */
import { execFile } from 'node:child_process';
import type { CephPool } from '../../model/ceph.ts';
import { PgorbitError } from '../../system/errors.ts';
import { searchPath } from '../command.ts';

export type CephProgram = 'ceph' | 'ceph-conf' | 'rados' | 'rbd';

export interface CallOptions {
  /** 0 for no limit. */
  timeoutMs?: number | undefined;
  signal?: AbortSignal | undefined;
}

const TIMEOUT_MS = 20_000;
const MAX_OUTPUT = 256 * 2 ** 20;

/** The object, image or snapshot does not exist. */
export class Missing extends PgorbitError {}

/**
 * @returns the standard output
 * @throws `host-unreachable`, `permission`, `program-missing`, `volume-full`, `volume-failed`
 */
export function callCeph(
  pool: CephPool,
  program: CephProgram,
  args: readonly string[],
  { timeoutMs = TIMEOUT_MS, signal }: CallOptions = {},
): Promise<string> {
  const { conf, user, keyring } = pool;
  const own = ['--conf', conf, '--id', user, ...(keyring ? ['--keyring', keyring] : [])];
  // The configuration may name a log or a socket that all clients would share.
  own.push('--log-file=', '--admin-socket=');
  const env = { PATH: searchPath(), LC_ALL: 'C' };
  const options = {
    env,
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
    maxBuffer: MAX_OUTPUT,
  } as const;
  return new Promise((resolve, reject) => {
    execFile(program, [...own, ...args], { ...options, signal }, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else if (signal?.aborted) reject(signal.reason as Error);
      else if (error.code === 'ENOENT') reject(notInstalled(program));
      else if (error.killed) reject(unreachable(pool));
      else reject(explainCeph(pool, `${program} ${args.join(' ')}`, stderr));
    });
  });
}

const notInstalled = (program: string): PgorbitError =>
  new PgorbitError('program-missing', `a volume on Ceph needs ${program}, which is not installed`, {
    hint: 'apt-get install ceph-common',
  });

export const unreachable = (pool: CephPool): PgorbitError =>
  new PgorbitError('host-unreachable', 'Ceph does not answer', {
    hint: `look at the network, and at \`ceph --conf ${pool.conf} --id ${pool.user} status\` on this host`,
  });

/** A key begins with its type. */
const NEWER_KEY = /type=key val=Ag.*Malformed input/s;
const KEY_REFUSED =
  /handle_auth_bad_method|unable to find a keyring|error parsing file|failed to (load|decode)|RADOS permission/;

/** Pure. Ceph quotes a key that it can't parse, so nothing that it says about keys is repeated. */
export function explainCeph(pool: CephPool, command: string, stderr: string): PgorbitError {
  const client = `client.${pool.user}`;
  const capabilities = `${client} mon 'profile rbd' osd 'profile rbd pool=${pool.pool}'`;
  if (NEWER_KEY.test(stderr))
    return new PgorbitError(
      'permission',
      `the programs of Ceph on this host are too old for the key of ${client}, which has the type aes256k`,
      {
        hint: 'install the clients of Ceph 19.2.6, 20.2.4 or later; or create the key with `--key-type=aes`, if `auth_allowed_ciphers` admits that',
      },
    );
  if (KEY_REFUSED.test(stderr))
    return new PgorbitError('permission', `Ceph accepts no key of ${client} from this host`, {
      hint: `write the output of \`ceph auth get-or-create ${capabilities}\` to ${pool.keyring ?? `the keyring that ${pool.conf} names, by default /etc/ceph/ceph.${client}.keyring`}, and let only root read it`,
    });
  if (/Operation not permitted|Permission denied|EACCES|EPERM/.test(stderr))
    return new PgorbitError('permission', `Ceph does not allow ${client} to run \`${command}\``, {
      hint: `as Ceph's administrator, run \`ceph auth caps ${capabilities}\``,
    });
  if (/error opening pool/.test(stderr))
    return new PgorbitError('volume-failed', `Ceph has no pool ${pool.pool}`, {
      hint: `\`ceph osd pool create ${pool.pool} && rbd pool init ${pool.pool}\` creates it`,
    });
  if (/timed out/i.test(stderr)) return unreachable(pool);
  if (/No space left|Disk quota exceeded/.test(stderr)) return poolIsFull(pool.pool);
  const said = stderr
    .trim()
    .split('\n')
    .at(-1)
    ?.replaceAll(/A[Qg][\w+/=]{20,}/g, '(a key)');
  const isMissing = /^(?!.*(can't open |config file)).*\(2\) No such file or directory/.test(
    said ?? '',
  );
  return new (isMissing ? Missing : PgorbitError)(
    'volume-failed',
    `\`${command}\` failed: ${said}`,
  );
}

export const poolIsFull = (pool: string): PgorbitError =>
  new PgorbitError('volume-full', `the Ceph pool ${pool} is full, so writes wait`, {
    hint: 'add OSDs, raise the quota of the pool, or delete other images; `ceph health detail` says which',
  });
