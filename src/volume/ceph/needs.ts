/** What a host needs for a volume on Ceph. */
import type { CephPool } from '../../model/ceph.ts';
import { messageOf, PgorbitError } from '../../system/errors.ts';
import type { OsUser } from '../../system/os-user.ts';
import { partChangedBy } from '../../system/paths/exposure.ts';
import { readFile } from '../../system/paths/fs.ts';
import { requireMeansTo } from '../network/needs.ts';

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
