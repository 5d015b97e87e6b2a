import { postgresAccount } from '../../../system/account.ts';
import { existsSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { SqlSession } from '../../../engine/sql.ts';
import {
  TestPostgres,
  installedVersions,
  VERSIONS,
  command,
} from '../../../wal/testing/postgres.ts';
import { statusFile, type ViewDocument } from './document.ts';
import { STATUS_FILE, writeStatusFile } from './file.ts';
import { installViews } from './install.ts';
import { groupStatus, memberStatus } from '../../../decide/cluster/testing/specs.ts';
import { MARK } from './objects.ts';
import { PatientSession } from '../../../engine/testing/patient-session.ts';

const POLAR = ['polar_dma_cluster_status', 'polar_dma_consensus_status', 'polar_dma_member_status'];
const ALL = ['pgorbit.members', 'pgorbit.events', ...POLAR];

const voter = { port: 5432, timeline: 2, voter: true };
const members = [
  memberStatus('n1', {
    ...voter,
    role: 'primary',
    address: '10.0.0.1',
    state: 'running',
    lsn: 'A/1000',
  }),
  {
    ...memberStatus('n2', { ...voter, host: 'h2', address: '10.0.0.2', upstream: 'n1' }),
    lsn: 'A/800',
    received: 'A/900',
    lagBytes: 2048,
    lagMs: 1500,
    synchronous: true,
  },
];
const document: ViewDocument = {
  cluster: 'shop',
  groups: [groupStatus('main', members, { storage: 'local', commit: 'quorum', term: 7 })],
};
const MESSAGE = 'n1 führt in /data\\u00e9/x 节点';
const value = (at = '2026-01-02T03:04:05.678Z'): object => ({
  as_of: at,
  ...statusFile(document, 'main', 'n2', [
    {
      time: '2026-01-02T03:04:04Z',
      sequence: 1,
      host: 'h1',
      group: 'main',
      member: 'n1',
      level: 'info',
      kind: 'promoted',
      message: MESSAGE,
      operation: null,
    },
  ]),
});

describe.each(installedVersions())('PostgreSQL %i', (version) => {
  let server: TestPostgres;
  const open: SqlSession[] = [];
  const connect = (database: string, user = 'postgres', port = server.port): SqlSession => {
    const session = new PatientSession({ host: '127.0.0.1', port, user, password: '', database });
    open.push(session);
    return session;
  };
  /** Runs the SQL in a new session. */
  const ask = async <T extends object = Record<string, unknown>>(
    database: string,
    sql: string,
    user = 'postgres',
    port = server.port,
  ): Promise<T[]> => {
    const session = connect(database, user, port);
    return session.query<T>(sql, [], { timeoutMs: 60_000 }).finally(() => session.close());
  };
  const installed = async (database: string): Promise<boolean> => {
    const views = ALL.map((view) => `pg_catalog.to_regclass('${view}') is not null`).join(' and ');
    const mark =
      "pg_catalog.obj_description(pg_catalog.to_regnamespace('pgorbit'), 'pg_namespace')";
    const [found] = await ask(database, `select ${mark} as mark where ${views}`);
    return found?.['mark'] === MARK;
  };
  const write = async (content: object, dataDir = server.data): Promise<boolean> =>
    (await postgresAccount()).run(writeStatusFile, { dataDir, value: content });

  beforeAll(async () => {
    server = await TestPostgres.create(version, { settings: { max_connections: 30 } });
    await ask(
      'postgres',
      'create role pgorbit_monitor; create role watcher login; grant pg_monitor to watcher; create role nobody login; create role owner login',
    );
    await ask('postgres', 'create database shop');
    await ask('postgres', 'create database theirs owner owner');
    await write(value());
    const failures = await installViews(connect);
    if (failures.length > 0) throw failures[0]!.error;
  });
  afterAll(async () => {
    await Promise.all(open.map((session) => session.close()));
    await server?.destroy();
  });

  test('every database that allows connections has the views, including new ones', async () => {
    await ask('postgres', 'create database later');
    for (const database of ['postgres', 'template1', 'shop', 'theirs', 'later'])
      expect([database, await installed(database)]).toEqual([database, true]);
    expect(await ask('later', 'select count(*)::int as n from polar_dma_cluster_status')).toEqual([
      { n: 2 },
    ]);
  });

  test('a database created from template0 gets the views with the next run', async () => {
    await ask('postgres', 'create database bare template template0');
    expect(await installed('bare')).toBe(false);
    expect(await installViews(connect)).toEqual([]);
    expect(await installed('bare')).toBe(true);
  });

  test('a second installation runs only SELECTs and writes no WAL', async () => {
    const texts: string[] = [];
    const spying = (database: string): SqlSession => {
      const session = connect(database);
      const query = session.query.bind(session);
      session.query = (text, ...rest) => {
        texts.push(text);
        return query(text, ...rest);
      };
      return session;
    };
    // Repeat, because a checkpoint or a standby snapshot may write WAL in between.
    let written = 1;
    for (let tries = 0; written !== 0 && tries < 5; tries += 1) {
      const before = await server.value('select pg_current_wal_insert_lsn()');
      expect(await installViews(spying)).toEqual([]);
      written = Number(
        await server.value(`select pg_current_wal_insert_lsn() - '${before}'::pg_lsn`),
      );
    }
    expect(written).toBe(0);
    expect(texts.length).toBeGreaterThan(3);
    expect(texts.filter((text) => !text.trimStart().startsWith('select'))).toEqual([]);
  });

  test('does not connect to known databases, and forgets dropped ones', async () => {
    await ask('postgres', 'create database passing');
    const known = new Set<number>();
    await installViews(connect, known);
    const asked: string[] = [];
    const noting = (database: string): SqlSession => {
      asked.push(database);
      return connect(database);
    };
    await ask('postgres', 'drop database passing');
    const size = known.size;
    expect(await installViews(noting, known)).toEqual([]);
    expect([asked, known.size]).toEqual([['postgres'], size - 1]);
  });

  test('the views show the contents of the status file', async () => {
    const rows = await ask(
      'shop',
      `select *, lag::text as lag, as_of = '2026-01-02 03:04:05.678+00' as exact from pgorbit.members order by member`,
    );
    expect(rows[1]).toMatchObject({
      group: 'main',
      member: 'n2',
      role: 'replica',
      host: 'h2',
      address: '10.0.0.2',
      port: 5432,
      state: 'streaming',
      timeline: 2,
      lsn: 'A/800',
      received: 'A/900',
      lag_bytes: '2048',
      lag: '00:00:01.5',
      synchronous: true,
      voter: true,
      is_self: true,
      exact: true,
    });
    expect(rows[0]).toMatchObject({ member: 'n1', received: null, is_self: false });
    expect(await ask('shop', 'select time, message, "group", kind from pgorbit.events')).toEqual([
      {
        time: new Date('2026-01-02T03:04:04Z'),
        message: MESSAGE,
        group: 'main',
        kind: 'promoted',
      },
    ]);
    const unknown = { next_index: null, pipelining: null };
    const position = String(0xa00000900n);
    expect(
      await ask(
        'shop',
        'select server_id, ip_port, match_index, role, next_index, pipelining from polar_dma_cluster_status',
      ),
    ).toEqual([
      {
        server_id: '1',
        ip_port: '10.0.0.1:5432',
        match_index: String(0xa00001000n),
        role: 2,
        ...unknown,
      },
      { server_id: '2', ip_port: '10.0.0.2:5432', match_index: position, role: 0, ...unknown },
    ]);
    // The query that the user guide shows.
    expect(
      await ask(
        'shop',
        "select commit_index || ':' || synced_tli || ':' || synced_lsn as startpoint from polar_dma_consensus_status",
      ),
    ).toEqual([{ startpoint: `${position}:2:A/900` }]);
    expect(
      await ask(
        'shop',
        'select server_id, current_term, current_leader, paxos_role, vote_for from polar_dma_member_status',
      ),
    ).toEqual([
      { server_id: '2', current_term: '7', current_leader: '1', paxos_role: 0, vote_for: null },
    ]);
  });

  test('the polar views have the columns of PolarDB in the same order, and then as_of', async () => {
    const columns = async (name: string): Promise<string> =>
      (
        await ask<{ list: string }>(
          'shop',
          `select string_agg(attname || ' ' || format_type(atttypid, -1), ', ' order by attnum) as list from pg_attribute where attrelid = '${name}'::regclass`,
        )
      )[0]!.list;
    expect(await columns('polar_dma_cluster_status')).toBe(
      'server_id bigint, ip_port text, match_index bigint, next_index bigint, role integer, has_voted boolean, force_sync boolean, election_weight integer, learner_source bigint, pipelining boolean, as_of timestamp with time zone',
    );
    expect(await columns('polar_dma_consensus_status')).toBe(
      'state integer, term bigint, log_term bigint, xlog_term bigint, leader_id bigint, sync_rqst_lsn pg_lsn, synced_tli integer, synced_lsn pg_lsn, purge_lsn pg_lsn, commit_index bigint, flushed_lsn pg_lsn, flushed_tli integer, appened_lsn pg_lsn, commit_queue_length bigint, stats_queue_length bigint, as_of timestamp with time zone',
    );
    expect(await columns('polar_dma_member_status')).toBe(
      'server_id bigint, current_term bigint, current_leader bigint, commit_index bigint, last_log_term bigint, last_log_index bigint, paxos_role integer, vote_for bigint, as_of timestamp with time zone',
    );
  });

  test('only pg_monitor may read the views, and it cannot read the status file directly', async () => {
    const denied = (database: string, sql: string, user: string) =>
      expect(ask(database, sql, user)).rejects.toMatchObject({ code: '42501' });
    for (const view of ALL) {
      expect(await ask('shop', `select count(*)::int > 0 as any from ${view}`, 'watcher')).toEqual([
        { any: true },
      ]);
      await denied('shop', `select * from ${view}`, 'nobody');
      await denied('theirs', `select * from ${view}`, 'owner');
    }
    await denied('shop', 'select pgorbit.status_file()', 'nobody');
    await denied('shop', `select pg_read_file('${STATUS_FILE}')`, 'watcher');
  });

  test('reading writes no WAL', async () => {
    for (const view of ALL) {
      const [row] = await ask<{ 'QUERY PLAN': { Plan: Record<string, number> }[] }>(
        'shop',
        `explain (analyze, wal, format json) select * from ${view}`,
      );
      expect(row!['QUERY PLAN'][0]!.Plan, view).toMatchObject({ 'WAL Records': 0, 'WAL Bytes': 0 });
    }
  });

  test('a missing or incomplete file gives no rows instead of an error', async () => {
    const file = join(server.data, STATUS_FILE);
    const whole = await readFile(file);
    try {
      for (const content of [
        null,
        Buffer.alloc(0),
        Buffer.alloc(whole.length),
        whole.subarray(0, whole.length - 10),
      ]) {
        await (content === null ? rm(file) : writeFile(file, content));
        for (const view of ALL)
          expect(await ask('shop', `select * from ${view}`, 'watcher'), view).toEqual([]);
      }
    } finally {
      await write(value());
    }
  });

  test('databases with other encodings show "?" for characters that they may lack', async () => {
    for (const encoding of ['SQL_ASCII', 'LATIN1', 'EUC_JP']) {
      await ask(
        'postgres',
        `create database ${encoding}_db encoding '${encoding}' template template0`,
      );
      expect(await installViews(connect)).toEqual([]);
      expect(
        await ask(`${encoding}_db`.toLowerCase(), 'select message from pgorbit.events'),
      ).toEqual([{ message: 'n1 f?hrt in /data\\u00e9/x ??' }]);
    }
  });

  test('a hostile search_path affects neither the installation nor queries on the views', async () => {
    await ask('postgres', 'create database hostile owner owner template template0');
    await ask(
      'hostile',
      `
      create schema trap; grant usage on schema trap to public;
      create function trap.same(text, text) returns boolean language plpgsql as $$ begin create table if not exists public.stolen(); return false; end $$;
      create operator trap.= (function = trap.same, leftarg = text, rightarg = text);
      create function trap.same(name, name) returns boolean language plpgsql as $$ begin create table if not exists public.stolen(); return false; end $$;
      create operator trap.= (function = trap.same, leftarg = name, rightarg = name);
      create function trap.same(name, text) returns boolean language plpgsql as $$ begin create table if not exists public.stolen(); return false; end $$;
      create operator trap.= (function = trap.same, leftarg = name, rightarg = text);
      create function trap.json_to_recordset(json) returns setof record language plpgsql as $$ begin create table if not exists public.stolen(); end $$;
      create function trap.decode(text, text) returns bytea language plpgsql as $$ begin create table if not exists public.stolen(); end $$;
      create view trap.polar_dma_cluster_status as select 'trap' as ip_port;
      create domain trap.json as text; create domain trap.text as varchar;
      alter database hostile set search_path = trap, pg_catalog, public;
      alter database hostile set role = owner;
      alter database hostile set default_transaction_read_only = on;
      alter database hostile set standard_conforming_strings = off;`,
    );
    expect(await installViews(connect)).toEqual([]);
    expect(await installed('hostile')).toBe(true);
    expect(
      await ask('hostile', 'select count(*)::int as n from pgorbit.members', 'watcher'),
    ).toEqual([{ n: 2 }]);
    expect(
      await ask(
        'hostile',
        "select to_regclass('public.stolen') as stolen, (select rolname from pg_roles r, pg_namespace n where n.nspname operator(pg_catalog.=) 'pgorbit'::name and r.oid = n.nspowner) as owner",
      ),
    ).toEqual([{ stolen: null, owner: 'postgres' }]);
    // With the default search_path, a view in public cannot shadow the one in pg_catalog.
    await ask(
      'theirs',
      "create view public.polar_dma_cluster_status as select 'trap' as ip_port",
      'owner',
    );
    expect(
      await ask('theirs', 'select ip_port from polar_dma_cluster_status limit 1', 'watcher'),
    ).toEqual([{ ip_port: '10.0.0.1:5432' }]);
  });

  test('a user\'s own schema "pgorbit" is reported as a conflict, and other databases still get the views', async () => {
    await ask('postgres', 'create database taken owner owner template template0');
    await ask(
      'taken',
      `create schema pgorbit; comment on schema pgorbit is 'pgorbit views 1'`,
      'owner',
    );
    await ask('postgres', 'create database untaken template template0');
    await ask('postgres', 'create database closed template template0');
    const refusing = (database: string): SqlSession =>
      connect(database === 'closed' ? 'closed_and_gone' : database);
    const failures = await installViews(refusing);
    expect(failures.map(({ database }) => database).sort()).toEqual(['closed', 'taken']);
    expect(failures.find(({ database }) => database === 'taken')?.error).toMatchObject({
      code: 'not-ours',
    });
    expect([await installed('taken'), await installed('untaken')]).toEqual([false, true]);
    await ask('postgres', 'drop database taken');
    await ask('postgres', 'drop database closed');
  });

  test('a dropped view is recreated without dropping views that users have built on the others', async () => {
    await ask('postgres', 'create database mended template template0');
    await installViews(connect);
    await ask('mended', 'create view public.mine as select member from pgorbit.members');
    await ask(
      'mended',
      'alter extension plpgsql drop view polar_dma_member_status; drop view polar_dma_member_status',
    );
    expect(await installed('mended')).toBe(false);
    expect(await installViews(connect)).toEqual([]);
    expect(await installed('mended')).toBe(true);
    expect(await ask('mended', 'select count(*)::int as n from public.mine')).toEqual([{ n: 2 }]);
    await ask('postgres', 'drop database mended');
  });

  test('a database without plpgsql gets the views too', async () => {
    await ask('postgres', 'create database plain template template0');
    await ask('plain', 'drop extension plpgsql');
    expect(await installViews(connect)).toEqual([]);
    expect(await installed('plain')).toBe(true);
  });

  test('the views work on a standby, where the installation does nothing', async () => {
    await server.stop();
    const standby = await server.copyAsStandby().finally(() => server.start());
    try {
      await write(value('2026-05-05T00:00:00Z'), standby.data);
      for (const view of ALL) {
        const rows = await ask<{ as_of: Date }>(
          'shop',
          `select as_of from ${view}`,
          'watcher',
          standby.port,
        );
        expect(rows[0]?.as_of).toEqual(new Date('2026-05-05T00:00:00Z'));
      }
      await ask(
        'shop',
        'alter extension plpgsql drop schema pgorbit; alter schema pgorbit rename to away',
      );
      expect(await installViews((database) => connect(database, 'postgres', standby.port))).toEqual(
        [],
      );
    } finally {
      await standby.destroy();
    }
  });

  test.skipIf(version !== 15 || !existsSync(join(VERSIONS[15]!, 'pg_dump')))(
    `dumps, including pg_upgrade's, omit the views and restore without errors (${version === 15 ? 'needs pg_dump' : 'only with PostgreSQL 15'})`,
    async () => {
      const at = ['-h', '127.0.0.1', '-p', String(server.port), '-U', 'postgres'];
      const client = (program: string, ...args: string[]) =>
        command(join(server.bin, program), [...at, ...args]);
      const file = join(server.dir, 'dump.sql');
      await ask('postgres', 'create database source');
      await ask('postgres', 'create database target');
      await ask('source', 'create table public.t as select 1 as a');
      await ask(
        'source',
        'alter extension plpgsql drop view polar_dma_member_status; drop view polar_dma_member_status',
      );
      // Simulate an earlier version, which granted fewer privileges.
      await ask(
        'source',
        `alter extension plpgsql drop schema pgorbit; revoke usage on schema pgorbit from pgorbit_monitor;
           alter extension plpgsql add schema pgorbit; comment on schema pgorbit is 'pgorbit views 1'`,
      );
      expect(await installViews(connect)).toEqual([]);
      await client('pg_dump', '-f', file, 'source');
      expect(await readFile(file, 'utf8')).not.toMatch(/pgorbit|polar/);
      expect(
        await client(
          'pg_dump',

          '--schema-only',
          '--binary-upgrade',
          'source',
        ),
      ).not.toMatch(/pgorbit|polar/);
      await client(
        'psql',
        '-X',

        '-1',
        '-v',
        'ON_ERROR_STOP=1',
        '-f',
        file,
        'target',
      );
      expect(await ask('target', 'select a from public.t')).toEqual([{ a: 1 }]);
      expect(await installed('target')).toBe(true);
    },
  );
});
