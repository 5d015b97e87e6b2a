/** Finds the primary into which an undo writes, and checks that it has made the mistake. */
import { parseId } from '../../backup/mistakes/id.ts';
import { fetchLogins } from '../../common/client/access.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { groupAmong } from '../../decide/cluster/names.ts';
import { inSession, PATIENT, SqlSession, type SqlTarget } from '../../engine/sql.ts';
import type { MemberStatus } from '../../model/api.ts';
import type { Mistake } from '../../model/mistake.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { parseLsn, type Lsn } from '../../system/lsn.ts';
import { isAncestor, parseHistory, type TimelineHistory } from '../../wal/history.ts';
import type { WalLimits } from './room.ts';

export interface Primary {
  target: SqlTarget;
  systemIdentifier: string;
  history: TimelineHistory;
  flushed: Lsn;
  /** All earlier transactions had ended before `flushed` was read. */
  xmin: number;
  walLimits: WalLimits;
  /** Those of its group. */
  members: MemberStatus[];
}

/** It fails during recovery. pg_control has a new timeline only after the next checkpoint. */
const FACTS = `
  select system_identifier::text as system, lsn::text, timeline,
    pg_snapshot_xmin(pg_current_snapshot())::xid::text as xmin,
    current_setting('server_version_num')::int / 10000 as major,
    (select json_object_agg(name, setting::int8 * 1048576)::text from pg_settings
      where name in ('max_wal_size', 'max_slot_wal_keep_size', 'wal_keep_size')) as limits,
    pg_read_binary_file('pg_wal/' || timeline || '.history', 0, 100000000, true) as history
  from pg_control_system(), pg_current_wal_flush_lsn() lsn, substr(pg_walfile_name(lsn), 1, 8) timeline`;

interface Facts extends Record<'system' | 'lsn' | 'timeline' | 'limits' | 'xmin', string> {
  major: number;
  history: Buffer | null;
}

async function ask(target: SqlTarget): Promise<Omit<Primary, 'members'>> {
  const [facts] = await inSession(new SqlSession(target), (sql) =>
    sql.query<Facts>(FACTS, [], { timeoutMs: PATIENT.connectTimeoutMs }),
  );
  const { system, lsn, timeline, major, history, limits, xmin } = facts!;
  return {
    target: { ...target, major },
    systemIdentifier: system,
    history: parseHistory(Number.parseInt(timeline, 16), history?.toString() ?? ''),
    flushed: parseLsn(lsn),
    xmin: Number(xmin),
    walLimits: JSON.parse(limits) as WalLimits,
  };
}

/** @throws `postgres-failed` if the group has none that answers */
export async function primaryOf(
  control: Control,
  cluster: ClusterState,
  group: string,
): Promise<Primary> {
  const { members, primary } = groupAmong((await cluster.status()).groups, group);
  const member = members.find(({ name }) => name === primary);
  const refusal = (message: string): PgorbitError =>
    new PgorbitError('postgres-failed', message, {
      hint: 'see `pgorbit status`, and try again; `pgorbit branch create NAME --before ID` needs no primary',
    });
  if (member === undefined) throw refusal(`group ${group} has no primary at the moment`);
  const { agent } = await fetchLogins(control, cluster);
  return ask({ host: member.address, port: member.port, ...agent, ...PATIENT }).then(
    (found) => ({ ...found, members }),
    (error: unknown) => {
      throw refusal(`the primary ${member.name} can't be asked: ${toReport(error).message}`);
    },
  );
}

/** On another history, the OIDs of the mistake may be those of other tables. */
export function requireOwnMistake({ history, flushed }: Primary, { id }: Mistake): void {
  const { timeline, lsn } = parseId(id);
  if (lsn < flushed && isAncestor(history, { timeline, lsn: lsn + 1n })) return;
  throw new PgorbitError(
    'target-unreachable',
    `the present data never had transaction ${id}: a restore in place or a failover has abandoned it`,
    { hint: '`pgorbit restore --as NAME --at TIME` gives what the cluster had at that time' },
  );
}

/** @throws `operation-failed` unless the server is still the primary, on the same timeline */
export async function requireUnchanged(before: Primary): Promise<void> {
  const now = await ask(before.target).catch(() => null);
  if (
    now?.systemIdentifier !== before.systemIdentifier ||
    now.history.timeline !== before.history.timeline
  )
    throw new PgorbitError(
      'operation-failed',
      'nothing was changed: the primary has failed or was replaced during the undo',
      { hint: 'run the command again when `pgorbit status` shows a primary' },
    );
}
