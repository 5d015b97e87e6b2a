/** Tests how a coordinator's sessions share connections, and how they are interrupted. */
import { once } from 'node:events';
import { Client, type ClientConfig } from 'pg';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { cancel, failure, value } from '../../router/testing/test-router.ts';
import { quickPassword } from '../../router/testing/test-server.ts';
import { sleep } from '../../system/lifecycle.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { marking } from '../commit/deadlocks.ts';
import { GTM } from '../nodes.ts';
import { describeEngines } from '../testing/engines.ts';
import { TestShards } from '../testing/test-shards.ts';

const DATANODES = ['dn1', 'dn2'];
/** The size of the first coordinator's pool. */
const CONNECTIONS = 2;
const BOB = { user: 'bob', password: 'bob' };
const BLOCKED = 'update t set n = n + 1 where id = 1';
/**
 * A timeout that must not expire by accident. The servers' timers cannot be skipped, so it is longer
 * than the pauses of a busy machine. time-limits.test.ts checks the exact times.
 */
const TIMEOUT = '10s';

describeEngines(suiteVersions(18), (engine, version) => {
  let shards: TestShards;
  /** The port of a second coordinator with the default pool, and a session there. */
  let roomy: number;
  let admin: Client;
  const clients: Client[] = [];

  beforeAll(async () => {
    shards = await TestShards.start(version, {
      engine,
      datanodes: DATANODES,
      isShared: true,
      connections: CONNECTIONS,
      settings: { 'citus.shard_count': 2, max_prepared_transactions: 100 },
    });
    roomy = await shards.addCoordinator({ isShared: true });
    admin = await shards.connect({ port: roomy });
    for (const sql of [
      `create role bob login ${quickPassword('bob')}`,
      'create table t (id int primary key, n int) distribute by hash (id)',
      'insert into t select generate_series(1, 20), 0',
      'create sequence s',
      'grant all on t to bob',
    ])
      await admin.query(sql);
  });
  afterEach(() => Promise.all(clients.splice(0).map((client) => client.end())));
  afterAll(() => shards?.stop());

  async function connect(options: ClientConfig = {}): Promise<Client> {
    const client = await shards.connect({ ...BOB, ...options });
    clients.push(client);
    return client;
  }
  const asAnn = { user: 'ann', password: 'secret' };
  const issuedPid = (client: Client): number =>
    (client as Client & { processID: number }).processID;
  const ending = async (client: Client): Promise<unknown> => (await once(client, 'error'))[0].code;

  /** Makes every session of the first coordinator give up its connections, unless it is tied. */
  async function crowd(free = CONNECTIONS, options: ClientConfig = asAnn): Promise<Client[]> {
    const others: Client[] = [];
    while (others.length < free) {
      others.push(await connect(options));
      await others.at(-1)!.query('begin');
    }
    return others;
  }
  const finish = (all: Client[]): Promise<unknown> =>
    Promise.all(all.map((one) => one.query('rollback')));

  async function waitingForLocks(): Promise<number> {
    const sql =
      "select count(*) from pg_stat_activity where wait_event_type = 'Lock' and query !~ 'pgxc_barrier'";
    const counts = await Promise.all(DATANODES.map((node) => shards.servers.get(node)!.value(sql)));
    return counts.reduce((sum, count) => sum + Number(count), 0);
  }

  /** Runs `work` while another session has locked the row that BLOCKED changes. */
  async function whileLocked(work: () => Promise<void>): Promise<void> {
    const holder = await connect({ port: roomy });
    await holder.query(`begin; ${BLOCKED}`);
    await work();
    await holder.query('rollback');
  }

  /** Returns the SQLSTATE of a statement that waits on a datanode until it is interrupted. */
  async function interrupted(client: Client, interrupt: () => Promise<unknown>): Promise<unknown> {
    const result = failure(client.query(BLOCKED));
    await expect.poll(waitingForLocks).toBe(1);
    await interrupt();
    await expect.poll(waitingForLocks).toBe(0);
    return result;
  }

  it("moves settings and prepared statements with a session, but not another one's currval()", async () => {
    const session = await connect(asAnn);
    const read = {
      name: 'read',
      text: "select current_setting('app.tenant', true) as tenant, current_user as role from t where id = $1",
      values: [1],
    };
    await session.query("select nextval('s'); set app.tenant = 'a'; set role bob");
    expect((await session.query(read)).rows).toEqual([{ tenant: 'a', role: 'bob' }]);
    const others = await crowd();
    for (const other of others) {
      const [row] = (await other.query(read)).rows;
      expect([row.tenant || null, row.role]).toEqual([null, 'ann']);
      expect(await failure(other.query('select lastval()'))).toBe('55000');
      await other.end();
    }
    expect((await session.query(read)).rows).toEqual([{ tenant: 'a', role: 'bob' }]);
  });

  it.each([
    ['create temp table mine as select 1 as n', 'select n from mine'],
    ['select pg_advisory_lock(1)', 'select pg_advisory_unlock(1)::int'],
    ['listen news', 'select count(*)::int from pg_listening_channels()'],
    ['declare c cursor with hold for select 1', 'fetch c'],
    ['prepare p as select 1', 'execute p'],
  ])('keeps the connection of a session after %s', async (tie, use) => {
    const session = await connect();
    await session.query(tie);
    const others = await crowd(CONNECTIONS - 1, BOB);
    const late = connect();
    await finish(others);
    await (await late).query('begin');
    expect(await value(session, use)).toBe(1);
  });

  it('leaks nothing when clients give up waiting', async () => {
    const waiter = await connect();
    const holders = await crowd();
    const impatient = { host: '127.0.0.1', port: shards.port, database: 'postgres', ...BOB };
    const attempts = Array.from({ length: 5 }, () =>
      failure(new Client({ ...impatient, connectionTimeoutMillis: 300 }).connect()),
    );
    expect(await Promise.all(attempts)).not.toContain(undefined);
    const canceled = failure(waiter.query('select 1'));
    const console = await connect({ ...asAnn, database: 'pgorbit' });
    const states = async (): Promise<unknown> =>
      (await console.query('show clients')).rows.map(({ state }) => state);
    await expect.poll(states).toContain('waiting');
    await cancel(waiter);
    expect(await canceled).toBe('57014');
    await finish(holders);
    expect(await crowd()).toHaveLength(CONNECTIONS);
  });

  async function transfer(count: number, ports: number[], rounds: number): Promise<void> {
    const before = await value(admin, 'select sum(n)::int from t');
    const all = await Promise.all(
      Array.from({ length: count }, (_, i) => connect({ port: ports[i % ports.length]! })),
    );
    await Promise.all(
      all.map(async (client, i) => {
        for (let round = 0; round < rounds; round += 1) {
          await client.query('begin');
          for (const id of [1 + (i % 10), 11 + ((i + round) % 10)])
            await client.query('update t set n = n + 1 where id = $1', [id]);
          await client.query('commit');
          await client.query('select count(*) from t');
        }
      }),
    );
    expect(await value(admin, 'select sum(n)::int from t')).toBe(
      Number(before) + 2 * count * rounds,
    );
  }

  it('serves many more active clients than it has connections', () =>
    transfer(16, [shards.port], 2));

  it('keeps two coordinators with 200 active and 2,000 idle clients within max_connections', async () => {
    const ports = [roomy, await shards.addCoordinator({ isShared: true })];
    for (let i = 0; i < 2_000; i += 1) await connect({ port: ports[i % 2]! });
    const idle = [...clients];
    await transfer(200, ports, 3);
    const counts = await Promise.all(idle.map((one) => value(one, 'select count(*)::int from t')));
    expect(new Set(counts)).toEqual(new Set([20]));
  });

  /** Returns the statements that lock a row on dn1 and on dn2. */
  async function rowLocks(): Promise<[string, string]> {
    const { rows } = await admin.query("execute direct on (dn1, dn2) 'select min(id) from t'");
    const lock = (row: number): string => `update t set n = n where id = ${rows[row].min}`;
    return [lock(0), lock(1)];
  }

  it.runIf(engine === 'postgres')(
    'ends a deadlock between sessions that have moved (only with the default engine)',
    async () => {
      const pair = [await connect(asAnn), await connect(asAnn)];
      const locks = await rowLocks();
      const update = (i: number, row: number): Promise<unknown> => pair[i]!.query(locks[row]!);
      for (const i of [0, 1]) await update(i, i);
      await finish(await crowd());
      for (const i of [0, 1]) await pair[i]!.query('begin').then(() => update(i, i));
      const results = await Promise.all([failure(update(0, 1)), failure(update(1, 0))]);
      expect(new Set(results)).toEqual(new Set(['40P01', undefined]));
    },
  );

  it.runIf(engine === 'postgres')(
    'ends a deadlock although another session has the same mark (only with the default engine)',
    async () => {
      const [first, second] = await rowLocks();
      const [one, other] = [await connect(), await connect()];
      await one.query(`begin; ${first}`);
      await other.query(`begin; ${second}`);
      // It stands for a session whose process on the gtm's former primary had the same ID.
      const { port } = shards.servers.get('dn1')!;
      const namesake = await connect({ port });
      await namesake.query(marking(Number(await value(one, 'select pg_backend_pid()'))));
      const queued = namesake.query('begin; lock t; rollback');
      await expect.poll(waitingForLocks).toBe(1);
      const results = await Promise.all([
        failure(one.query(`${second}; rollback`)),
        failure(other.query(`${first}; rollback`)),
      ]);
      expect(results).toContain('40P01');
      await queued;
    },
  );

  it('holds statements back from PAUSE until RESUME', async () => {
    const session = await connect();
    const console = await connect({ ...asAnn, database: 'pgorbit' });
    await session.query('select count(*) from t');
    await console.query('pause');
    const count = value(session, 'select count(*)::int from t');
    await expect
      .poll(async () => (await console.query('show clients')).rows)
      .toMatchObject([{ state: 'waiting' }]);
    await console.query('resume');
    expect(await count).toBe(20);
  });

  it('cancels a statement on a datanode by any process ID, through another coordinator', async () => {
    const victim = await connect({ application_name: 'victim' });
    const pid = await value(victim, 'select pg_backend_pid()');
    const signals: [string, unknown[]][] = [
      [`select pg_cancel_backend(${String(pid)})`, []],
      [
        'select pg_catalog.pg_cancel_backend(pid) from pg_stat_activity where application_name = $1',
        ['victim'],
      ],
      ['select * from pg_cancel_backend($1)', [issuedPid(victim)]],
    ];
    await whileLocked(async () => {
      expect(await interrupted(victim, () => cancel(victim))).toBe('57014');
      for (const signal of signals) {
        const send = async (): Promise<void> =>
          expect((await admin.query(...signal)).rows).toEqual([{ pg_cancel_backend: true }]);
        expect(await interrupted(victim, send)).toBe('57014');
      }
    });
    expect(await value(victim, 'select 1')).toBe(1);
  });

  it('lets nobody signal a session without the privilege', async () => {
    const caller = await connect();
    const pid = Number(await value(admin, 'select pg_backend_pid()'));
    for (const one of [pid, issuedPid(admin)])
      expect(await failure(caller.query(`select pg_terminate_backend(${one})`))).toBe('42501');
    await caller.query(
      `select set_config('pgorbit.signaled', 'terminate ${pid}', true), pg_cancel_backend(1)`,
    );
    expect(await value(caller, 'select pg_cancel_backend(2000000000)')).toBe(false);
    expect(await value(admin, 'select pg_backend_pid()')).toBe(pid);
  });

  it('terminates a session on all nodes, even if only its process on the gtm is told', async () => {
    const terminations = [
      (victim: Client) => admin.query('select pg_terminate_backend($1)', [issuedPid(victim)]),
      (_: Client, pid: unknown) => admin.query('select pg_terminate_backend($1)', [pid]),
      (_: Client, pid: unknown) =>
        shards.servers.get(GTM)!.value(`select pg_terminate_backend(${String(pid)})`),
    ];
    await whileLocked(async () => {
      for (const terminate of terminations) {
        const victim = await connect();
        const pid = await value(victim, 'select pg_backend_pid()');
        await victim.query('begin; update t set n = n where id = 2');
        expect(await interrupted(victim, () => terminate(victim, pid))).toBe('57P01');
        await admin.query('update t set n = n where id = 2');
      }
    });
  });

  it("applies statement_timeout, and a lock_timeout from the gtm's configuration, to the datanodes", async () => {
    const gtm = shards.servers.get(GTM)!;
    await whileLocked(async () => {
      const session = await connect({ statement_timeout: 500 });
      await expect(session.query(BLOCKED)).rejects.toThrow('due to statement timeout');
      if (engine === 'citus') return;
      await gtm.value("alter role bob set lock_timeout = '100ms'");
      expect(await failure((await connect()).query(BLOCKED))).toBe('55P03');
      await gtm.value('alter role bob reset lock_timeout');
    });
  });

  it('counts the wait for a connection towards statement_timeout', async () => {
    const session = await connect({ options: `-c statement_timeout=${TIMEOUT}` });
    await session.query('select 1');
    await crowd();
    await expect(session.query('select 1')).rejects.toThrow('due to statement timeout');
  });

  it('ends a transaction for being idle only if it is idle on all nodes', async () => {
    const limit = 'idle_in_transaction_session_timeout';
    await admin.query(`alter role bob set ${limit} = '${TIMEOUT}'`);
    const [busy, idle] = [await connect(), await connect()];
    await admin.query(`alter role bob reset ${limit}`);
    await busy.query('begin; select pg_advisory_xact_lock(1)');
    await busy.query('insert into t select generate_series(21, 40), 0');
    // `busy` now uses only one datanode until `idle`, which begins later, has timed out.
    let code: unknown = null;
    void ending(idle).then((one) => (code = one));
    await idle.query('begin; select pg_advisory_xact_lock(2)');
    await idle.query('insert into t select generate_series(41, 60), 0');
    for (; code === null; await sleep(100)) await busy.query(BLOCKED);
    expect(code).toBe('25P03');
    expect(await value(busy, `show ${limit}`)).toBe(TIMEOUT);
    expect(await value(busy, 'select count(*)::int from t')).toBe(40);
    // This would wait if `idle` still had its rows on any datanode.
    await admin.query('begin; insert into t select generate_series(41, 60), 0; rollback');
  });

  it('ends sessions for the limits that they set themselves', async () => {
    const limits = [
      [`set idle_session_timeout = '${TIMEOUT}'`, '57P05'],
      [`begin; ${BLOCKED}; set local idle_in_transaction_session_timeout = '${TIMEOUT}'`, '25P03'],
      ...(version >= 17
        ? [[`set transaction_timeout = '${TIMEOUT}'; commit; begin`, '25P04']]
        : []),
    ];
    await Promise.all(
      limits.map(async ([sql, code]) => {
        const session = await connect({ port: roomy });
        const ended = ending(session);
        await session.query(sql!);
        expect(await ended).toBe(code);
      }),
    );
  });

  it('gives the datanodes the settings whose names were computed', async () => {
    const session = await connect(asAnn);
    const count = (condition: string): Promise<unknown> =>
      value(session, `select count(*)::int from t where id <= ${condition}::int`);
    await session.query(
      "create function put(k text, v text) returns text language sql as $$ select set_config('app.' || k, v, false) $$",
    );
    await session.query("select put('limit', '3')");
    expect(await count("current_setting('app.limit', true)")).toBe(3);
    await session.query("select put($1, '4')", ['other']);
    expect(await count("current_setting(concat('app.', 'other'), true)")).toBe(4);
    await session.query(
      "create view few as select * from t where id <= current_setting('app.most', true)::int",
    );
    await session.query("select put(reverse('tsom'), '5')");
    await session.query('grant select on few to bob');
    await finish(await crowd(CONNECTIONS - 1));
    expect(await value(session, 'select count(*)::int from few')).toBe(5);
    // Only a superuser could give the datanodes the setting of an extension.
    const other = await connect();
    await other.query(
      "select put('most', '6'), current_setting('plpgsql.variable_conflict', true)",
    );
    expect(await value(other, 'select count(*)::int from few')).toBe(6);
  });

  it('refuses to use datanodes while array_nulls is off', async () => {
    const session = await connect();
    await session.query('set array_nulls = off');
    expect(await failure(session.query('select * from (select n from t) as all_rows'))).toBe(
      '0A000',
    );
    await session.query('reset array_nulls');
    expect(await value(session, 'select count(*)::int from t')).toBe(20);
  });

  it('keeps a session and its role when the gtm restarts, unless it has lost a lock', async () => {
    const [session, tied] = [await connect(asAnn), await connect()];
    await session.query('set role pg_monitor');
    await tied.query('select pg_advisory_lock(1)');
    // These queries follow those with which the coordinator reads the sessions' state.
    for (const one of [session, tied]) await one.query('select 1');
    const ended = ending(tied);
    await shards.servers.get(GTM)!.stop();
    await shards.servers.get(GTM)!.start();
    expect(await ended).toBe('57P01');
    expect(await value(session, 'select current_user')).toBe('pg_monitor');
  });

  it.runIf(engine === 'postgres')(
    'tells sessions apart after the gtm has restarted (only with the default engine)',
    async () => {
      const [first, second] = await rowLocks();
      const gtm = shards.servers.get(GTM)!;
      const marks = "select string_agg(objid::text, ' ') from pg_locks where locktype = 'advisory'";
      const marksOf = async (node: string): Promise<string[]> =>
        String(await shards.servers.get(node)!.value(marks)).split(' ');
      const [spanning, busy] = [await connect(), await connect({ port: roomy })];
      await spanning.query(`begin; ${first}`);
      await busy.query('begin');
      await busy.query(second);
      const before = await marksOf('dn2');
      await gtm.stop();
      await gtm.start();

      // Another session may get the ID of the lost process.
      for (const sql of ['rollback', 'begin', second]) await busy.query(sql);
      expect(before).not.toEqual(expect.arrayContaining(await marksOf('dn2')));

      // Both get a new process while they have locks on a datanode.
      await busy.query('select pg_advisory_xact_lock(1)');
      const results = await Promise.all([
        failure(spanning.query('select pg_advisory_xact_lock(1)')),
        failure(busy.query(first)),
      ]);
      expect(new Set(results)).toEqual(new Set(['40P01', undefined]));
      await finish([spanning, busy]);
      for (const one of [spanning, busy])
        expect(await value(one, `${marks} and pid = pg_backend_pid()`)).toBeNull();
    },
  );
});
