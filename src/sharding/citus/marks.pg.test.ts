/** With Citus, a mark has no commit without those that ended before it. */
import type { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { RawSession } from '../../router/testing/raw-session.ts';
import { failure, value } from '../../router/testing/test-router.ts';
import { sleep } from '../../system/lifecycle.ts';
import { int16, int32, message } from '../../wire/buffer.ts';
import { markMoment, type MarkedNode } from '../commit/mark.ts';
import { GTM } from '../nodes.ts';
import { findCitus, NO_CITUS } from '../testing/find-citus.ts';
import { TestShards } from '../testing/test-shards.ts';

const citus = await findCitus();

const SCHEMA = `
create table t (id int, n int) distribute by hash (id);
create table own (n int);
create table relay (n int);
create function relay() returns trigger language plpgsql as 'begin insert into own values (new.n); return new; end';
create constraint trigger relay after insert on relay initially deferred for each row execute function relay();
create role clerk login;
grant all on t to clerk`;
const AT_GATE = `select count(*) from pg_locks where relation = 'pgxc_commit_gate'::regclass and not granted`;

describe.skipIf(!citus)(`marks with Citus${citus ? '' : ` (${NO_CITUS})`}`, () => {
  let shards: TestShards;
  let client: Client;
  /** A key of each datanode. */
  const keys: Record<string, number> = {};
  const withKeys = (sql: string): string =>
    sql.replaceAll(/:(dn\d)/g, (_, node: string) => String(keys[node]));

  beforeAll(async () => {
    shards = await TestShards.start(citus!.major, {
      engine: 'citus',
      datanodes: ['dn1', 'dn2'],
      settings: { 'citus.shard_count': 4 },
      hasMarks: () => true,
    });
    client = await shards.connect();
    for (const sql of SCHEMA.split(';\n')) await client.query(sql);
    const { rows } = await client.query<{ node: string; id: number }>(`
      select noderack as node, min(id) as id from generate_series(1, 20) id
      join citus_shards on shardid = get_shard_id_for_distribution_column('t', id)
      join pg_dist_node using (nodeport) group by 1`);
    for (const { node, id } of rows) keys[node] = id;
  });
  afterAll(() => shards?.stop());

  async function session(): Promise<Client> {
    const one = await shards.connect();
    onTestFinished(() => one.end());
    return one;
  }
  const run = async (one: Client, statements: readonly string[]): Promise<void> => {
    for (const sql of statements) await one.query(withKeys(sql));
  };
  async function untilAtGate(node: string, written: Promise<unknown>): Promise<void> {
    let hasEnded = false;
    const ended = (): void => void (hasEnded = true);
    written.then(ended, ended);
    const state = async () => (hasEnded ? 'ended' : await shards.servers.get(node)!.value(AT_GATE));
    await expect.poll(state).not.toBe('0');
    expect(await state()).toBe('1');
  }
  /** @returns a function that ends the transaction */
  async function holding(node: string, lock: string): Promise<() => Promise<unknown>> {
    const holder = await shards.servers.get(node)!.connect();
    onTestFinished(() => holder.end());
    await holder.query(`begin; lock ${lock} in exclusive mode`);
    return () => holder.query('rollback');
  }

  it.each([
    ['directly', ['insert into t values (:dn2, 0)']],
    ['in a block', ['begin', 'insert into t values (:dn2, 0)', 'commit']],
    ['on the gtm', ['insert into own values (0)']],
  ])('holds back a commit that follows one after a position: %s', async (_, later) => {
    const writer = await session();
    const write = (): Promise<void> => run(writer, ['insert into t values (:dn1, 0)', ...later]);
    let written = write();
    let first: unknown;
    const read = { dn1: Promise.withResolvers<void>() };
    const nodes = [GTM, 'dn1', 'dn2'].map((name): MarkedNode => {
      const connect = (database: string) => shards.sqlOf(name, database);
      const own = connect('postgres');
      onTestFinished(() => own.close());
      const query: typeof own.query = async (text, ...rest) => {
        if (!text.includes('insert_lsn') || name === GTM) return own.query(text, ...rest);
        if (name === 'dn1') return own.query<never>(text, ...rest).finally(read.dn1.resolve);
        await read.dn1.promise;
        written = write();
        first = await Promise.race([written.then(() => 'both'), sleep(25).then(() => 'the mark')]);
        return own.query(text, ...rest);
      };
      return { name, connect, sql: { query, close: () => own.close() } };
    });
    // On a busy machine, an attempt may run out of time.
    const attempt = async (): Promise<unknown> => {
      await written;
      read.dn1 = Promise.withResolvers();
      return markMoment(nodes, 'citus');
    };
    await expect.poll(attempt).toBeDefined();
    expect(first).toBe('the mark');
    await written;
  });

  it.each([
    ['dn1', ['insert into t values (:dn1, 1)']],
    ['dn2', ['set role clerk', "set lock_timeout = '1ms'", 'delete from t where id = :dn2']],
    [GTM, ['begin', 'savepoint s', 'update t set n = 2 where id = :dn1', 'commit']],
    [
      GTM,
      ['set citus.propagate_set_commands = local', 'begin', 'delete from t where id = 1', 'commit'],
    ],
    [GTM, ['insert into t select :dn1, count(*) from own']],
    [GTM, ['insert into own values (1)']],
    [GTM, ['select lo_create(0)']],
    [GTM, ['create sequence numbers']],
    [GTM, ['do $$ begin insert into own values (1); commit; end $$']],
  ])('waits at the gate of %s: %j', async (node, statements) => {
    const writer = await session();
    await run(writer, statements.slice(0, -1));
    const release = await holding(node, 'pgxc_commit_gate');
    const written = run(writer, statements.slice(-1));
    await untilAtGate(node, written);
    await release();
    await written;
  });

  it('waits at the gate with the fast path', async () => {
    const writer = await RawSession.open(shards.port, { password: 'secret' });
    onTestFinished(() => writer.end());
    const release = await holding(GTM, 'pgxc_commit_gate');
    const loCreate = [int32(715), int16(0), int16(1), int32(1), Buffer.from('0'), int16(0)];
    writer.send(message('F', ...loCreate));
    const written = writer.read();
    await untilAtGate(GTM, written);
    await release();
    expect(await written).toBe('V [I]');
  });

  it.each(['insert into own values (1)', 'insert into relay values (1)', 'drop table dropped'])(
    'passes the gate after all other waits: %s',
    async (sql) => {
      const gtm = shards.servers.get(GTM)!;
      await client.query('create table if not exists dropped ()');
      const unlock = await holding(GTM, 'own, dropped');
      const written = client.query(sql);
      await gtm.until('select count(*) from pg_locks where not granted', '1');
      const release = await holding(GTM, 'pgxc_commit_gate');
      await unlock();
      await untilAtGate(GTM, written);
      await release();
      await written;
    },
  );

  it('gets its locks beside a commit in two phases that has passed the gate', async () => {
    const gtm = shards.servers.get(GTM)!;
    const committer = await gtm.connect();
    onTestFinished(() => committer.end());
    const nodes = [GTM, 'dn1', 'dn2'].map((name): MarkedNode => {
      const sql = shards.sqlOf(name);
      onTestFinished(() => sql.close());
      return { name, sql, connect: (database) => shards.sqlOf(name, database) };
    });
    const attempt = async (): Promise<unknown> => {
      await committer.query('begin; lock pgxc_commit_gate in row exclusive mode');
      let [hasEnded, hasWaited] = [false, false];
      const marked = markMoment(nodes, 'citus').catch(() => undefined);
      void marked.then(() => (hasEnded = true));
      const isWaiting = async (): Promise<boolean> =>
        (hasWaited = (await value(committer, AT_GATE)) === '1');
      for (;;) if (hasEnded || (await isWaiting())) break;
      await committer.query('lock pg_dist_transaction in row exclusive mode; commit');
      return (await marked) && hasWaited;
    };
    await expect.poll(attempt).toBe(true);
  });

  it('lets reads go on', async () => {
    for (const node of [GTM, 'dn1', 'dn2']) await holding(node, 'pgxc_commit_gate');
    const reader = await session();
    const reads = ['table own', 'table t', 'select from t where id = :dn1', 'set work_mem = 9000'];
    await run(reader, [...reads, 'begin', ...reads]);
    expect(await failure(reader.query('commit'))).toBeUndefined();
  });

  it('runs what cannot run in a transaction block', async () => {
    for (const sql of [
      'create index concurrently by_n on t (n)',
      'reindex index concurrently by_n',
      'drop index concurrently by_n',
      'vacuum t',
      'discard all',
    ])
      expect(await failure(client.query(sql)), sql).toBeUndefined();
  });

  it('goes through the gtm for a datanode that has no gate yet', async () => {
    const dn1 = shards.sqlOf('dn1');
    const rename = (from: string, to: string): Promise<unknown> =>
      dn1.query(`set allow_system_table_mods = on; set citus.enable_ddl_propagation = off;
        alter view ${from} rename to ${to}`);
    await rename('pgxc_commit_gate', 'hidden');
    onTestFinished(() => rename('hidden', 'pgxc_commit_gate').then(() => dn1.close()));
    const port = await shards.addCoordinator({ hasMarks: () => true });
    const writer = await shards.connect({ port });
    const release = await holding(GTM, 'pgxc_commit_gate');
    const written = value(writer, withKeys('insert into t values (:dn1, 7) returning n'));
    await untilAtGate(GTM, written);
    await release();
    expect(await written).toBe(7);
  });
});
