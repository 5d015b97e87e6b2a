/** Changes the password of the superuser `postgres`, in PostgreSQL and in the agents' state. */
import { setPassword } from '../../engine/accounts.ts';
import { inSession, PATIENT, SqlSession } from '../../engine/sql.ts';
import { PgorbitError } from '../../system/errors.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { withCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { admit } from '../../decide/operation/admit.ts';
import { runningAt } from '../../decide/operation/running.ts';

/**
 * Sets the password on the primary of every group, then stores it. If a step fails, the servers get
 * the former password back, because nobody may know the new one. On a standby site the password is
 * only stored, because its servers get it from the primary site.
 * @returns the account's name, and the name of the other site's cluster
 */
export function changePassword(
  control: Control,
  password: string,
): Promise<{ user: string; otherSite: string | null }> {
  return withCluster(control, async (cluster) => {
    const status = await cluster.status();
    admit('password', runningAt(status));
    const { groups, site } = status;
    const { superuser, agent } = await fetchLogins(control, cluster);
    const primaries = site?.role === 'standby' ? [] : groups.map(primaryOf);
    const store = (value: string): Promise<unknown> =>
      cluster.call('POST /v1/password', { password: value }, { signal: control.signal });
    const setOn = async ({ address, port }: MemberStatus, value: string): Promise<void> => {
      const sql = new SqlSession({ host: address, port, ...agent, ...PATIENT });
      await inSession(sql, () => setPassword(sql, { user: superuser.user, password: value }));
    };
    // This changes nothing, and fails if the agents can't store a password.
    await store(superuser.password);
    control.progress.step(`set the password of ${superuser.user}`);
    try {
      for (const primary of primaries) await setOn(primary, password);
      await store(password);
    } catch (error) {
      // If the new password was stored after all, the agents set it again.
      await Promise.allSettled(primaries.map((primary) => setOn(primary, superuser.password)));
      throw error;
    }
    control.progress.done();
    return { user: superuser.user, otherSite: site?.peer.cluster ?? null };
  });
}

function primaryOf({ name, primary, members }: GroupStatus): MemberStatus {
  const found = members.find((member) => member.name === primary);
  if (found !== undefined) return found;
  throw new PgorbitError('operation-failed', `group ${name} has no primary just now`, {
    hint: 'see `pgorbit status`; then run the command again',
  });
}
