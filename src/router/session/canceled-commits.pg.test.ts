import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import type { TestPostgres } from '../../wal/testing/postgres.ts';
import { query } from '../../wire/frontend.ts';
import { extended, FLUSH, RawSession, SYNC } from '../testing/raw-session.ts';
import { cancel, failure, TestRouter, value } from '../testing/test-router.ts';
import { serverForRouter } from '../testing/test-server.ts';

const INSERT = 'insert into t values (1)';
/** The first number is that of the standbys which have to confirm a commit. Only one exists. */
const [AVAILABLE, MISSING] = ['ANY 1 (standby, absent)', 'ANY 2 (standby, absent)'];

let server: TestPostgres;
let standby: TestPostgres;
let router: TestRouter;

async function useNames(names: string): Promise<void> {
  await server.value(`alter system set synchronous_standby_names = '${names}'`);
  await server.value('select pg_reload_conf()');
  // The checkpointer puts this setting in force, and may begin one checkpoint before it does.
  await server.value('checkpoint');
  await server.value('checkpoint');
}

const untilWaiting = (event: string, count = 1): Promise<void> =>
  server.until(
    `select count(*) from pg_stat_activity where usename = 'ann' and wait_event = '${event}'`,
    String(count),
  );

beforeAll(async () => {
  server = await serverForRouter(18);
  await server.value('create table t (i int)');
  await server.value('grant all on t to ann');
  await server.value("alter role ann set client_min_messages = 'error'");
  await server.stop();
  standby = await server.copyAsStandby({
    primary_conninfo: `host=127.0.0.1 port=${server.port} user=root password=root application_name=standby`,
  });
  await server.start();
  await server.until("select count(*) from pg_stat_replication where state = 'streaming'", '1');
  const primary = { member: 'n1', host: '127.0.0.1', port: server.port };
  router = await TestRouter.start({ primary, replicas: [] }, { connections: 20 });
});
beforeEach(() => useNames(''));
afterAll(async () => {
  await router?.stop();
  await Promise.all([server?.destroy(), standby?.destroy()]);
});

/** Its statement commits although it is canceled. */
async function outlastCancel(client: Client): Promise<string | undefined> {
  const end = failure(
    client.query(
      `do $$ begin perform pg_sleep(60); exception when query_canceled then ${INSERT}; end $$`,
    ),
  );
  await untilWaiting('PgSleep');
  await cancel(client);
  return end;
}

it.each(['', AVAILABLE])(
  'passes a safe commit on after a cancel, with names "%s"',
  async (names) => {
    await useNames(names);
    expect(await outlastCancel(await router.connect())).toBeUndefined();
  },
);

it('answers 08007 in the place of every kind of success', async () => {
  const cases: [before: string, messages: Buffer[], answers: string][] = [
    ['', [query(INSERT)], '08007 [I]'],
    ['', [query(`${INSERT} returning i`)], 'T:i=23 (1) 08007 [I]'],
    ['', [query(`${INSERT}; ${INSERT}`)], 'INSERT_0_1 08007 [I]'],
    ['', [query(`do $$ begin ${INSERT}; commit; end $$`)], '08007 [I]'],
    [`begin; ${INSERT}`, [query('commit')], '08007 [I]'],
    ['', [extended(INSERT), SYNC], '1 2 INSERT_0_1 08007 [I]'],
    [`begin; ${INSERT}`, [extended('commit'), SYNC], '1 2 08007 [I]'],
    // The server has gone on, so the router gives its connection up.
    [`begin; ${INSERT}`, [query('commit; select 1')], '08007 [I]'],
    [`begin; ${INSERT}`, [query('commit and chain')], '08007 [E]'],
    [`begin; ${INSERT}`, [extended('commit'), FLUSH], '1 2 08007'],
    [`begin; ${INSERT}`, [extended('commit'), extended('select 1'), SYNC], '1 2 08007 [I]'],
    ['', [extended(INSERT), SYNC, query('select 1')], '1 2 INSERT_0_1 08007 [I] T:?column?=23'],
  ];
  const sessions = await Promise.all(cases.map(() => RawSession.open(router.port)));
  onTestFinished(() => sessions.forEach((one) => one.end()));
  await useNames(MISSING);
  for (const [i, [before, messages]] of cases.entries()) {
    if (before !== '') await sessions[i]!.ask(query(before));
    sessions[i]!.send(...messages);
  }
  await untilWaiting('SyncRep', cases.length);
  await Promise.all(sessions.map((one) => one.cancel()));
  const answers = cases.map(([, , wanted], i) =>
    sessions[i]!.read(1, wanted.split(' ').at(-1)!.slice(0, 1)),
  );
  expect(await Promise.all(answers)).toEqual(cases.map(([, , wanted]) => wanted));
});

it('keeps the session, and waits for the quorum only after a cancel', async () => {
  const client = await router.connect();
  await client.query('create temp table mine as select 7 as i');
  await useNames(MISSING);
  const end = failure(client.query(INSERT));
  await untilWaiting('SyncRep');
  await cancel(client);
  expect(await end).toBe('08007');
  expect(await value(client, 'table mine')).toBe(7);
  const sleeping = failure(client.query('select pg_sleep(60)'));
  await untilWaiting('PgSleep');
  await cancel(client);
  expect(await sleeping).toBe('57014');
  await useNames(AVAILABLE);
  expect(await outlastCancel(client)).toBeUndefined();
});

it('heeds the warning if the cancel has not come through the router', async () => {
  const client = await router.connect();
  await client.query('set client_min_messages = warning');
  await useNames(MISSING);
  const end = failure(client.query(INSERT));
  await untilWaiting('SyncRep');
  await server.value(
    "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'",
  );
  expect(await end).toBe('08007');
});
