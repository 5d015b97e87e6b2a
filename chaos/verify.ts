/** Compares the data on the servers at the end of a round with what the clients observed. */
import type { Client } from 'pg';
import { sleep } from '../src/system/lifecycle.ts';
import { connectTo, drop } from '../test/support/connect.ts';
import {
  ACCOUNTS,
  BALANCE,
  BANK_TABLE,
  LOG_TABLE,
  type Place,
  type ClientHistory,
} from './clients/protocol.ts';
import {
  bothOpen,
  missing,
  rowKey,
  sharedTimelines,
  staleAcks,
  type Ack,
  type RowRead,
} from './history.ts';
import type { Topology } from './topologies.ts';

const EQUAL_MS = 30_000;
const SHOWN = 5;
/** The contents of the tables as one line of text. */
const FINGERPRINT = `select (select count(*) from ${LOG_TABLE})::text || ' rows ' || coalesce((select md5(string_agg(w || ':' || n, ',' order by w, n)) from ${LOG_TABLE}), '-')
  || ' bank ' || (select sum(balance) from ${BANK_TABLE}) || ' ' || (select md5(string_agg(id || ':' || balance, ',' order by id)) from ${BANK_TABLE}) as print`;

export interface Verdict {
  /** Violations of guarantees. */
  failures: string[];
  /** Observations that are allowed but may be of interest. */
  remarks: string[];
  acknowledged: number;
}

/** Creates the tables of the round on the primary. */
export async function makeTables(primary: Place): Promise<void> {
  await on(primary, (client) =>
    client.query(`drop table if exists ${LOG_TABLE}, ${BANK_TABLE};
    create table ${LOG_TABLE} (w int, n bigint, primary key (w, n));
    create table ${BANK_TABLE} (id int primary key, balance int not null);
    insert into ${BANK_TABLE} select i, ${BALANCE} from generate_series(1, ${ACCOUNTS}) i`),
  );
}

/** @param input its `places` must list all members except loggers */
export async function verify(input: {
  topology: Topology;
  primary: Place;
  places: readonly Place[];
  histories: readonly ClientHistory[];
}): Promise<Verdict> {
  const { topology, primary, places, histories } = input;
  const acks = histories.flatMap((history) => history.acks);
  const sights = histories.flatMap((history) => history.sights);
  const present = await on(primary, async (client) => {
    const { rows } = await client.query<{ w: number; n: string }>(`select w, n from ${LOG_TABLE}`);
    return new Set(rows.map(({ w, n }) => rowKey({ w, n: Number(n) })));
  });
  const failures: string[] = [];
  const remarks: string[] = [];
  const lost = missing(acks, present);
  if (lost.length > 0)
    failures.push(
      `${lost.length} acknowledged commits are missing: ${lost.slice(0, SHOWN).map(describeAck).join('; ')}`,
    );
  const stale = staleAcks(acks);
  if (stale.length > 0)
    failures.push(
      `${stale.length} commits were acknowledged by an old primary after a new one had acknowledged commits: ${stale
        .slice(0, SHOWN)
        .map((pair) => `${describeAck(pair.stale)} after ${describeAck(pair.newer)}`)
        .join('; ')}`,
    );
  for (const { timeline, members } of sharedTimelines(acks))
    failures.push(`timeline ${timeline} had several writers: ${members.join(', ')}`);
  const gone = missing(sights, present);
  const phantoms = gone.filter((sight) => !sight.recovery || topology.replicaSightsStay);
  if (phantoms.length > 0)
    failures.push(
      `${phantoms.length} rows were read and have disappeared: ${phantoms.slice(0, SHOWN).map(describeRead).join('; ')}`,
    );
  if (gone.length > phantoms.length)
    remarks.push(
      `${gone.length - phantoms.length} rows that replicas showed before their commit was acknowledged have disappeared`,
    );
  for (const { looked, wrong } of histories.map((history) => history.sums))
    if (wrong.length > 0)
      failures.push(
        `${wrong.length} of ${looked} sums of the bank were wrong: ${wrong
          .slice(0, SHOWN)
          .map((one) => `${one.sum} on ${one.member}`)
          .join(', ')}`,
      );
  for (const { members, ms } of bothOpen(histories.flatMap((history) => history.open)).slice(0, 3))
    remarks.push(`${members.join(' and ')} were both out of recovery for ${Math.round(ms)} ms`);
  failures.push(...(await differences(primary, places)));
  return { failures, remarks, acknowledged: acks.length };
}

/**
 * Returns the differences between the tables of the primary and those of the other members, which
 * get some time to replay.
 */
async function differences(primary: Place, places: readonly Place[]): Promise<string[]> {
  const wanted = await fingerprint(primary);
  const failures = wanted.includes(` bank ${ACCOUNTS * BALANCE} `)
    ? []
    : [`the sum of the bank is not ${ACCOUNTS * BALANCE}: ${wanted}`];
  for (const place of places.filter((one) => one.member !== primary.member)) {
    const end = performance.now() + EQUAL_MS;
    let found = await fingerprint(place).catch(String);
    while (found !== wanted && performance.now() < end) {
      await sleep(100);
      found = await fingerprint(place).catch(String);
    }
    if (found !== wanted)
      failures.push(
        `the tables on ${place.member} differ from those on ${primary.member}: ${found} instead of ${wanted}`,
      );
  }
  return failures;
}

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

const describeAck = (ack: Ack): string =>
  `${rowKey(ack)} by ${ack.member} on timeline ${ack.timeline} (sent ${ack.sent.toFixed(0)}, acknowledged ${ack.acked.toFixed(0)})`;
const describeRead = (sight: RowRead): string =>
  `${rowKey(sight)} on ${sight.member}${sight.recovery ? ' in recovery' : ''} at ${sight.at.toFixed(0)}`;
