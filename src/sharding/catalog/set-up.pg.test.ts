/** pgorbit replaces its own objects in a database while clients use them. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { isLockConflict } from '../../engine/lock-waits.ts';
import { installViews } from '../../members/postgres/views/install.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { failure } from '../../router/testing/test-router.ts';
import { register } from '../citus/membership.ts';
import { GTM } from '../nodes.ts';
import { describeEngines } from '../testing/engines.ts';
import { TestShards } from '../testing/test-shards.ts';
import { SET_UP_DATANODE } from './datanode.sql.ts';
import { within } from './servers.ts';

/** A session that has waited for this long has looked for a deadlock, and will not look again. */
const HAS_LOOKED = `select exists (select from pg_locks where waitstart < clock_timestamp() - interval '1.5s')`;

describeEngines([18], (engine, version) => {
  let shards: TestShards;
  beforeAll(async () => {
    shards = await TestShards.start(version, { engine, datanodes: ['dn1'] });
    for (const server of shards.servers.values())
      await (
        await shards.connect({ port: server.port })
      ).query(
        `set citus.enable_ddl_propagation = off;
        do $$ begin create role pgorbit_monitor; exception when duplicate_object then null; end $$`,
      );
  });
  afterAll(() => shards?.stop());

  async function install(node: string, group: Partial<GroupSpec>): Promise<void> {
    const [failed] = await installViews((name) => shards.sqlOf(node, name), new Set(), group);
    if (failed) throw failed.error;
  }
  const setUpGtm = async (): Promise<unknown> => {
    const { gtm, datanodes, listed } = shards.primaries;
    return engine === 'citus'
      ? register('postgres', gtm, datanodes, listed)
      : install(GTM, { sharding: { engine, datanodes: [...listed], coordinators: {} } });
  };

  /** The client's statements need two objects in the opposite order to the set-up. */
  async function cross(node: string, setUp: () => Promise<unknown>, first: string, then: string) {
    await setUp();
    const server = shards.servers.get(node)!;
    const client = await shards.connect({ port: server.port });
    await client.query(`begin; ${first}`);
    let hasEnded = false;
    const outcome = setUp()
      .then(() => true, isLockConflict)
      .finally(() => (hasEnded = true));
    await expect
      .poll(async () => hasEnded || (await server.value(HAS_LOOKED)) === 'true')
      .toBe(true);
    const { command } = await client.query(then);
    await client.query('commit');
    await setUp();
    return { command, isDoneOrYielded: await outcome };
  }

  it("the set-up of the gtm gives way to a reader of pgorbit's views", async () => {
    const [first, then] =
      engine === 'citus' ? ['pgxc_map', 'pgxc_class'] : ['pgxc_node', 'pgxc_recovered_xacts'];
    expect(await cross(GTM, setUpGtm, `table ${first} limit 0`, `table ${then}`)).toEqual({
      command: 'SELECT',
      isDoneOrYielded: true,
    });
  });

  if (engine === 'citus') return;

  it('the set-up of a datanode gives way to CREATE TABLE', async () => {
    const setUp = (): Promise<void> => install('dn1', { isDatanode: true });
    expect(
      await cross(
        'dn1',
        setUp,
        'create view v as select pgxc_computes()',
        'create table t (i int)',
      ),
    ).toEqual({ command: 'CREATE', isDoneOrYielded: true });
  });

  it.each(['read committed', 'repeatable read'])(
    'two transactions create the first tables and functions of a database (%s)',
    async (level) => {
      const database = level.replace(' ', '_');
      await shards.createDatabase(database, 'template template0');
      const clients = [await shards.connect({ database }), await shards.connect({ database })];
      for (const [i, client] of clients.entries())
        await client.query(
          `set quote_all_identifiers = on; begin isolation level ${level}; create table t${i} (i int)`,
        );
      await Promise.all(
        clients.map((client, i) =>
          client.query(`create function f${i}() returns int language sql return 1; commit`),
        ),
      );
      const direct = await shards.connect({ database, port: shards.servers.get('dn1')!.port });
      await expect(direct.query('do $$ begin perform from t0; end $$')).rejects.toThrow(
        'cannot use distributed tables',
      );
    },
  );

  it('refuses the first function of a transaction that is older than the set-up', async () => {
    const { port } = shards.servers.get('dn1')!;
    await (await shards.connect({ port })).query('create database late template template0');
    const client = await shards.connect({ port, database: 'late' });
    await client.query('begin isolation level repeatable read; select');
    await within(shards.sqlOf('dn1', 'late'), (sql) => sql.query(SET_UP_DATANODE));
    expect(await failure(client.query('select pgxc_arm_guards()'))).toBe('40001');
  });
});
