/** Upgrades the datanodes under a running coordinator of the release that kept the secret in a table. */
import { hash } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { buildRelease, missingRelease } from '../../../test/support/releases.ts';
import { quoteLiteral } from '../../engine/quote.ts';
import { failure } from '../../router/testing/test-router.ts';
import { loadParser } from '../../router/sql/statement.ts';
import { startRelease } from '../testing/releases.ts';
import { TestShards } from '../testing/test-shards.ts';
import { DatanodeSetUp, READ_ALL } from '../compat.ts';
import { within } from './servers.ts';
import { STAND_IN } from './stand-ins.sql.ts';

const RELEASE = '766d79d2';
const DATANODES = ['dn1', 'dn2', 'dn3'];
const DENIED = '42501';
const missing = missingRelease(RELEASE);

const valueOf = async (client: Client, text: string): Promise<unknown> =>
  (await client.query<unknown[]>({ text, rowMode: 'array' })).rows[0]?.[0];

describe.skipIf(missing)(`an upgraded datanode${missing ? ` (${missing})` : ''}`, () => {
  let shards: TestShards;
  let earlier: Client;
  let current: Client;
  let formerSecret: unknown;
  const beside = new TestShards();
  const setUp = new DatanodeSetUp();

  async function upgrade(): Promise<void> {
    for (const node of DATANODES) await within(shards.sqlOf(node), (sql) => setUp.run(sql, 5));
  }
  function isDue(release: string | null, now: number): boolean {
    setUp.observe(
      [
        { host: 'h1', release: '0.4.0' },
        { host: 'h2', release },
      ],
      now,
    );
    return setUp.isOutdated(5);
  }

  async function direct(role: string, node = 'dn1'): Promise<Client> {
    const client = await shards.connect({ port: shards.servers.get(node)!.port });
    await client.query(`set session authorization ${role}`);
    return client;
  }
  const secret = async (): Promise<unknown> =>
    valueOf(await direct('pgorbit_monitor'), 'select pgxc_read_secret()');
  async function withProof(known: unknown): Promise<Client> {
    const client = await direct('dumper');
    const pid = await valueOf(client, 'select pg_backend_pid()');
    await client.query(`set pgorbit.proof = '${hash('sha256', [pid, known].join(' '))}'`);
    return client;
  }
  /** Both statements need the coordinator's proof. */
  async function work(client: Client): Promise<unknown> {
    await client.query('set role app; insert into r values (random())');
    return valueOf(client, 'table total');
  }

  beforeAll(async () => {
    shards = await startRelease(await buildRelease(RELEASE), 15);
    earlier = await shards.connect();
    await earlier.query(`create role app; create role pgorbit_monitor;
      create role dumper bypassrls in role pg_read_all_data, pg_monitor;
      create domain "Odd" as varchar(5); create domain old as varchar(5);
      create table t (id int, "a"":: from b" "Odd", c old); insert into t select generate_series(1, 9), 'x', 'y';
      alter domain old add check (value <> 'y') not valid;
      create view total as select concat(sum(id), max("a"":: from b"), max(c)) from t; grant select on total to app;
      create table r (n float8) distribute by replication; grant insert on r to app`);
    await work(earlier);
    formerSecret = await valueOf(await direct('dumper'), 'table pgxc_secret');
    await loadParser();
    for (const [name, server] of shards.servers) beside.servers.set(name, server);
    current = await shards.connect({ port: await beside.addCoordinator({}) });
    await work(current);
    await upgrade();
    await upgrade();
  });
  afterAll(async () => {
    beside.servers.clear();
    await beside.stop();
    await shards?.stop();
  });

  it('serves the old and the new connections of that coordinator', async () => {
    const later = await shards.connect({ options: '-c work_mem=5MB' });
    for (const client of [earlier, later, current]) expect(await work(client)).toBe('45xy');
    for (const node of DATANODES)
      expect(await shards.servers.get(node)!.value('select count(*) from r')).toBe('5');
  });

  it('hides its secret from a role that reads all tables, and takes the former one no more', async () => {
    const client = await withProof(formerSecret);
    expect(await failure(client.query('select pgxc_is_coordinator()'))).toBe('40001');
    for (const text of ['table pgxc_secret', 'select pgxc_read_secret()'])
      expect(await failure(client.query(text))).toBe(DENIED);
  });

  it('runs no text of a coordinator, and opens no catalog to it', async () => {
    const client = await withProof(await secret());
    const read = (request: string): Promise<unknown> =>
      client
        .query(
          `${READ_ALL} select distinct * from pgxc_read_all(${quoteLiteral(request)}) as t(v text)`,
        )
        .then(({ rows }) => rows);
    expect(await read('select current_user::text from "public"."t"')).toEqual([{ v: null }]);
    for (const request of [
      'select "rolpassword"::text from "pg_catalog"."pg_authid"',
      'select "concat"::text from "public"."total"',
      'select current_user::text',
    ])
      expect(await failure(read(request))).toBe(DENIED);
    const standIn = `${STAND_IN} select pgxc_stand_in_for_copy('pg_authid'::regclass, current_user)`;
    await expect(client.query(standIn)).rejects.toThrow('system catalog');
  });

  it('drops the earlier objects and the former secret a minute after the last upgrade', async () => {
    expect([
      isDue('0.3.0', 0),
      isDue(null, 1e5),
      isDue('0.4.0', 2e5),
      isDue('0.4.0', 2.5e5),
    ]).not.toContain(true);
    expect(isDue('0.4.0', 2.6e5)).toBe(true);
    await upgrade();
    expect(isDue('0.4.0', 3e5)).toBe(false);
    const left =
      "select concat(to_regproc('pgxc_read_all'), to_regclass('pgxc_secret'), count(*)) from pgxc_former_secret";
    expect(await shards.servers.get('dn1')!.value(left)).toBe('0');
    expect(await work(current)).toBe('45xy');
    const byProcessId = await withProof(await secret());
    expect(await failure(byProcessId.query('select pgxc_is_coordinator()'))).toBe('40001');
  });

  it('can go back to that release, and be upgraded again', async () => {
    const file = join(await buildRelease(RELEASE), 'src/sharding/catalog/datanode.sql.ts');
    const { SET_UP_DATANODE } = (await import(file)) as { SET_UP_DATANODE: string };
    for (const node of DATANODES) await (await direct('ann', node)).query(SET_UP_DATANODE);
    expect(await work(await shards.connect({ port: await shards.addCoordinator({}) }))).toBe(
      '45xy',
    );
    await upgrade();
    expect(await work(current)).toBe('45xy');
  });

  it('serves a host that joins with that release', async () => {
    expect(isDue('0.3.0', 4e5)).toBe(true);
    await upgrade();
    expect(await work(await shards.connect({ port: await shards.addCoordinator({}) }))).toBe(
      '45xy',
    );
  });

  it('draws one secret if it has none, as after a failover', async () => {
    const before = await secret();
    await rm(join(shards.servers.get('dn1')!.data, 'pg_stat_tmp/pgorbit_secret'));
    const drawn = new Set(await Promise.all([secret(), secret(), secret()]));
    expect([...drawn]).toEqual([expect.stringMatching(/^.{72}$/)]);
    expect(drawn).not.toContain(before);
  });
});

it('binds a proof to the start of its process, since a process ID returns', async () => {
  const shards = await TestShards.start(15);
  onTestFinished(() => shards.stop());
  const client = await shards.connect({ options: '-c log_statement=all' });
  await client.query('create table r (n float8) distribute by replication');
  await client.query('insert into r values (random())');
  const datanode = shards.servers.get('dn1')!;
  const [, pid, proof] = /\[(\d+)\].*pgorbit.proof = '(\w+)'/.exec(datanode.log)!;
  const signed =
    await datanode.value(`select format('%s@%s %s', pid, extract(epoch from backend_start), secret)
    from pg_stat_activity, pgxc_read_secret() as secret where pid = ${pid}`);
  expect(proof).toBe(hash('sha256', signed));
});
