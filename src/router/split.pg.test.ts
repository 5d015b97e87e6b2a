import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from 'pg';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { suiteVersions, type TestPostgres } from '../wal/testing/postgres.ts';
import { ClientConnection } from '../wire/client.ts';
import { query } from '../wire/frontend.ts';
import type { Topology } from './servers/servers.ts';
import { Route } from './session/route.ts';
import { ReadOnlyStatements } from './sql/read-only.ts';
import { traitsOf } from './sql/statement.ts';
import type { Run } from './sql/stored-code.ts';
import { cancel, failure, TestRouter, value } from './testing/test-router.ts';
import { serverForRouter } from './testing/test-server.ts';

const BEGIN_READING = 'begin isolation level repeatable read, read only';

describe.each(suiteVersions(18))('an endpoint with replicas of PostgreSQL %i', (version) => {
  let primary: TestPostgres;
  let replica: TestPostgres;
  let topology: Topology;
  const routers: TestRouter[] = [];

  beforeAll(async () => {
    primary = await serverForRouter(version);
    const admin = await primary.connect();
    await admin.query(`set role ann;
      create table t (a int); insert into t values (0); create sequence numbers; create view plain as select * from t;
      create view draws as select nextval('numbers') as n; create unlogged table fast (a int);
      create function writes() returns int language sql as 'insert into t values (1) returning a';
      create function locks() returns bool language sql as 'select pg_try_advisory_xact_lock(1)';
      create function computes() returns int language plpgsql as 'begin return 1; end'`);
    await admin.end();
    await primary.stop();
    replica = await primary.copyAsStandby({
      primary_conninfo: `host=127.0.0.1 port=${primary.port} user=postgres`,
    });
    await primary.start();
    const addressOf = (member: string, { port }: TestPostgres) => ({
      member,
      host: '127.0.0.1',
      port,
    });
    topology = { primary: addressOf('n1', primary), replicas: [addressOf('n2', replica)] };
  });
  afterEach(() => Promise.all(routers.splice(0).map((router) => router.stop())));
  afterAll(async () => {
    await Promise.all([primary, replica].map((server) => server.destroy()));
  });

  const connect = async (
    options: Partial<Parameters<typeof TestRouter.start>[1]> = {},
  ): Promise<Client> => {
    // A replica whose replay a test has paused stays in use, however long the test takes.
    const router = await TestRouter.start(topology, {
      endpoint: 'split',
      maxLagMs: 600_000,
      ...options,
    });
    routers.push(router);
    return router.connect();
  };
  const where = `current_setting('port')`;
  const onPrimary = (): string => String(primary.port);
  const onReplica = (): string => String(replica.port);

  /** Waits until the router knows that the statement may run on a replica. */
  const settled = async (client: Client, sql: string): Promise<void> => {
    await expect.poll(() => value(client, sql)).toBe(onReplica());
  };

  it('does not repeat a read whose process an administrator has terminated', async () => {
    const client = await connect();
    const read = (rows: number) =>
      `select ${where} from generate_series(1, ${rows}) a, generate_series(1, ${rows}) b order by a + b limit 1`;
    await settled(client, read(1));
    const running = failure(client.query(read(100_000)));
    const terminate = `select count(pg_terminate_backend(pid)) from pg_stat_activity where state = 'active' and usename = 'ann' and query like '%100000%'`;
    await expect.poll(() => replica.value(terminate)).toBe('1');
    expect(await running).toBe('57014');
    expect(await value(client, read(1))).toBe(onReplica());
  });

  it('lets a write wait, or be canceled, while a catalog of its replica is locked', async () => {
    const client = await connect({ isSplitGlobal: false });
    const waits = (): boolean => routers[0]!.clients[0]!['state'] === 'waiting';
    const write = `select ${where}, nextval('numbers')`;
    await expect
      .poll(async () => {
        await client.query('rollback');
        await client.query(BEGIN_READING);
        return value(client, `select ${where} from plain limit 1`);
      })
      .toBe(onReplica());
    const direct = await primary.connect();
    try {
      // Without a commit, the router would not read the catalog.
      await direct.query('select pg_current_xact_id()');
      await direct.query('begin; lock pg_depend');
      await primary.value('select pg_switch_wal()');
      await replica.until(`select count(*) from pg_locks where mode = 'AccessExclusiveLock'`, '1');
      await client.query('commit');
      const canceled = failure(client.query(write));
      await expect.poll(waits).toBe(true);
      await cancel(client);
      expect(await canceled).toBe('57014');
    } finally {
      await direct.query('commit').finally(() => direct.end());
    }
    expect(await value(client, write)).toBe(onPrimary());
  });

  it('sends read-only statements to a replica, and all others to the primary', async () => {
    const client = await connect();
    await settled(client, `select ${where}`);
    await settled(client, `select ${where} from plain right join (select 1) one on true`);
    await settled(client, `select ${where}, random()`);
    for (const text of [
      `select ${where}, nextval('numbers')`,
      `select ${where} from draws`,
      `select ${where}, writes()`,
      `select ${where} from fast right join (select 1) one on true`,
      `select ${where} from t for update`,
      `select ${where} from pg_stat_activity`,
      `select ${where}, txid_current()`,
      `select ${where}, pg_backend_pid()`,
      `select ${where}, current_setting('in_hot_standby')`,
    ])
      for (let i = 0; i < 10; i += 1) expect(await value(client, text), text).toBe(onPrimary());
  });

  it.each([
    'format($f$SET app.%I = %L$f$, k, v)',
    "format('\n  SET app.%I = %L', k, v)",
    `format('SET "app.%s" = %L', k, v)`,
    "concat_ws(' ', 'SET', 'app.' || k, '=', quote_literal(v))",
    "reverse(' tes') || 'app.' || k || '=' || v",
  ])('keeps what a function has set by EXECUTE %s', async (built) => {
    const client = await connect();
    await client.query(`create or replace function put(k text, v text) returns void
      language plpgsql as $$ begin execute ${built}; end $$`);
    const read = `select ${where}, current_setting('app.tenant', true) as tenant`;
    await settled(client, read);
    await client.query("select put('tenant', 'a')");
    expect((await client.query(read)).rows).toMatchObject([{ tenant: 'a' }]);
  });

  it('takes no lock on a replica, however a statement reaches the function', async () => {
    const client = await connect();
    const locking = "language plpgsql stable as 'begin return locks(); end'";
    await client.query(`create table jobs as select 1 as id; create table casts as select 1 as id;
      create function claimed(jobs) returns bool ${locking};
      create function taken(anyelement) returns bool ${locking};
      create view claims as select j.claimed from jobs j;
      create function truth(casts) returns bool ${locking};
      create cast (casts as bool) with function truth as implicit;
      create domain guarded as int check (locks()); create type pair as (a guarded);
      create type mood as enum ('a'); create table moods as select mood 'a' as m;
      create function same(mood, mood) returns bool ${locking};
      create operator = (function = same, leftarg = mood, rightarg = mood)`);
    const run: Run = async (text) =>
      [
        await client.query<string[]>({
          text,
          rowMode: 'array',
          types: { getTypeParser: () => String },
        }),
      ]
        .flat()
        .at(-1)!.rows;
    const statements = new ReadOnlyStatements();
    const mayRun = async (text: string): Promise<boolean> => {
      await statements.check(traitsOf(text), run);
      return statements.mayRunOnReplica(traitsOf(text));
    };
    for (const text of [
      'select j.claimed from jobs j',
      'select (j).taken from jobs j',
      'table claims',
      'select (1::int8).pg_try_advisory_lock',
      'select g.pg_try_advisory_lock from generate_series(1, 1) g',
      'select from casts c where c',
      'select guarded(1)',
      "select '(1)'::pair",
      'select case m when m then 1 end from moods',
    ])
      expect(await mayRun(text), text).toBe(false);
    expect(await mayRun('select j.id from jobs j')).toBe(true);
    const claim = `select ${where}, j.claimed from jobs j`;
    await client.query(claim);
    await settled(client, `select ${where}, j.id from jobs j`);
    expect(await value(client, claim)).toBe(onPrimary());
    await client.query('drop type mood cascade');
  });

  it('judges a statement anew after its view has changed', async () => {
    const client = await connect();
    await client.query('create view changing as select true as a');
    await settled(client, `select ${where}, a from changing`);
    await client.query('create or replace view changing as select locks() as a');
    await settled(client, `select ${where}`);
    expect(await value(client, `select ${where}, a from changing`)).toBe(onPrimary());
  });

  describe('after DDL that bypasses the router', () => {
    const LOCK = 'pg_try_advisory_lock(4711)';
    const LOCKING = `create or replace view redone as select ${LOCK} as a`;
    const read = `select ${where}, a from redone`;
    const locks = `select count(*) from pg_locks where locktype = 'advisory'`;
    const replayed = async (): Promise<void> => {
      await primary.value('select pg_switch_wal()');
      const lsn = await primary.value('select pg_current_wal_flush_lsn()');
      await replica.until(`select (pg_last_wal_replay_lsn() >= '${lsn}')::text`, 'true');
    };
    const directly = async (sql: string): Promise<void> => {
      const direct = await primary.connect();
      await direct.query(`set role ann; ${sql}`).finally(() => direct.end());
      await replayed();
    };
    const reader = async (sql = read, kind = 'view', options = {}): Promise<Client> => {
      await directly(`create schema ann; create ${kind} redone as select true as a`);
      const client = await connect(options);
      await settled(client, sql);
      return client;
    };
    afterEach(async () => {
      await routers.pop()?.stop();
      await directly('drop schema ann cascade');
    });

    it.each([
      ['view', LOCKING, {}],
      ['view', LOCKING, { consistency: 'session' }],
      ['view', 'create or replace view redone as select last_value > 0 as a from numbers', {}],
      [
        'view',
        `create or replace rule "_RETURN" as on select to redone do instead select ${LOCK} as a`,
        {},
      ],
      ['table', `drop table redone; ${LOCKING}`, {}],
      [
        'table',
        `create policy p on redone using (${LOCK});
          alter table redone enable row level security, force row level security`,
        {},
      ],
    ])('reads a %s on the primary after %s (%o)', async (kind, ddl, options) => {
      const client = await reader(read, kind, options);
      await directly(ddl);
      expect(await value(client, read)).toBe(onPrimary());
      expect(await replica.value(locks)).toBe('0');
      await client.query('insert into t values (1)');
    });

    it.each([
      [{}, 'each'],
      [{ consistency: 'session' }, 'few'],
    ] as const)('with %o, asks about %s of the reads of a table', async (options, asked) => {
      const client = await reader(read, 'table', options);
      const confirms = vi.spyOn(Route.prototype, 'confirms');
      onTestFinished(() => confirms.mockRestore());
      const began = performance.now();
      let reads = 0;
      for (let i = 0; i < 30; i += 1) if ((await value(client, read)) === onReplica()) reads += 1;
      const periods = 1 + (performance.now() - began) / 100;
      expect(reads).toBeGreaterThan(0);
      if (asked === 'each') expect(confirms).toHaveBeenCalledTimes(reads);
      else expect(confirms.mock.calls.length).toBeLessThanOrEqual(periods);
      await directly(`drop table redone; ${LOCKING}`);
      await sleep(100);
      expect(await value(client, read)).toBe(onPrimary());
    });

    it('notices a view that comes earlier in search_path', async () => {
      const sql = `select ${where} from plain limit 1`;
      const client = await reader(sql);
      await directly(`create view ann.plain as select ${LOCK}`);
      expect(await value(client, sql)).toBe(onPrimary());
    });

    it('repeats a read that has waited for the DDL', async () => {
      const client = await reader(read, 'view', { consistency: 'eventual' });
      const direct = await primary.connect();
      await direct.query(`set role ann; begin; ${LOCKING}`);
      await replayed();
      const waiting = value(client, read);
      await replica.until('select count(*) from pg_locks where not granted', '1');
      await direct.query('commit').finally(() => direct.end());
      expect(await waiting).toBe(onPrimary());
    });

    it('moves a transaction that begins with the view, and refuses it in another', async () => {
      const [begun, fresh] = [await reader(), await routers[0]!.connect()];
      await pinned(begun);
      await directly(LOCKING);
      expect(await failure(begun.query(read))).toBe('25006');
      await fresh.query(BEGIN_READING);
      expect(await value(fresh, read)).toBe(onPrimary());
      expect(await value(fresh, 'show transaction_isolation')).toBe('repeatable read');
      expect(await replica.value(locks)).toBe('0');
    });

    const pinned = async (client: Client): Promise<void> => {
      // Otherwise the primary may prune a catalog, and replay would wait for the transaction.
      const holder = await primary.connect();
      onTestFinished(() => holder.end());
      await holder.query(`${BEGIN_READING}; select`);
      await replayed();
      await expect
        .poll(async () => {
          await client.query('rollback');
          await client.query(BEGIN_READING);
          return value(client, `select ${where}`);
        })
        .toBe(onReplica());
    };

    it.each([LOCK, 'last_value > 0 from numbers'])(
      'fails a later statement that has waited for a view with %s',
      async (body) => {
        const client = await reader();
        await pinned(client);
        const direct = await primary.connect();
        await direct.query(
          `set role ann; begin; create or replace view redone (a) as select ${body}`,
        );
        await replayed();
        const waiting = failure(client.query(read));
        await replica.until('select count(*) from pg_locks where not granted', '1');
        await direct.query('commit').finally(() => direct.end());
        expect(await waiting).toBe('40001');
        await replica.until(locks, '0');
      },
    );

    it.each([LOCK, 'false'])(
      'fails a cursor whose function has locked, and now returns %s',
      async (last) => {
        const returning = (result: string): string =>
          `create or replace function f() returns bool language plpgsql as 'begin return ${result}; end'`;
        const client = await reader();
        await directly(returning('false'));
        await pinned(client);
        await client.query('declare c cursor for select f() from generate_series(1, 9)');
        expect(await value(client, 'fetch c')).toBe(false);
        await directly(returning(LOCK));
        // A transaction hears of DDL when it takes a lock.
        await client.query('table t');
        const backend = routers[0]!.servers.backends.find(({ status }) => status === 'T')!;
        backend.pause();
        const fetching = failure(client.query('fetch c'));
        await replica.until(locks, '1');
        await directly(returning(last));
        backend.resume();
        expect(await fetching).toBe('40001');
        await replica.until(locks, '0');
      },
    );

    it('lets a cursor and a long read go on after a migration', async () => {
      const long = `${read}, generate_series(1, 10000)`;
      const client = await reader(read, 'table');
      await directly('alter table redone rename to base; create view redone as table base');
      await pinned(client);
      await client.query(`declare c cursor for ${long}`);
      expect(await value(client, 'fetch c')).toBe(onReplica());
      await directly('create index on base (a)');
      expect(await value(client, 'fetch c')).toBe(onReplica());
      await client.query('commit');

      // The answer becomes long only with the new view, so nothing is asked beforehand.
      await settled(client, read);
      await directly(
        'create or replace view redone as select a from base, generate_series(1, 10000)',
      );
      expect((await client.query(read)).rows).toHaveLength(10_000);
    });

    it('repeats a read whose view was replaced and changed back', async () => {
      const client = await reader(read, 'view', { consistency: 'eventual' });
      const direct = await primary.connect();
      await direct.query(`set role ann; begin; ${LOCKING}`);
      await replayed();
      const waiting = value(client, read);
      await replica.until('select count(*) from pg_locks where not granted', '1');
      // The router hears of the read's end only after the second change.
      const backend = routers[0]!.servers.backends.find(
        ({ isReplica, user }) => isReplica && user,
      )!;
      backend.pause();
      await direct.query('commit').finally(() => direct.end());
      await replica.until(locks, '1');
      await directly('create or replace view redone as select true as a');
      backend.resume();
      expect(await waiting).toBe(onPrimary());
      expect(await replica.value(locks)).toBe('0');
    });

    it('fails a read that is too long to be repeated', async () => {
      const long = `${read}, generate_series(1, 10000)`;
      const client = await reader(long);
      await directly('create or replace view redone as select false as a');
      expect((await client.query(long)).rows).toHaveLength(10_000);
      await settled(client, long);
      await directly(LOCKING);
      // The primary answers if the router finds the replica behind.
      expect(await value(client, long).catch(({ code }) => code)).toBeOneOf(['40001', onPrimary()]);
      expect(await value(await routers[0]!.connect(), long)).toBe(onPrimary());
    });
  });

  it('keeps a database in use while its client reads on a replica', async () => {
    await primary.value('create database in_use');
    await connect({ unusedMs: 0 });
    const router = routers[0]!;
    const client = await router.connect({ database: 'in_use' });
    await settled(client, `select ${where}`);
    const drop = (): Promise<unknown> => failure(primary.value('drop database in_use'));
    expect(await drop()).toBe('55006');
    router.servers.use({ ...topology, primary: { ...topology.primary!, member: 'n3' } });
    await expect
      .poll(() => router.servers.backends.map(({ member, database }) => `${member} ${database}`))
      .toContain('n3 in_use');
    await client.end();
    await expect.poll(drop).toBeUndefined();
  });

  it('lets a session read its own writes even while replay is paused, unless consistency is eventual', async () => {
    const client = await connect({ consistency: 'session' });
    const count = 'select count(*)::int from t';
    await settled(client, `select ${where} from t right join (select 1) one on true`);
    let rows = (await value(client, count)) as number;
    for (let i = 0; i < 100; i += 1) {
      await client.query('insert into t values (1)');
      expect(await value(client, count)).toBe((rows += 1));
    }
    await replica.until(count, String(rows));
    await replica.value('select pg_wal_replay_pause()');
    await client.query('insert into t values (1)');
    expect(await value(client, count)).toBe(rows + 1);
    const eventual = await connect({ consistency: 'eventual' });
    await settled(eventual, `select ${where} from t right join (select 1) one on true`);
    await eventual.query('insert into t values (1)');
    await expect.poll(() => value(eventual, count)).toBe(rows);
    const global = await connect({ consistency: 'global' });
    for (let i = 0; i < 5; i += 1) expect(await value(global, count)).toBe(rows + 2);
    await replica.value('select pg_wal_replay_resume()');
  });

  describe('while the replica lacks a commit of another connection', () => {
    const read = `select ${where} as port, max(n) as n from latest`;
    const seenBy = async (client: Client): Promise<unknown> => (await client.query(read)).rows[0];
    const fresh = () => ({ port: onPrimary(), n: 1 });
    const stale = () => ({ port: onReplica(), n: 0 });
    const reader = async (options: Parameters<typeof connect>[0] = {}): Promise<Client> => {
      const client = await connect(options);
      await expect.poll(() => seenBy(client)).toEqual(stale());
      return client;
    };
    /** The commit is asynchronous, so its WAL may not even be written. */
    const commit = async (): Promise<void> => {
      await replica.value('select pg_wal_replay_pause()');
      await replica.until('select pg_get_wal_replay_pause_state()', 'paused');
      await primary.value(
        "with w as (update latest set n = 1) select set_config('synchronous_commit', 'off', true)",
      );
    };
    beforeAll(async () => {
      await primary.value('create table latest as select 0 as n');
      await primary.value('grant select on latest to ann');
      await replica.until(
        "select has_table_privilege('ann', to_regclass('latest'), 'select')::text",
        'true',
      );
    });
    afterEach(async () => {
      await replica.value('select pg_wal_replay_resume()');
      await primary.value('update latest set n = 0');
    });

    it('shows it by default, but not on `ro`, with `session`, or on a standby site', async () => {
      const [split, ro, global, session, site] = [
        await reader(),
        await reader({ endpoint: 'read' }),
        await reader({ endpoint: 'read', consistency: 'global' }),
        await reader({ consistency: 'session' }),
        await reader(),
      ];
      const standbySite = { ...topology, primary: null, isClosed: true, isStandbySite: true };
      routers.at(-1)!.servers.use(standbySite);
      await commit();
      for (const client of [split, global]) expect(await seenBy(client)).toEqual(fresh());
      for (const client of [ro, session, site]) expect(await seenBy(client)).toEqual(stale());
    });

    it('shows it to the next statement of a READ COMMITTED transaction', async () => {
      const client = await reader();
      await client.query('begin read only');
      expect(await seenBy(client)).toMatchObject({ n: 0 });
      await commit();
      expect(await seenBy(client)).toEqual(fresh());
    });

    it('shows it to a snapshot that is taken after BEGIN, or after the end of a transaction', async () => {
      const clients = [await reader(), await reader(), await reader()] as const;
      const [begun, chained, joined] = clients;
      for (const client of clients) await client.query(BEGIN_READING);
      for (const client of [chained, joined]) expect(await seenBy(client)).toEqual(stale());
      await commit();
      expect(await seenBy(begun)).toEqual(fresh());
      expect(await seenBy(chained)).toEqual(stale());
      await chained.query('commit and chain');
      expect(await seenBy(chained)).toEqual(fresh());
      expect(await value(chained, 'show transaction_isolation')).toBe('repeatable read');
      expect(await value(chained, 'show transaction_read_only')).toBe('on');
      expect(await failure(joined.query(`select 1; commit; ${read}`))).toBe('25006');
    });

    it('lets a read wait or fail while the primary is away', async () => {
      const client = await reader();
      const router = routers[0]!;
      await commit();
      for (const isClosed of [true, false]) {
        router.servers.use({ ...topology, primary: null, isClosed });
        await router.impatiently(async () => expect(await failure(seenBy(client))).toBe('57P03'));
      }
      const waiting = seenBy(client);
      router.servers.use(topology);
      expect(await waiting).toEqual(fresh());
    });
  });

  it.each([
    [{}, BEGIN_READING],
    [{ consistency: 'session' }, 'begin read only'],
  ] as const)(
    'runs a read-only transaction on a replica, and any other on the primary (%o)',
    async (options, begin) => {
      const client = await connect(options);
      await settled(client, `select ${where}`);
      await client.query('begin');
      expect(await value(client, `select ${where}`)).toBe(onPrimary());
      await client.query('commit; ');
      // The replica must first have what that transaction may have seen.
      await settled(client, `select ${where}`);
      await client.query(begin);
      expect(await value(client, `select ${where}`)).toBe(onReplica());
      expect(await failure(client.query('insert into t values (1)'))).toBe('25006');
      await client.query('rollback');
      await client.query("set work_mem = '777kB'");
      await settled(client, `select ${where}`);
      expect(await value(client, "select current_setting('work_mem')")).toBe('777kB');
    },
  );

  it('looks like a writable server, on which a new database and table exist at once', async () => {
    const client = await connect();
    const reported: unknown[] = [];
    Reflect.get(client, 'connection').on('parameterStatus', (one: unknown) => reported.push(one));
    await settled(client, `select ${where}`);
    await settled(client, `select ${where} from plain right join (select 1) one on true`);
    expect(reported).toEqual([]);
    const admin = await primary.connect();
    await replica.value('select pg_wal_replay_pause()');
    try {
      await admin.query('create database fresh');
      await admin.query('alter table t add b int; create or replace view plain as select * from t');
      const fresh = await routers[0]!.connect({ database: 'fresh' });
      for (let i = 0; i < 5; i += 1)
        expect(await value(fresh, `select ${where}`)).toBe(onPrimary());
      // Each is checked before its first use, which goes to the primary.
      const read = {
        name: 'again',
        text: `select ${where}, max(b), $1::int from plain`,
        values: [1],
      };
      for (let i = 0; i < 5; i += 1) {
        const other = await routers[0]!.connect();
        if (i % 2 === 0) await other.query(BEGIN_READING);
        expect((await other.query(read)).rows).toMatchObject([{ current_setting: onPrimary() }]);
        await other.end();
      }
    } finally {
      await replica.value('select pg_wal_replay_resume()');
      await admin.end();
    }
  });

  it('repeats on the primary what a replica refuses', async () => {
    const client = await connect();
    await settled(client, `select ${where}`);
    await client.query('set session characteristics as transaction isolation level serializable');
    expect(await value(client, `select ${where}`)).toBe(onPrimary());
  });

  it('runs a read-only transaction on the primary unless its first statement only reads', async () => {
    const [one, two] = [await connect(), await connect()];
    await settled(one, `select ${where}`);
    await one.query('begin isolation level repeatable read, read only');
    expect(await value(one, 'select pg_try_advisory_xact_lock(1)')).toBe(true);
    expect(await value(two, 'select locks()')).toBe(false);
    expect(await value(one, 'show transaction_isolation')).toBe('repeatable read');
    expect(await failure(one.query('insert into t values (1)'))).toBe('25006');
  });

  it.each([
    ['select pg_try_advisory_lock(1)', '25006'],
    ['select locks()', '25006'],
    ['select locks() where 1 = $1', '25006'],
    ['declare c cursor with hold for select 1', '25006'],
    ['lock t in access share mode', '25006'],
    ['select last_value from numbers', '25006'],
    ['select count(*) from pg_stat_user_tables', '25006'],
    ["select pg_relation_size('fast')", '25006'],
    ['select count(*) from pg_type', undefined],
    ['select computes()', undefined],
    ["set work_mem = '5MB'; declare c cursor for select 1", undefined],
  ])('answers %s in a transaction on a replica with %s, and then writes', async (text, code) => {
    const client = await connect();
    await settled(client, `select ${where}`);
    await client.query(BEGIN_READING);
    expect(await value(client, `select ${where}`)).toBe(onReplica());
    expect(await failure(client.query(text, text.includes('$1') ? [1] : undefined))).toBe(code);
    expect(await failure(client.query('select 1'))).toBe(code && '25P02');
    await client.query('commit; insert into t values (1)');
  });

  it('does not show the replica to a statement behind the end of its transaction', async () => {
    const client = await connect();
    await settled(client, `select ${where}`);
    await client.query(BEGIN_READING);
    expect(await value(client, `select ${where}`)).toBe(onReplica());
    expect(await failure(client.query('select 1; commit; show transaction_read_only'))).toBe(
      '25006',
    );
    await client.query('rollback');
    expect(await value(client, 'show transaction_read_only')).toBe('off');
  });

  it('gives all sessions that share a snapshot the same replica', async () => {
    const replicas = ['n2', 'n3', 'n4'].map((member) => ({ ...topology.replicas[0]!, member }));
    const router = await TestRouter.start({ ...topology, replicas }, { endpoint: 'read' });
    routers.push(router);
    const [first, second, leader] = [
      await router.connect(),
      await router.connect(),
      await router.connect(),
    ];
    const members = () => new Set(router.clients.map(({ member }) => member)).size;
    expect(members()).toBe(3);
    for (const client of [first, second, leader]) {
      await client.query(
        "select set_config(name, '5MB', false) from pg_settings where name = 'work_mem'",
      );
      await client.query('begin');
      await client.query('set transaction isolation level repeatable read, read only');
    }
    const snapshot = await value(leader, 'select pg_export_snapshot()');
    for (const client of [first, second])
      await client.query(`set transaction snapshot '${snapshot}'`);
    expect(members()).toBe(1);
  });

  it('finds an exported snapshot after its replica has left, or another has returned', async () => {
    const router = await TestRouter.start(topology, { endpoint: 'read' });
    routers.push(router);
    const [leader, worker] = [await router.connect(), await router.connect()];
    for (const [replicas, port] of [
      [[], onReplica()],
      [topology.replicas, onPrimary()],
    ] as const) {
      await leader.query('begin isolation level repeatable read');
      const snapshot = await value(leader, 'select pg_export_snapshot()');
      router.servers.use({ ...topology, replicas });
      await worker.query('begin isolation level repeatable read');
      await worker.query(`set transaction snapshot '${snapshot}'`);
      expect(await value(worker, `select ${where}`)).toBe(port);
      for (const client of [leader, worker]) await client.query('commit');
      const left = `select count(*)::text from pg_stat_activity where usename = 'ann'`;
      if (replicas.length === 0) await expect.poll(() => replica.value(left)).toBe('0');
    }
  });

  it('moves sessions off a replica between transactions, unless they are tied, and back', async () => {
    const replicas = ['n2', 'n3'].map((member) => ({ ...topology.replicas[0]!, member }));
    const router = await TestRouter.start(
      { ...topology, replicas: [replicas[0]!] },
      { endpoint: 'read' },
    );
    routers.push(router);
    const clients = [
      await router.connect(),
      await router.connect(),
      await router.connect(),
    ] as const;
    const [free, busy, tied] = clients;
    const members = async () => {
      for (const client of clients) await client.query('select 1');
      return router.clients.map(({ member }) => member);
    };
    await free.query("set work_mem = '7MB'");
    await busy.query('begin; select 1');
    await tied.query('select pg_advisory_lock(1)');
    router.servers.use({ ...topology, replicas: [replicas[1]!] });
    expect(await members()).toEqual(['n3', 'n2', 'n2']);
    await busy.query('commit');
    expect(await members()).toEqual(['n3', 'n3', 'n2']);
    router.servers.use({ ...topology, replicas });
    await expect.poll(members).toEqual(['n2', 'n2', 'n2']);
    expect(await value(free, 'show work_mem')).toBe('7MB');
    expect(await value(tied, 'select pg_advisory_unlock(1)::text')).toBe('true');
  });

  it.each(['read', 'split'] as const)(
    'keeps a transaction failed that has lost its replica (%s)',
    async (endpoint) => {
      const client = await connect({ endpoint });
      await settled(client, `select ${where}`);
      await client.query(BEGIN_READING);
      expect(await value(client, `select ${where}`)).toBe(onReplica());
      await replica.value(
        `select count(pg_terminate_backend(pid, 10000)) from pg_stat_activity where usename = 'ann'`,
      );
      expect(await failure(client.query('select 1'))).toBe('40001');
      expect(await failure(client.query('insert into t values (1)'))).toBe('25P02');
      expect((await client.query('commit')).command).toBe('ROLLBACK');
      await settled(client, `select ${where}`);
    },
  );

  it('sends a write to the primary even if it follows a read in a pipeline', async () => {
    const { host, port } = await connect();
    const client = await ClientConnection.connect({
      host,
      port,
      user: 'ann',
      password: "ann's",
      applicationName: 'pipeline',
      parameters: { database: 'postgres' },
      timeoutMs: 10_000,
    });
    client.write(Buffer.concat([BEGIN_READING, 'commit', 'insert into t values (1)'].map(query)));
    let answers = '';
    while (answers.length < 6) answers += (await client.next()).type.replace('S', '');
    client.destroy();
    expect(answers).toBe('CZCZCZ');
  });

  it('moves sessions away from a replica that lags too much, and back', async () => {
    const reader = await connect({ endpoint: 'read', maxLagMs: 100 });
    await settled(reader, `select ${where}`);
    await replica.value('select pg_wal_replay_pause()');
    await primary.value('insert into t values (1)');
    await expect.poll(() => value(reader, `select ${where}`)).toBe(onPrimary());
    await replica.value('select pg_wal_replay_resume()');
    await settled(reader, `select ${where}`);
  });

  it('reads on no replica that has WAL which a failover has given up', async () => {
    await primary.value('create table forked as select 0 as n');
    await primary.value('grant select on forked to ann');
    await primary.stop();
    const promoted = await primary.copyAsStandby();
    try {
      await primary.start();
      await primary.writeWal(1);
      await primary.value('update forked set n = 1');
      await replica.until("select to_regclass('forked')::text", 'forked');
      await replica.until('select n::text from forked', '1');
      const client = await connect();
      const read = `select ${where} || ' ' || n from forked`;
      await expect.poll(() => value(client, read)).toBe(`${onReplica()} 1`);
      await promoted.value('select pg_promote()');
      const address = { member: 'n3', host: '127.0.0.1', port: promoted.port };
      routers[0]!.servers.use({ ...topology, primary: address });
      await client.query('select 1');
      await promoted.value('update forked set n = 2');
      for (let i = 0; i < 5; i += 1) expect(await value(client, read)).toBe(`${promoted.port} 2`);
    } finally {
      await promoted.destroy();
    }
  });

  it('takes the latest settings to the replica for each read', async () => {
    const client = await connect();
    const read = `select ${where} || current_setting('app.tenant', true)`;
    await client.query("set app.tenant = ''");
    await settled(client, read);
    for (const tenant of ['a', 'b', 'c']) {
      await client.query(`set app.tenant = ${tenant}`);
      await expect.poll(() => value(client, read)).toMatch(onReplica());
      expect(await value(client, read)).toMatch(new RegExp(`^\\d+${tenant}$`));
      await client.query('reset app.tenant');
      expect(await value(client, read)).toMatch(/^\d+$/);
    }
  });

  it('falls back to the primary if no replica is left, and still refuses writes', async () => {
    const reader = await connect({ endpoint: 'read' });
    expect(await value(reader, `select ${where}`)).toBe(onReplica());
    routers.at(-1)!.servers.use({ ...topology, replicas: [] });
    expect(await value(reader, `select ${where}`)).toBe(onPrimary());
    expect(await failure(reader.query('insert into t values (1)'))).toBe('25006');
  });
});
