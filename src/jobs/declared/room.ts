/** Whether the databases that a plan creates fit on the disks of the members that replay them. */
import { inSession, type SqlTarget } from '../../engine/sql.ts';
import { type MemberDisks, type Need, refusalOf, shortageOf } from '../../model/space.ts';
import type { ErrorReport } from '../../system/errors.ts';
import { sessionsOn } from './servers.ts';

/** A copy of the template goes through the WAL, which grows until it has `max_wal_size`. */
const SIZES = `
select coalesce((select pg_database_size(oid) from pg_database where datname = 'template1'), 0)::float8 as "templateBytes",
  (pg_size_bytes(current_setting('max_wal_size')) - (select sum(size) from pg_ls_waldir()))::float8 as "walGrowthBytes"`;

export interface Creation {
  server: SqlTarget;
  count: number;
  disks: readonly MemberDisks[];
}

async function needsOf({ server, count, disks }: Creation): Promise<Need[]> {
  const [sizes] = await inSession(sessionsOn(server)('postgres'), (sql) =>
    sql.query<{ templateBytes: number; walGrowthBytes: number }>(SIZES),
  );
  const dataBytes = count * sizes!.templateBytes;
  const walBytes = Math.min(dataBytes, sizes!.walGrowthBytes);
  return disks.flatMap(({ data, wal = data }) => [
    { disk: data, dataBytes },
    ...(walBytes > 0 ? [{ disk: wal, walBytes }] : []),
  ]);
}

/** Empty if there is room. */
export async function lackOfRoom(creations: readonly Creation[]): Promise<ErrorReport[]> {
  const needs = await Promise.all(creations.filter(({ count }) => count > 0).map(needsOf));
  const shortage = shortageOf('databases', needs.flat());
  const otherwise = 'or declare fewer databases at a time; `pgorbit volume grow` enlarges a volume';
  return shortage === null ? [] : [refusalOf(shortage, { hasAside: false, otherwise })];
}
