/** test/sharded-recovery.pg.test.ts restores marks. These are the cases that it meets only by chance. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { RawSession } from '../../router/testing/raw-session.ts';
import { sleep } from '../../system/lifecycle.ts';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { int16, int32, message } from '../../wire/buffer.ts';
import { query as simple } from '../../wire/frontend.ts';
import { GTM } from '../nodes.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';
import { awaitedBarriers, postedMoments, postMoment } from './mark-board.ts';
import { activityOf, markMoment, type MarkedNode } from './mark.ts';

const TABLE = 'create table t (id int) distribute by hash (id)';
const WRITE = 'insert into t select generate_series(1, 9)';

/** lo_create(0) by the fast path. */
const FUNCTION_CALL = message(
  'F',
  int32(715),
  int16(0),
  int16(1),
  int32(1),
  Buffer.from('0'),
  int16(0),
);

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;

  /** @param meanwhile runs before the position of dn1 is read */
  function nodesWith(meanwhile: () => Promise<unknown> = async () => null): MarkedNode[] {
    return [GTM, 'dn1', 'dn2', 'dn3'].map((name) => {
      const connect = (database: string) => cluster.shards.sqlOf(name, database);
      const own = connect('postgres');
      onTestFinished(() => own.close());
      const query: typeof own.query = async (text, ...rest) => {
        if (name === 'dn1' && text.includes('insert_lsn')) await meanwhile();
        return own.query(text, ...rest);
      };
      return { name, connect, sql: { query, close: () => own.close() } };
    });
  }
  /** On a busy machine, an attempt may run out of time. */
  async function mark(nodes: MarkedNode[]) {
    let moment: Awaited<ReturnType<typeof markMoment>> | undefined;
    await expect.poll(async () => (moment = await markMoment(nodes, 'postgres'))).toBeDefined();
    return moment!;
  }

  it('is flushed, does not wait for VACUUM, and shows whether anything was written since', async () => {
    await run(TABLE);
    const vacuum = await cluster.shards.servers.get(GTM)!.connect();
    onTestFinished(() => vacuum.end());
    await vacuum.query('begin; lock pgxc_transaction in share update exclusive mode');
    const nodes = nodesWith();
    const { groups } = await mark(nodes);
    for (const [name, { lsn }] of Object.entries(groups)) {
      const flushed = `select pg_current_wal_flush_lsn() >= '${lsn}'`;
      expect(await cluster.shards.servers.get(name)!.value(flushed)).toBe('true');
    }
    let activity = '';
    const isIdle = async () =>
      (activity = (await mark(nodes)).activity) === (await activityOf(nodes));
    await expect.poll(isIdle).toBe(true);
    await run('insert into t values (1)');
    expect(await activityOf(nodes)).not.toBe(activity);
  });

  it('holds the decisions back while it reads the positions', async () => {
    const gtm = cluster.shards.sqlOf(GTM);
    onTestFinished(() => gtm.close());
    const held = "select mode from pg_locks where relation = 'pgxc_decision_lock'::regclass";
    let modes: unknown;
    await mark(nodesWith(async () => (modes = await gtm.query(held))));
    expect(modes).toEqual([{ mode: 'ExclusiveLock' }]);
  });

  it.each(['insert into t values (1)', 'select lo_create(0)'])(
    'holds back a commit on one node, which may follow one after a position: %s',
    async (sql) => {
      await run(TABLE);
      const port = await cluster.shards.addCoordinator({ hasMarks: () => true, isEventual: true });
      const writer = await cluster.session({ port });
      let written = run(sql, writer);
      let first: unknown;
      const nodes = nodesWith(async () => {
        written = run(sql, writer);
        first = await Promise.race([written, sleep(20).then(() => 'the mark')]);
      });
      const attempt = async (): Promise<unknown> => {
        await written;
        return markMoment(nodes, 'postgres');
      };
      await expect.poll(attempt).toBeDefined();
      expect(first).toBe('the mark');
      await written;
    },
  );

  it.each([
    ['the fast path', FUNCTION_CALL, 'V [I]'],
    ['code that commits', simple('do $$ begin perform lo_create(0); commit; end $$'), 'DO [I]'],
    ['a function in a block', simple('begin; call may_write(); commit'), 'BEGIN CALL COMMIT [I]'],
  ])('holds back a commit on the gtm of %s', async (_, request, answer) => {
    await run("create procedure may_write() language plpgsql as 'begin end'");
    const port = await cluster.shards.addCoordinator({ hasMarks: () => true });
    const writer = await RawSession.open(port, { password: 'secret' });
    onTestFinished(() => writer.end());
    const gtm = cluster.shards.servers.get(GTM)!;
    const holder = await gtm.connect();
    onTestFinished(() => holder.end());
    const objects = 'select count(*) from pg_largeobject_metadata';
    const before = await gtm.value(objects);
    await holder.query('begin; lock pgxc_commit_gate in exclusive mode');
    writer.send(request);
    const waiting = "select count(*) from pg_locks where relation = 'pgxc_commit_gate'::regclass";
    await gtm.until(waiting, '2');
    expect(await gtm.value(objects)).toBe(before);
    await holder.query('rollback');
    expect(await writer.read()).toBe(answer);
  });

  it('lets any role pass the gate of commits, whatever its time limits, but not keep it', async () => {
    await run(`${TABLE}; grant insert on t to reader`);
    const port = await cluster.shards.addCoordinator({ hasMarks: () => true });
    const writer = await cluster.session({ port });
    await run("set role reader; set lock_timeout = '1ms'", writer);
    for (const name of ['pgxc_commit_gate', 'pg_catalog.pgxc_commit_gate']) {
      const locked = run(`begin; lock ${name} in row exclusive mode`, writer);
      await expect(locked).rejects.toMatchObject({ code: '0A000' });
      await run('rollback', writer);
    }
    await run("set statement_timeout = '1s'", writer);
    const holders = [];
    for (const node of ['dn1', 'dn2', 'dn3']) {
      const holder = await cluster.shards.servers.get(node)!.connect();
      onTestFinished(() => holder.end());
      await holder.query('begin; lock pgxc_commit_gate in exclusive mode');
      holders.push(holder);
    }
    const inserted = run('insert into t values (1)', writer);
    await cluster.untilBlocked();
    await sleep(1_100);
    expect(await run('table t')).toEqual([]);
    for (const holder of holders) await holder.query('rollback');
    await inserted;
    expect(await run('table t')).toEqual(['1']);
  });

  it('names a session that keeps it from its lock', async () => {
    await run("begin; select pgxc_commit('left open')");
    const failure = () => markMoment(nodesWith(), 'postgres').catch(String);
    await expect
      .poll(failure, { interval: 500 })
      .toMatch(/process \d+ of role ann .* keeps a lock/);
    await run('rollback');
  });

  it('knows of an index that is being built, and is discarded within DROP DATABASE', async () => {
    await run(TABLE);
    const nodes = nodesWith();
    expect(await mark(nodes)).not.toHaveProperty('unfinished');
    const writer = await cluster.shards.servers.get('dn2')!.connect();
    onTestFinished(() => writer.end());
    await writer.query('begin; lock t in row exclusive mode');
    const building = run('create index concurrently on t (id)');
    await cluster.untilBlocked();
    expect(await mark(nodes)).toHaveProperty('unfinished');
    const limit = (value: number) =>
      nodes[0]!.sql.query(
        `update pg_database set datconnlimit = ${value} where datname = 'template0'`,
      );
    await limit(-2);
    await expect.poll(() => markMoment(nodes, 'postgres').catch(String)).toContain('or dropped');
    await limit(-1);
    await writer.query('rollback');
    await building;
  });

  it('is what CREATE BARRIER waits for, and is no activity for another marker', async () => {
    const port = await cluster.shards.addCoordinator({ hasMarks: () => true });
    const client = await cluster.session({ port });
    const nodes = nodesWith();
    const { sql: gtm } = nodes[0]!;
    const canceled = run("set statement_timeout = '300ms'; create barrier 'late'", client);
    await expect(canceled).rejects.toMatchObject({ code: '57014' });
    expect(await awaitedBarriers(gtm)).toEqual([]);
    let isDone = false;
    const created = run("set statement_timeout = 0; create barrier 'it''s'", client).then(
      () => (isDone = true),
    );
    await expect.poll(() => awaitedBarriers(gtm)).toHaveLength(1);
    const awaited = await awaitedBarriers(gtm);
    await postMoment(gtm, await mark(nodes), []);
    expect(isDone).toBe(false);
    await postMoment(gtm, await mark(nodes), awaited);
    await created;
    const isIdle = async () => {
      await postMoment(gtm, await mark(nodes), []);
      return (await postedMoments(gtm, [])).at(-1)!.moment.activity === (await activityOf(nodes));
    };
    await expect.poll(isIdle).toBe(true);
    expect((await postedMoments(gtm, [])).map(({ barrier }) => barrier)).toEqual(["it's", null]);
    const reversed = [nodes[0]!, ...nodes.slice(1).toReversed()];
    await postMoment(gtm, await mark(reversed), []);
    const { groups } = (await postedMoments(gtm, [])).at(-1)!.moment;
    expect(Object.keys(groups)).toEqual([GTM, 'dn3', 'dn2', 'dn1']);
  });

  it('lets a commit through when it stalls, and is then discarded', async () => {
    await run(TABLE);
    const stalled = markMoment(
      nodesWith(() => run(WRITE)),
      'postgres',
    );
    await expect(stalled).rejects.toThrow(
      /has let commits go on|terminat|not queryable|lock timeout/,
    );
    await run(WRITE);
    expect(Number(await run('select count(*) from t'))).toBeGreaterThanOrEqual(9);
  });

  it('is discarded if a session has come and gone in a database that it has not locked', async () => {
    await cluster.shards.servers.get(GTM)!.value('create database quiet');
    const gtm = nodesWith();
    const { sql } = gtm[0]!;
    const query = sql.query;
    let hasVisited = false;
    sql.query = async (text, ...rest) => {
      if (text.includes('pg_locks')) {
        const visitor = cluster.shards.sqlOf(GTM, 'quiet');
        await visitor.query('select').finally(() => visitor.close());
        const left = "select from pg_stat_activity where datname = 'quiet'";
        while ((await query(left)).length > 0);
        hasVisited = true;
      }
      return query(text, ...rest);
    };
    await expect
      .poll(() => markMoment(gtm, 'postgres').catch(String))
      .toContain('has come into use');
    expect(hasVisited).toBe(true);
  });
});
