import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { cancel, failure, value } from '../../router/testing/test-router.ts';
import { suiteVersions, type TestPostgres } from '../../wal/testing/postgres.ts';
import { logAllSequences } from '../execute/unlogged-sequences.ts';
import { GTM } from '../nodes.ts';
import { describeEngines } from '../testing/engines.ts';
import { TestShards } from '../testing/test-shards.ts';

const WAITING = "select count(*) from pg_stat_activity where wait_event = 'SyncRep'";
const NEXT = "nextval('numbers')";

/** The statements of a session, of which the last has drawn a value when it is answered. */
const WAYS = [
  [`select ${NEXT}`],
  ['set synchronous_commit = off', `select ${NEXT}`],
  ['begin', `select ${NEXT}`],
  [`select ${NEXT} + 0`],
  ['insert into invoices (tenant) values (1)'],
  ['set synchronous_commit = off', 'insert into invoices (tenant) values (1)'],
  [`insert into invoices values (1, ${NEXT})`],
  ['insert into invoices (tenant) select 1 from generate_series(1, 2)'],
  ['begin', 'insert into invoices (tenant) values (1) returning number'],
  ['begin', 'insert into invoices (tenant) select 1 from generate_series(1, 2) returning number'],
  [`select ${NEXT} from invoices`],
  ['table next_number'],
  ['select draw()'],
  [`prepare p as select ${NEXT}`, 'execute p'],
  ['prepare p (int8) as select $1', `execute p (${NEXT})`],
  ['begin', `declare c cursor for select ${NEXT}`, 'fetch c'],
  ['begin', `declare c cursor with hold for select ${NEXT}`, 'commit'],
  [`create temp table t (n int8 default ${NEXT})`, 'insert into t default values'],
];

describeEngines(suiteVersions(18), (engine, version) => {
  let shards: TestShards;
  let gtm: TestPostgres;
  let otherPort: number;

  beforeAll(async () => {
    // The WAL writer must not flush what a test expects the coordinator to.
    const settings = { wal_writer_delay: '10s', autovacuum: 'off' };
    shards = await TestShards.start(version, { engine, datanodes: ['dn1', 'dn2'], settings });
    gtm = shards.servers.get(GTM)!;
    otherPort = await shards.addCoordinator({});
  });
  afterAll(() => shards?.stop());

  async function session(port = shards.port): Promise<Client> {
    const client = await shards.connect({ port });
    onTestFinished(() => client.end());
    return client;
  }

  beforeEach(async () => {
    const client = await session();
    for (const sql of [
      'drop view if exists next_number',
      'drop table if exists invoices',
      'drop sequence if exists numbers cascade',
      'create sequence numbers',
      `create table invoices (tenant int, number int8 default ${NEXT}) distribute by hash (tenant)`,
      'insert into invoices values (1, 0)',
      `create view next_number as select ${NEXT}`,
      `create or replace function draw() returns int8 language plpgsql as $$ begin return ${NEXT}; end $$`,
    ])
      await client.query(sql);
  });

  /** Writes the sequence's WAL record for the next values, in a transaction that stays open. */
  async function drawElsewhere(): Promise<void> {
    const direct = await gtm.connect();
    onTestFinished(() => direct.end());
    await direct.query(`begin; select ${NEXT}`);
  }

  async function crash(): Promise<void> {
    await gtm.kill();
    await gtm.start();
  }

  async function loseQuorum(): Promise<() => Promise<void>> {
    const regain = async (): Promise<void> => {
      await gtm.value('alter system reset synchronous_standby_names');
      await gtm.value('select pg_reload_conf()');
    };
    onTestFinished(regain);
    await gtm.waitForStandby('absent');
    return regain;
  }

  it('gives no value out again after a crash, whoever has written its record', async () => {
    const [drawer, writer] = [await session(), await session(otherPort)];
    await drawElsewhere();
    await drawer.query('begin');
    const number = Number(await value(drawer, `select ${NEXT}`));
    await writer.query('insert into invoices values (1, $1)', [number]);
    await crash();
    expect(Number(await value(await session(), `select ${NEXT}`))).toBeGreaterThan(number);
  });

  it('does not take a position from before a crash for safe', async () => {
    for (let round = 0; round < 2; round += 1) {
      await drawElsewhere();
      await (await session()).query('insert into invoices (tenant) values (1)');
      await crash();
    }
    const client = await session();
    await client.query('insert into invoices (tenant) values (1), (1)');
    expect(await value(client, 'select count(distinct number)::int from invoices')).toBe(5);
  });

  it.each(WAYS.map((way) => [way.join('; '), way]))('waits for the quorum: %s', async (_, way) => {
    const client = await session();
    for (const sql of way.slice(0, -1)) await client.query(sql);
    const regain = await loseQuorum();
    await drawElsewhere();
    let isAnswered = false;
    const answer = client.query(way.at(-1)!).then(() => (isAnswered = true));
    await gtm.until(WAITING, '1');
    expect(isAnswered).toBe(false);
    // With Citus, a read of several shards would wait for the commit.
    const count = 'select count(*)::int from invoices where tenant = 1';
    expect(await value(await session(), count)).toBe(1);
    await regain();
    await answer;
  });

  it.each([['begin read only', `select case when false then ${NEXT} end`], ['select declared()']])(
    'does not wait for what draws nothing: %s',
    async (...way) => {
      const client = await session();
      await client.query(`create or replace function declared() returns int language plpgsql
      as $$ declare n int default 1; begin return n; end $$`);
      for (const sql of way.slice(0, -1)) await client.query(sql);
      await loseQuorum();
      await drawElsewhere();
      expect((await client.query(way.at(-1)!)).rowCount).toBe(1);
    },
  );

  it('gives an error if the wait is canceled, or the gtm crashes meanwhile', async () => {
    const [canceled, waiting] = [await session(), await session()];
    await loseQuorum();
    await drawElsewhere();
    const sql = 'insert into invoices (tenant) values (1) returning number';
    const ends = [];
    for (const client of [canceled, waiting]) {
      await client.query('begin');
      ends.push(failure(client.query(sql)));
    }
    await gtm.until('select last_value from numbers', '3');
    await gtm.until(WAITING, '1');
    await cancel(canceled);
    expect(await ends[0]).toBe('57014');
    await gtm.value('alter system reset synchronous_standby_names');
    await crash();
    expect(await ends[1]).toBe('40001');
  });

  it('answers 08007 if a cancel ends the wait of a commit that the gtm makes by itself', async () => {
    const client = await session();
    await client.query("set client_min_messages = 'error'");
    await loseQuorum();
    const end = failure(client.query("select pg_logical_emit_message(true, 'test', '')"));
    await gtm.until(WAITING, '1');
    await cancel(client);
    expect(await end).toBe('08007');
    expect(await value(client, 'select 1')).toBe(1);
  });

  it('keeps the sequences of an unlogged table, whose rows survive on the datanodes', async () => {
    const client = await session();
    await client.query('create unlogged table cache (a serial) distribute by hash (a)');
    await client.query('alter table cache add b int, alter b set not null');
    // Citus can't add an identity to a distributed table.
    if (engine === 'citus') await client.query('create unlogged sequence spare');
    await client.query(
      `alter table cache alter b ${engine === 'citus' ? "set default nextval('spare')" : 'add generated always as identity'}`,
    );
    await client.query('insert into cache default values');
    await crash();
    const sql = 'insert into cache default values returning least(a, b)';
    expect(await value(await session(), sql)).toBeGreaterThan(1);
  });

  it('makes an existing sequence logged, but gives way to a client that uses it', async () => {
    const direct = await gtm.connect();
    onTestFinished(() => direct.end());
    await direct.query(`set citus.enable_ddl_propagation = off;
      create unlogged sequence "Busy"; create unlogged sequence idle; select nextval('idle')`);
    await direct.query(`begin; select nextval('"Busy"')`);
    const log = (): Promise<void> => logAllSequences(shards.primaries.gtm.connect);
    const left =
      "select string_agg(relname, ',') from pg_class where relkind = 'S' and relpersistence = 'u'";
    await expect(log()).rejects.toThrow('lock timeout');
    expect(await gtm.value(left)).toBe('Busy');
    await direct.query('commit');
    await log();
    const client = await session();
    const draw = `select least(nextval('"Busy"'), nextval('idle'))::int`;
    expect(await value(client, draw)).toBe(2);
    await crash();
    expect(await value(await session(), draw)).toBeGreaterThan(2);
  });

  it('reads no view that has taken the name of a sequence meanwhile', async () => {
    const direct = await gtm.connect();
    onTestFinished(() => direct.end());
    await direct.query(`set citus.enable_ddl_propagation = off;
      create schema one; create unlogged sequence one.s; select nextval('one.s'); create schema two;
      create view two.s as select 1::int8 as last_value, true as is_called, 1 / (0 * random()) as log_cnt`);
    const swap = 'alter schema one rename to three; alter schema two rename to one;';
    await logAllSequences((database) => {
      const sql = shards.primaries.gtm.connect(database);
      return {
        query: (text, ...rest) =>
          sql.query(text.replace('one.s set logged;', `$& ${swap}`), ...rest),
        close: () => sql.close(),
      };
    });
    expect(await gtm.value('select log_cnt from three.s')).toBe('0');
  });

  it
    .runIf(engine === 'citus')
    .each([
      'call store()',
      'do $$ begin insert into invoices (tenant) values (1); end $$',
      'do $$ begin call store(); perform pgxc_use_two_phases(); commit; end $$',
    ])('commits no row before its value is safe: %s (only with Citus)', async (sql) => {
    const client = await session();
    await client.query(`create or replace procedure store() language plpgsql
      as $$ begin insert into invoices (tenant) values (1); end $$`);
    const regain = await loseQuorum();
    await drawElsewhere();
    const answer = client.query(sql);
    await gtm.until(WAITING, '1');
    const count = 'select count(*)::int from invoices where tenant = 1';
    expect(await value(await session(), count)).toBe(1);
    await regain();
    await answer;
    expect(await value(client, count)).toBe(2);
  });

  it.runIf(engine === 'citus')(
    'goes on waiting for the quorum if a commit is canceled on the gtm (only with Citus)',
    async () => {
      const client = await session();
      await client.query("set client_min_messages = 'error'");
      const regain = await loseQuorum();
      let isAnswered = false;
      const answer = client
        .query('insert into invoices (tenant) values (2), (3)')
        .then(() => (isAnswered = true));
      await gtm.until(WAITING, '1');
      const now = await gtm.value(
        "select now()::text, pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'",
      );
      await gtm.until(`${WAITING} and xact_start > '${now}'`, '1');
      expect(isAnswered).toBe(false);
      await regain();
      await answer;
    },
  );

  if (engine === 'citus') return;

  it('secures the value of a row whose session has synchronous_commit = off', async () => {
    const client = await session();
    await client.query('set synchronous_commit = off');
    const regain = await loseQuorum();
    await drawElsewhere();
    const answer = client.query('insert into invoices (tenant) values (1)');
    await gtm.until(WAITING, '1');
    expect(await value(await session(), 'select count(*)::int from invoices')).toBe(1);
    await regain();
    await answer;
  });

  it('answers SELECT nextval() like a server, and mostly with one query', async () => {
    const client = await session();
    const ask = async (one: Client, text: string, choices: object): Promise<unknown> => {
      await one.query("select setval('numbers', 41)");
      const { fields, rows, command, rowCount } = await one.query({ text, ...choices });
      return [fields, rows, command, rowCount, await value(one, 'select lastval()')];
    };
    const direct = await gtm.connect();
    onTestFinished(() => direct.end());
    for (const text of [`select ${NEXT}`, `SELECT pg_catalog.${NEXT} AS Next_1;`])
      for (const choices of [{}, { name: text }, { queryMode: 'extended', binary: true }])
        expect(await ask(client, text, choices)).toEqual(await ask(direct, text, choices));
    expect(await failure(client.query("select nextval('missing')"))).toBe('42P01');
    const lastQuestion =
      "select max(query_start)::text from pg_stat_activity where query like '%execute positions'";
    const questions = new Set<string>();
    for (let i = 0; i < 100; i += 1) {
      await client.query(`select ${NEXT}`);
      questions.add(await gtm.value(lastQuestion));
    }
    expect(questions.size).toBeLessThan(30);
  });

  it('commits on the gtm only for the records of the sequence', async () => {
    const client = await session();
    const transactions = async (): Promise<number> =>
      Number(await gtm.value('select pg_snapshot_xmax(pg_current_snapshot())'));
    const before = await transactions();
    for (let i = 0; i < 200; i += 1) await client.query('insert into invoices (tenant) values (1)');
    expect((await transactions()) - before).toBeLessThan(30);
  });
});
