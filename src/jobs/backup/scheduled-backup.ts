/** Takes a backup that is due, from the best source that can provide it. */
import type { ScheduleOrders } from './messages.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { CLOCK_TOLERANCE_MS, type DueBackup } from '../../decide/cluster/backups.ts';
import { PATIENT, SqlSession } from '../../engine/sql.ts';
import type { GroupStatus } from '../../model/api.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { formatMs } from '../../common/units.ts';
import { backUp } from './back-up.ts';
import { stateOf } from './state.ts';
import { chooseSource, isDamaged, serverNow, type TakeRequest } from './take.ts';

/** After this many failures in a row the primary is copied, because the replica may be the cause. */
const FAILURES_OF_REPLICAS = 2;

/** Returns one backup for each group. An incremental one becomes a full one if that is needed. */
export async function takeScheduled(
  control: Control,
  orders: () => ScheduleOrders,
  request: { due: DueBackup; needsPrimary: boolean } & Pick<TakeRequest, 'noteCheck'>,
): Promise<BackupInfo[]> {
  const { due, needsPrimary, noteCheck } = request;
  const { document, group, status, failures, repository } = orders();
  const { sharding, checkpoint } = document.spec.groups[group]!;
  const { to, rate, source: preferred } = repository.backup;
  const groups = status.groups.filter(
    ({ name }) => name === group || sharding?.datanodes.includes(name),
  );
  const isFromReplica =
    preferred === 'replica' &&
    !needsPrimary &&
    failures < FAILURES_OF_REPLICAS &&
    groups.every(hasSoundReplica);
  const best = isFromReplica ? 'replica' : undefined;
  const cluster = stateOf(orders);
  const take = async (source: typeof best, incremental: TakeRequest['incremental']) => {
    const own = groups.find(({ name }) => name === group)!;
    await awaitClock(control, cluster, chooseSource(own, source), due);
    const wish = { group, source, checkpoint, incremental, rate, noteCheck };
    return (await backUp(control, cluster, { repo: to }, wish)).map(({ info }) => info);
  };
  // A replica refuses until it has made a restartpoint since the last backup; the primary need not.
  for (const source of due.kind === 'full' ? [] : new Set<typeof best>([best, undefined]))
    try {
      return await take(source, { from: null });
    } catch (error) {
      if (!hasCode(error, 'needs-full-backup')) throw error;
    }
  return take(best, null);
}

function hasSoundReplica(group: GroupStatus): boolean {
  if (
    !group.members.some(
      ({ role, state, pid }) => role === 'replica' && state === 'streaming' && pid !== null,
    )
  )
    return false;
  const chosen = chooseSource(group, 'replica');
  return chosen.state === 'streaming' && !isDamaged(chosen);
}

/** A backup gets its time from the source. If that were before `due`, it would be taken again. */
async function awaitClock(
  control: Control,
  cluster: ClusterState,
  { name, address, port }: GroupStatus['members'][number],
  due: DueBackup,
): Promise<void> {
  const { monitor } = await fetchLogins(control, cluster);
  const sql = new SqlSession({ host: address, port, ...monitor, ...PATIENT });
  const theirs = (await serverNow(sql).finally(() => sql.close())).getTime();
  const ahead = theirs - Date.now();
  if (Math.abs(ahead) > CLOCK_TOLERANCE_MS)
    throw new PgorbitError(
      'operation-failed',
      `the clock of ${name} is ${formatMs(Math.abs(ahead))} ${ahead > 0 ? 'ahead of' : 'behind'} that of the archiving host`,
      { hint: 'set the clocks of all hosts by NTP' },
    );
  if (theirs <= due.at) await sleep(due.at - theirs + 1, control.signal);
}
