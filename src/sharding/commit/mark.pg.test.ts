/** test/sharded-recovery.pg.test.ts restores marks. These are the cases that it meets only by chance. */
import { describe, expect, it, onTestFinished } from 'vitest';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { GTM } from '../nodes.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';
import { activityOf, markMoment, type MarkedNode } from './mark.ts';

const TABLE = 'create table t (id int) distribute by hash (id)';
const WRITE = 'insert into t select generate_series(1, 9)';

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

  it('lets a commit through when it stalls, and is then discarded', async () => {
    await run(TABLE);
    const stalled = markMoment(
      nodesWith(() => run(WRITE)),
      'postgres',
    );
    await expect(stalled).rejects.toThrow(/SAVEPOINT|terminat|not queryable|lock timeout/);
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
