import type { Client } from 'pg';
import { describe, expect, it, onTestFinished } from 'vitest';
import { suiteVersions } from '../../wal/testing/postgres.ts';
import { GTM } from '../nodes.ts';
import { RulesCluster } from '../testing/rules-cluster.ts';
import { gidOf } from './decisions.ts';

const CLIENTS = 6;
const ROWS = 20;
const WAITING = "from pg_stat_activity where wait_event_type = 'Lock' and query ~ 'pgxc_commit'";

describe.each(suiteVersions(18))('PostgreSQL %i', (version) => {
  const cluster = new RulesCluster(version);
  const { run } = cluster;

  async function gtm(): Promise<Client> {
    const client = await cluster.shards.servers.get(GTM)!.connect();
    onTestFinished(() => client.end());
    return client;
  }

  /** Each writes on all datanodes, and all commit at once. The results are `commit` or a SQLSTATE. */
  async function commitAll(clients: readonly Client[]) {
    for (const [i, client] of clients.entries())
      await run(
        `begin; insert into t values ${Array.from({ length: ROWS }, (_, id) => `(${id}, ${i})`).join()}`,
        client,
      );
    const ends = clients.map((client) =>
      client.query('commit').then(
        () => 'commit',
        ({ code }) => code as string,
      ),
    );
    return { outcomes: Promise.all(ends) };
  }

  async function sessions(users = ['ann']): Promise<Client[]> {
    await run(
      'create table t (id int, client int) distribute by hash (id); grant all on t to public',
    );
    const clients: Client[] = [];
    for (let i = 0; i < CLIENTS; i += 1)
      clients.push(await cluster.session({ user: users[i % users.length]! }));
    return clients;
  }

  /** Holds the decisions back as a mark does, until a batch waits. A busy machine may need several rounds. */
  async function heldBatch(clients: readonly Client[]) {
    const [holder, observer] = [await gtm(), await gtm()];
    for (let round = 0; round < 20; round += 1) {
      await run('delete from t');
      await run('begin; lock pgxc_decision_lock in exclusive mode', holder);
      const { outcomes } = await commitAll(clients);
      let waiting: { pid: string; secrets: string[] }[] = [];
      const count = async () => {
        waiting = (await run(`select pid, query ${WAITING}`, observer)).map((row) => ({
          pid: row.split('|')[0]!,
          secrets: row.match(/[\da-f-]{36}/g)!,
        }));
        return waiting.flatMap(({ secrets }) => secrets).length;
      };
      await expect.poll(count).toBe(CLIENTS);
      const release = async () => (await run('rollback', holder), outcomes);
      const batch = waiting.find(({ secrets }) => secrets.length > 1);
      if (batch !== undefined) return { ...batch, observer, release };
      await release();
    }
    throw new Error('no two transactions were decided together');
  }

  async function expectRowsOf(outcomes: readonly string[]) {
    expect(await run('select client, count(*) from t group by 1 order by 1')).toEqual(
      outcomes.flatMap((outcome, i) => (outcome === 'commit' ? `${i}|${ROWS}` : [])),
    );
    expect(await cluster.onDatanodes('select count(*) from pg_prepared_xacts')).toEqual([
      '0',
      '0',
      '0',
    ]);
  }

  it('commits the rest of a batch in which the recovery has rolled one back', async () => {
    const { secrets, observer, release } = await heldBatch(await sessions());
    await run("insert into pgxc_transaction values ($1, 'ann', false)", observer, [
      gidOf(secrets[1]!),
    ]);
    const outcomes = await release();
    expect(outcomes.filter((one) => one !== 'commit')).toEqual(['40001']);
    await expectRowsOf(outcomes);
  });

  it('settles each transaction of a batch whose connection is lost', async () => {
    const { pid, secrets, observer, release } = await heldBatch(await sessions());
    // For the coordinator, this one's decision has reached the gtm before the connection was lost.
    await run("insert into pgxc_transaction values ($1, 'ann', true)", observer, [
      gidOf(secrets[1]!),
    ]);
    await run(`select pg_terminate_backend(${pid}, 10000)`, observer);
    const outcomes = await release();
    expect(outcomes.filter((one) => one !== 'commit')).toHaveLength(secrets.length - 1);
    await expect.poll(() => expectRowsOf(outcomes).then(() => true)).toBe(true);
  });

  it('never shows the secrets of one role to another, whatever their timeouts are', async () => {
    await run("create role bob login password 'secret'");
    const clients = await sessions(['ann', 'bob']);
    for (const client of clients) await run("set lock_timeout = '1ms'", client);
    const { observer, release } = await heldBatch(clients);
    const counts = `select usename, sum((length(query) - length(replace(query, '-', ''))) / 4) ${WAITING} group by 1 order by 1`;
    expect(await run(counts, observer)).toEqual(['ann|3', 'bob|3']);
    expect(await release()).toEqual(clients.map(() => 'commit'));
  });

  it.each([GTM, 'dn1'])('waits for the replicas of %s, whatever the session does', async (node) => {
    const [client] = await sessions();
    const admin = await cluster.shards.servers.get(node)!.connect();
    onTestFinished(() => admin.end());
    const awaitStandby = async (names: string) => {
      await run(`alter system set synchronous_standby_names = '${names}'`, admin);
      await run('select pg_reload_conf(), pg_sleep(0.3)', admin);
    };
    await run("set synchronous_commit = off; set client_min_messages = 'error'", client);
    await awaitStandby('absent');
    const { outcomes } = await commitAll([client!]);
    const waiting = "from pg_stat_activity where wait_event = 'SyncRep'";
    const query = async () => (await run(`select query ${waiting}`, admin)).join();
    try {
      await expect.poll(query).toMatch(node === GTM ? /pgxc_commit/ : /prepare transaction/);
      if (node === GTM) {
        await run(`select pg_cancel_backend(pid) ${waiting}`, admin);
        await expect.poll(query).toMatch(/pgxc_settle/);
      }
    } finally {
      await awaitStandby('');
    }
    expect(await outcomes).toEqual(['commit']);
  });

  it('decides one by one on a gtm with the catalogs of 0.5.0', async () => {
    const clients = await sessions();
    await run('drop function pgxc_commit_all', await gtm());
    const outcomes = await (await commitAll(clients)).outcomes;
    expect(outcomes).toEqual(clients.map(() => 'commit'));
    await expectRowsOf(outcomes);
  });
});
