/** A sharded cluster gives the same answers as one PostgreSQL server. */
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { suiteVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { SEED } from '../../system/testing/random.ts';
import {
  answerOf,
  EMPTY_SCHEMA,
  forOneServer,
  isOrdered,
  REFUSED,
  type Answer,
} from '../testing/answer.ts';
import { generator, RandomSql } from '../testing/random-sql.ts';
import { linesFor, SCRIPTS } from '../testing/scripts.ts';
import { TestShards } from '../testing/test-shards.ts';
import { describeEngines } from '../testing/engines.ts';
import { GTM } from '../nodes.ts';

const STATEMENTS = Number(process.env['STATEMENTS'] ?? 500);
/** The number of statements for each random schema. */
const PER_SCHEMA = 250;

let shards: TestShards;
let single: TestPostgres;
let cluster: Client;
let plain: Client;
let isCitus: boolean;

async function beginWithEmptySchema(): Promise<void> {
  for (const client of [cluster, plain]) for (const sql of EMPTY_SCHEMA) await client.query(sql);
}

/**
 * Adapts a table definition to Citus, which has no TO NODE, cannot replicate a partitioned table,
 * and allows no nulls in the distribution column (the table `visits` has some).
 */
const forCitus = (sql: string): string =>
  sql
    .replace(/ to node .*/, '')
    .replace(/(partition by (.*) distribute by) replication/, '$1 $2')
    .replace(/(table visits .*distribute by).*/, '$1 roundrobin');

const answer = (
  client: Client,
  sql: string,
  ordered: boolean,
  values: unknown[] = [],
): Promise<Answer> =>
  answerOf(client, client === plain ? forOneServer(sql) : sql, { ordered, values, isCitus });

describeEngines(suiteVersions(18).slice(0, 1), (engine, version) => {
  beforeAll(async () => {
    isCitus = engine === 'citus';
    shards = await TestShards.start(version, { engine, settings: { 'citus.shard_count': 6 } });
    single = await TestPostgres.create(version, {
      bin: shards.servers.get(GTM)!.bin,
      settings: { fsync: 'off' },
    });
    [cluster, plain] = [await shards.connect(), await single.connect()];
  });
  afterAll(async () => {
    await shards?.stop();
    await single?.destroy();
  });

  it.each(Object.entries(SCRIPTS))('handles %s like one server', async (_, script) => {
    await beginWithEmptySchema();
    for (const line of linesFor(engine, script)) {
      const [sql = '', json = '[]'] = line.replace(/^[!?] /, '').split(' << ');
      const ask = (client: Client): Promise<Answer> =>
        answer(client, sql, isOrdered(sql), JSON.parse(json) as unknown[]);
      const got = await ask(cluster);
      const expected = line.startsWith('?') ? { ...got, code: REFUSED } : await ask(plain);
      expect.soft({ line, ...got }).toEqual({ line, ...expected });
      expect.soft({ line, fails: 'code' in expected }).toEqual({ line, fails: /^[!?]/.test(line) });
    }
  });

  it('refuses to change rows by their places', async () => {
    await beginWithEmptySchema();
    await cluster.query('create table t (id int) distribute by hash (id)');
    expect((await answer(cluster, "delete from t where ctid = '(0,1)'", false)).code).toBe(REFUSED);
  });

  it(
    `answers ${STATEMENTS} random statements like one server (seed ${SEED})`,
    { timeout: STATEMENTS * 400 },
    async () => {
      const random = new RandomSql(generator(SEED));
      const counts = {
        statements: 0,
        refused: 0,
        withSystemColumns: 0,
        refusedForThem: 0,
        failedOnBoth: 0,
      };
      const wrong: unknown[] = [];
      let schema: string[] = [];
      for (; counts.statements < STATEMENTS && wrong.length < 5; counts.statements += 1) {
        if (counts.statements % PER_SCHEMA === 0) {
          await beginWithEmptySchema();
          schema = random.schema().map((sql) => (isCitus ? forCitus(sql) : sql));
          for (const sql of [...schema, ...random.fill()])
            for (const client of [cluster, plain])
              expect(await answer(client, sql, false), sql).toEqual({ found: expect.anything() });
        }
        const { sql, ordered, hasSystemColumns } = random.next();
        // With Citus, they are those of a shard, as its reference says.
        if (hasSystemColumns && isCitus) continue;
        if (hasSystemColumns) counts.withSystemColumns += 1;
        const got = await answer(cluster, sql, ordered);
        // Skip a refused statement on the single server too, so that both keep the same data.
        if (got.code === REFUSED) {
          counts[hasSystemColumns ? 'refusedForThem' : 'refused'] += 1;
          continue;
        }
        const expected = await answer(plain, sql, ordered);
        if (JSON.stringify(got) !== JSON.stringify(expected))
          wrong.push({ schema, sql, expected, got });
        else if (got.code !== undefined) counts.failedOnBoth += 1;
      }
      console.log(counts);
      expect(wrong).toEqual([]);
      if (!isCitus) expect(counts.refusedForThem).toBeLessThan(counts.withSystemColumns * 0.9);
      expect(counts.refused).toBeLessThan(STATEMENTS * (isCitus ? 0.5 : 0.01));
    },
  );
});
