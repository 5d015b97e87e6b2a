/** Takes a backup that is due, from the best source that can provide it. */
import type { ScheduleOrders } from './messages.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { CLOCK_TOLERANCE_MS, type DueBackup } from '../../decide/cluster/backups.ts';
import { PATIENT, SqlSession } from '../../engine/sql.ts';
import { hasDefaultSchedule } from '../../manifest/schedule.ts';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { fetchLogins } from '../../common/client/access.ts';
import { formatMs } from '../../common/units.ts';
import { backUp } from './back-up.ts';
import { leavingRoom } from './room.ts';
import { stateOf } from './state.ts';
import { chooseSource, isDamaged, serverNow, type TakeRequest } from './take.ts';

/** After this many failures in a row the primary is copied, because the replica may be the cause. */
const FAILURES_OF_REPLICAS = 2;
/** The server looks at every file. */
const SIZE_MS = 1_800_000;

interface ScheduledRequest extends Pick<TakeRequest, 'noteCheck'> {
  due: DueBackup;
  needsPrimary: boolean;
  /** It shows how well the data compress. */
  lastFull: BackupInfo | undefined;
}

/** Returns one backup for each group. An incremental one becomes a full one if that is needed. */
export async function takeScheduled(
  control: Control,
  orders: () => ScheduleOrders,
  request: ScheduledRequest,
): Promise<BackupInfo[]> {
  const { due, needsPrimary, lastFull, noteCheck } = request;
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
    const wish = { group, source, checkpoint, incremental, rate, noteCheck, isScheduled: true };
    const run = async (signal: AbortSignal): Promise<BackupInfo[]> =>
      (await backUp({ ...control, signal }, cluster, { repo: to }, wish)).map(({ info }) => info);
    if (!hasDefaultSchedule(repository.backup)) return run(control.signal);
    const bytes = async (): Promise<number> => {
      // The size of an incremental backup shows only while it is taken.
      if (incremental !== null) return 0;
      const sizes = await Promise.all(
        groups.map((one) => onMember(control, cluster, chooseSource(one, source), sizeOfData)),
      );
      const stored =
        repository.archive.packing?.zstd == null ? undefined : lastFull?.bundled?.storedBytes;
      const share = stored === undefined ? 1 : stored / lastFull!.bytes;
      return share * sizes.reduce((sum, size) => sum + size, 0);
    };
    return leavingRoom({ to, bytes }, control.signal, run);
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

async function onMember<T>(
  control: Control,
  cluster: ClusterState,
  { address, port }: MemberStatus,
  ask: (sql: SqlSession) => Promise<T>,
): Promise<T> {
  const { monitor } = await fetchLogins(control, cluster);
  const sql = new SqlSession({ host: address, port, ...monitor, ...PATIENT });
  return ask(sql).finally(() => sql.close());
}

async function sizeOfData(sql: SqlSession): Promise<number> {
  const [row] = await sql.query<{ bytes: string }>(
    'select pg_catalog.sum(pg_catalog.pg_database_size(oid))::pg_catalog.text as bytes from pg_catalog.pg_database',
    [],
    { timeoutMs: SIZE_MS },
  );
  return Number(row!.bytes);
}

/** A backup gets its time from the source. If that were before `due`, it would be taken again. */
async function awaitClock(
  control: Control,
  cluster: ClusterState,
  member: MemberStatus,
  due: DueBackup,
): Promise<void> {
  const theirs = (await onMember(control, cluster, member, serverNow)).getTime();
  const ahead = theirs - Date.now();
  if (Math.abs(ahead) > CLOCK_TOLERANCE_MS)
    throw new PgorbitError(
      'operation-failed',
      `the clock of ${member.name} is ${formatMs(Math.abs(ahead))} ${ahead > 0 ? 'ahead of' : 'behind'} that of the archiving host`,
      { hint: 'set the clocks of all hosts by NTP' },
    );
  if (theirs <= due.at) await sleep(due.at - theirs + 1, control.signal);
}
