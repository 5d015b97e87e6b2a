/** What a host needs for a volume on Ceph. */
import { execFile } from 'node:child_process';
import type { CephPool } from '../../model/ceph.ts';
import { messageOf, PgorbitError } from '../../system/errors.ts';
import type { OsUser } from '../../system/os-user.ts';
import { partChangedBy } from '../../system/paths/exposure.ts';
import { readFile } from '../../system/paths/fs.ts';
import { requireMeansTo } from '../network/needs.ts';
import { keySourcesOf } from './key.ts';

/**
 * Root's programs read the configuration, which can name libraries to load.
 * @throws `program-missing`, `permission`, `volume-failed`, `unsafe`
 */
export async function requireMeansForCeph(
  { conf }: CephPool,
  postgres: OsUser | null,
): Promise<void> {
  await requireMeansTo('ceph');
  await readFile(conf).catch((error: unknown) => {
    throw new PgorbitError(
      'volume-failed',
      `Ceph's configuration can't be read: ${messageOf(error)}`,
      {
        hint: `write the output of \`ceph config generate-minimal-conf\` to ${conf} on each host`,
      },
    );
  });
  const part = await partChangedBy(postgres, conf);
  if (postgres !== null && part !== null)
    throw new PgorbitError('unsafe', `${postgres.name} can change ${part}, and so ${conf}`, {
      hint: 'give it to root, and let nobody else write to it',
    });
}

/**
 * With the key, a superuser of the database could change every image of the pool. This is not checked
 * when an image is attached, because it is no reason to stay down.
 * @throws `unsafe`
 */
export async function requireSecretKey(pool: CephPool, postgres: OsUser | null): Promise<void> {
  if (postgres === null) return;
  const { keyrings, keyfile, key } = await keySourcesOf(pool);
  for (const file of [...keyrings, keyfile, key && pool.conf].filter(Boolean))
    if (await isReadableBy(postgres, file))
      throw new PgorbitError(
        'unsafe',
        `${postgres.name} can read ${file}, which has a key of Ceph`,
        {
          hint: `chown root ${file} && chmod 600 ${file}`,
        },
      );
}

const isReadableBy = ({ uid, gid }: OsUser, file: string): Promise<boolean> =>
  new Promise((resolve) => {
    execFile('/bin/sh', ['-c', 'test -r "$0"', file], { uid, gid, cwd: '/' }, (error) =>
      resolve(error === null),
    );
  });
