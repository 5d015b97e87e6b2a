/** Reads the data of all members at the end of a round, and has them judged. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { parseLsn, type Lsn } from '../src/system/lsn.ts';
import { connectTo, drop } from '../test/support/connect.ts';
import { damageIn } from './ceph.ts';
import {
  ACCOUNTS,
  BALANCE,
  BANK_TABLE,
  LOG_TABLE,
  type Place,
  type ClientHistory,
} from './clients/protocol.ts';
import type { ChaosCluster } from './cluster.ts';
import { lastingDifference, walDifference } from './copies.ts';
import { rowKey } from './history.ts';
import { judge, type Verdict } from './verdict.ts';

/** How long a member has to catch up with the primary. */
const EQUAL_MS = 30_000;
/** The contents of the tables as one line of text. */
const FINGERPRINT = `select (select count(*) from ${LOG_TABLE})::text || ' rows ' || coalesce((select md5(string_agg(w || ':' || n, ',' order by w, n)) from ${LOG_TABLE}), '-')
  || ' bank ' || (select sum(balance) from ${BANK_TABLE}) || ' ' || (select md5(string_agg(id || ':' || balance, ',' order by id)) from ${BANK_TABLE}) as print`;

/** Creates the tables of the round on the primary, and returns where the round begins in the WAL. */
export async function makeTables(primary: Place): Promise<Lsn> {
  const { lsn } = await walEnd(primary);
  await on(primary, (client) =>
    client.query(`drop table if exists ${LOG_TABLE}, ${BANK_TABLE};
    create table ${LOG_TABLE} (w int, n bigint, primary key (w, n));
    create table ${BANK_TABLE} (id int primary key, balance int not null);
    insert into ${BANK_TABLE} select i, ${BALANCE} from generate_series(1, ${ACCOUNTS}) i`),
  );
  return lsn;
}

interface Ending {
  cluster: ChaosCluster;
  primary: Place;
  /** All members except loggers. */
  places: readonly Place[];
  histories: readonly ClientHistory[];
  /** The result of makeTables(). */
  from: Lsn;
}

export async function verify(ending: Ending): Promise<Verdict> {
  const { cluster, primary, histories } = ending;
  const present = await rowsOn(primary);
  const verdict = judge(cluster.topology, histories, present);
  verdict.failures.push(...(await differences(ending)));
  if (cluster.ceph !== null)
    verdict.failures.push(...(await damageIn(cluster.ceph, cluster.lab, primary, ending.places)));
  const late = [...(await rowsOn(primary))].filter((row) => !present.has(row));
  if (late.length > 0)
    verdict.remarks.push(`committed after their clients had given up: ${late.join(', ')}`);
  return verdict;
}

const rowsOn = (place: Place): Promise<Set<string>> =>
  on(place, async (client) => {
    const { rows } = await client.query<{ w: number; n: string }>(`select w, n from ${LOG_TABLE}`);
    return new Set(rows.map(({ w, n }) => rowKey({ w, n: Number(n) })));
  });

/**
 * Compares the tables of each replica, and the WAL of each logger, with those of the primary. The
 * primary is read anew for each comparison: seconds after a partition, TCP can still deliver a
 * statement whose client has given up.
 */
async function differences({ cluster, primary, places, from }: Ending): Promise<string[]> {
  const first = await fingerprint(primary);
  const failures = first.includes(` bank ${ACCOUNTS * BALANCE} `)
    ? []
    : [`the sum of the bank is not ${ACCOUNTS * BALANCE}: ${first}`];
  const { lsn, timeline } = await walEnd(primary);
  const data = (member: string): string => join(cluster.folderOf(member), 'storage', 'data');
  for (const member of Object.keys(cluster.topology.members)) {
    if (member === primary.name) continue;
    const place = places.find(({ name }) => name === member);
    const difference = await lastingDifference(EQUAL_MS, async () => {
      if (place === undefined) {
        const [original, copy] = [join(data(primary.name), 'pg_wal'), join(data(member), 'wal')];
        return walDifference(original, copy, { timeline, from, to: lsn });
      }
      const [wanted, found] = [await fingerprint(primary), await fingerprint(place)];
      return found === wanted ? null : `its tables have ${found} instead of ${wanted}`;
    });
    if (difference !== null) failures.push(`${member} differs from ${primary.name}: ${difference}`);
  }
  return failures;
}

const walEnd = (primary: Place): Promise<{ lsn: Lsn; timeline: number }> =>
  on(primary, async (client) => {
    const { rows } = await client.query<{ lsn: string; segment: string }>(
      'select lsn, pg_walfile_name(lsn) as segment from pg_current_wal_flush_lsn() lsn',
    );
    const { lsn = '', segment = '' } = rows[0] ?? {};
    return { lsn: parseLsn(lsn), timeline: Number.parseInt(segment.slice(0, 8), 16) };
  });

const fingerprint = (place: Place): Promise<string> =>
  on(
    place,
    async (client) => (await client.query<{ print: string }>(FINGERPRINT)).rows[0]?.print ?? '',
  );

async function on<T>(place: Place, work: (client: Client) => Promise<T>): Promise<T> {
  const client = await connectTo(place, { connectMs: 5_000, queryMs: 20_000 });
  try {
    return await work(client);
  } finally {
    drop(client);
  }
}
