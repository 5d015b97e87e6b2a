/**
 * For tests: creates a primary and a standby whose timelines will fork, and compares their
 * contents.
 */
import { expect, onTestFinished } from 'vitest';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Client } from 'pg';
import { TestPostgres, command } from '../../../wal/testing/postgres.ts';
import { postgresAccount } from '../../../system/account.ts';
import { openDataDirectory } from '../../data-directory.ts';
import type { RewindResult } from '../rewind.ts';
import { answerFrom } from '../source.ts';
import { prepare } from './workload.ts';

// The tests do not simulate power failures, and replay must not cancel queries on a standby.
const SETTINGS = {
  fsync: 'off',
  max_standby_streaming_delay: -1,
  max_prepared_transactions: 10,
  wal_keep_size: '1GB',
  max_wal_size: '1GB',
  checkpoint_timeout: '1h',
  allow_in_place_tablespaces: 'on',
};

export const conninfo = (server: TestPostgres): string =>
  `host=127.0.0.1 port=${server.port} user=postgres`;

/**
 * Creates a primary with data checksums and the workload's tables, and a streaming standby. Both
 * are destroyed when the test ends.
 */
export async function makePair(
  version: number,
  settings: Record<string, string | number> = {},
): Promise<{ old: TestPostgres; next: TestPostgres }> {
  const old = await TestPostgres.create(version, { settings: { ...SETTINGS, ...settings } });
  onTestFinished(() => old.destroy());
  await old.stop();
  // initdb enables data checksums by default since PostgreSQL 18.
  if (version < 18)
    await command(join(old.bin, 'pg_checksums'), ['--enable', '-N', '-D', old.data]);
  const next = await old.copyAsStandby({ primary_conninfo: conninfo(old) });
  onTestFinished(() => next.destroy());
  await old.start();
  const client = await old.connect();
  await prepare(client);
  await client.end();
  return { old, next };
}

/** Waits until `standby` has replayed everything that `primary` has written. */
export async function caughtUp(primary: TestPostgres, standby: TestPostgres): Promise<void> {
  const lsn = await primary.value('select pg_current_wal_insert_lsn()');
  for (;;) {
    // On an idle primary, the insert position may be after a page header, which the standby does
    // not report as replayed.
    if ((await standby.value(`select pg_last_wal_replay_lsn() + 40 >= '${lsn}'`)) === 'true')
      return;
    await pause(50);
  }
}

export async function promote(server: TestPostgres): Promise<void> {
  await server.value('select pg_promote(false)');
  while ((await server.value('select pg_is_in_recovery()')) === 'true') await pause(20);
}

/** Rewinds a stopped server to a running one. */
export async function rewindTo(
  target: TestPostgres,
  source: TestPostgres,
  hooks: { beforeWriting?: () => Promise<void>; signal?: AbortSignal } = {},
): Promise<RewindResult> {
  const sql = source.session();
  const answer = answerFrom(sql);
  try {
    return await openDataDirectory(await postgresAccount(), target.data).rewind({
      async source(...question) {
        const rows = await answer(...question);
        // An agent holds each answer, and every server has more files than this.
        expect(rows.length).toBeLessThanOrEqual(500);
        return rows;
      },
      sourceName: 'the source',
      onProgress: () => {},
      beforeWriting: hooks.beforeWriting ?? (async () => {}),
      signal: hooks.signal ?? new AbortController().signal,
    });
  } finally {
    await sql.close();
  }
}

/**
 * Starts a stopped server as a standby of `source`, and waits until it streams and has caught up.
 */
export async function follow(target: TestPostgres, source: TestPostgres): Promise<void> {
  writeFileSync(join(target.data, 'standby.signal'), '');
  target.configure({
    unix_socket_directories: target.dir,
    hot_standby: 'on',
    primary_conninfo: conninfo(source),
  });
  await target.start();
  while (
    (await target.value(`select count(*) from pg_stat_wal_receiver where status = 'streaming'`)) !==
    '1'
  )
    await pause(50);
  await caughtUp(source, target);
}

/**
 * Reads all tables of all databases, which also verifies the checksums, and returns one line with
 * the number of rows and their hash for each table. Sequences are left out: WAL contains their
 * values in advance, so that a standby's sequences differ from the primary's.
 */
export async function contents(server: TestPostgres): Promise<string[]> {
  const lines: string[] = [];
  const databases = await server.value(
    `select string_agg(datname, ' ' order by datname) from pg_database where datallowconn and datconnlimit <> -2`,
  );
  for (const database of databases.split(' ')) {
    const client = new Client({ host: '127.0.0.1', port: server.port, user: 'postgres', database });
    await client.connect();
    try {
      await client.query('set extra_float_digits = 3');
      const { rows: tables } = await client.query<{ name: string; text: string }>(`
        select oid::regclass::text as name, case relkind when 't' then 'row(chunk_id, chunk_seq, chunk_data)::text' else 't::text' end as text
        from pg_class where relkind in ('r', 'm', 't') and relpersistence = 'p' order by 1`);
      const sums = await valuesOf(
        client,
        tables.map(
          ({ name, text }) =>
            `select count(*) || ' ' || coalesce(sum(hashtextextended(${text}, 0)), 0) from ${name} t`,
        ),
      );
      lines.push(...tables.map(({ name }, i) => `${database}.${name} ${sums[i]}`));
      lines.push(...(await indexed(client)).map((line) => `${database} ${line}`));
    } finally {
      await client.end();
    }
  }
  return lines;
}

/**
 * Returns the number of rows that each b-tree index finds. Throws if this is not the number of rows
 * in the table.
 */
async function indexed(client: Client): Promise<string[]> {
  const { rows } = await client.query<{ index: string; tab: string; col: string }>(`
    select i.indexrelid::regclass::text as index, i.indrelid::regclass::text as tab, quote_ident(a.attname) as col
    from pg_index i join pg_class c on c.oid = i.indexrelid join pg_am am on am.oid = c.relam
    join pg_attribute a on a.attrelid = i.indrelid and a.attnum = i.indkey[0]
    where am.amname = 'btree' and i.indisvalid and i.indpred is null and c.relpersistence = 'p' and i.indrelid::regclass::text not like 'pg_toast%' order by 1`);
  const counts = rows.map(
    ({ tab, col }) => `select count(*)::text from ${tab} where ${col} is not null`,
  );
  await client.query(
    'set enable_indexscan = off; set enable_bitmapscan = off; set enable_indexonlyscan = off',
  );
  const present = await valuesOf(client, counts);
  await client.query(
    'set enable_indexscan = on; set enable_seqscan = off; set enable_indexonlyscan = on',
  );
  const found = await valuesOf(client, counts);
  return rows.map(({ index, tab }, i) => {
    if (found[i] !== present[i])
      throw new Error(`${index} finds ${found[i]} of ${present[i]} rows of ${tab}`);
    return `${index} ${present[i]}`;
  });
}

/** Runs queries that return one text each, in a single statement. */
async function valuesOf(client: Client, queries: string[]): Promise<string[]> {
  const { rows } = await client.query<{ array: string[] }>(
    `select array[(${queries.join('), (')})]`,
  );
  return rows[0]!.array;
}

export async function expectSame(a: TestPostgres, b: TestPostgres): Promise<void> {
  expect(await contents(a)).toEqual(await contents(b));
}
