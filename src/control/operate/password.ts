/** Changes the password of the superuser `postgres`, in PostgreSQL and in the agents' state. */
import { setPassword } from '../../engine/accounts.ts';
import { SqlSession } from '../../engine/sql.ts';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../observe/access.ts';
import { withCluster } from '../cluster.ts';
import type { Control } from '../control.ts';

/**
 * Sets the password on the primary of every group, then stores it. If a step fails, the same call
 * can be repeated. On a standby site the password is only stored, because its servers get it from
 * the primary site.
 * @returns the account's name, and the name of the other site's cluster
 */
export function changePassword(
  control: Control,
  password: string,
): Promise<{ user: string; otherSite: string | null }> {
  return withCluster(control, async (cluster) => {
    const { groups, site } = await cluster.status();
    const { superuser, agent } = await fetchLogins(control, cluster);
    control.progress.step(`set the password of ${superuser.user}`);
    for (const group of site?.role === 'standby' ? [] : groups) {
      const primary = group.members.find(({ name }) => name === group.primary);
      if (primary === undefined)
        throw new PgorbitError('operation-failed', `group ${group.name} has no primary just now`, {
          hint: 'see `pgorbit status`; then run the command again',
        });
      const sql = new SqlSession({ host: primary.address, port: primary.port, ...agent });
      try {
        await setPassword(sql, { user: superuser.user, password });
      } finally {
        await sql.close();
      }
    }
    await cluster.call('POST /v1/password', { password }, { signal: control.signal });
    control.progress.done();
    return { user: superuser.user, otherSite: site?.peer.cluster ?? null };
  });
}
