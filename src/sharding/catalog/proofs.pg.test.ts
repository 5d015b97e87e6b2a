/** Upgrades the datanodes under a running coordinator of the release that kept the secret in a table. */
import { hash } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { buildRelease, missingRelease } from '../../../test/support/releases.ts';
import { withoutTriggers } from '../../engine/event-triggers.ts';
import { quoteLiteral } from '../../engine/quote.ts';
import { failure } from '../../router/testing/test-router.ts';
import { startRelease } from '../testing/releases.ts';
import { TestShards } from '../testing/test-shards.ts';
import { SET_UP_DATANODE } from './datanode.sql.ts';
import { STAND_IN } from './stand-ins.sql.ts';
import { READ_ALL } from './views.sql.ts';

const RELEASE = '766d79d2';
const DATANODES = ['dn1', 'dn2', 'dn3'];
const DENIED = '42501';
const missing = missingRelease(RELEASE);

const valueOf = async (client: Client, text: string): Promise<unknown> =>
  (await client.query<unknown[]>({ text, rowMode: 'array' })).rows[0]?.[0];

describe.skipIf(missing)(`an upgraded datanode${missing ? ` (${missing})` : ''}`, () => {
  let shards: TestShards;
  let earlier: Client;
  let formerSecret: unknown;

  async function direct(role: string, node = 'dn1'): Promise<Client> {
    const client = await shards.connect({ port: shards.servers.get(node)!.port });
    await client.query(`set session authorization ${role}`);
    return client;
  }
  const secret = async (): Promise<unknown> =>
    valueOf(await direct('pgorbit_monitor'), 'select secret from pgxc_secret');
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
    for (const node of [...DATANODES, ...DATANODES])
      await (await direct('ann', node)).query(withoutTriggers(SET_UP_DATANODE));
  });
  afterAll(() => shards?.stop());

  it('serves the old and the new connections of that coordinator', async () => {
    const later = await shards.connect({ options: '-c work_mem=5MB' });
    expect([await work(earlier), await work(later)]).toEqual(['45xy', '45xy']);
    for (const node of DATANODES)
      expect(await shards.servers.get(node)!.value('select count(*) from r')).toBe('3');
  });

  it('hides its secret from a role that reads all tables, and takes the former one no more', async () => {
    const client = await withProof(formerSecret);
    expect(await valueOf(client, 'select pgxc_is_coordinator()')).toBe(false);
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
    from pg_stat_activity, pgxc_secret where pid = ${pid}`);
  expect(proof).toBe(hash('sha256', signed));
});
