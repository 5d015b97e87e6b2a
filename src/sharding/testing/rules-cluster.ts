/** A sharded cluster for a file of tests, each of which begins with an empty schema `public`. */
import type { Client, ClientConfig } from 'pg';
import { afterAll, afterEach, beforeAll, beforeEach } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { TestShards } from './test-shards.ts';

const DATANODES = ['dn1', 'dn2', 'dn3'];

export class RulesCluster {
  shards!: TestShards;
  /** A superuser's session. */
  client!: Client;
  readonly #sessions: Client[] = [];

  /** Declares the hooks of the suite in which it is created. */
  constructor(version: number) {
    beforeAll(async () => {
      this.shards = await TestShards.start(version);
      await (await this.shards.connect()).query('create role reader; create role keeper');
    });
    afterAll(() => this.shards?.stop());
    beforeEach(async () => {
      this.client = await this.session();
      await this.run(
        'drop schema public cascade; create schema public; grant all on schema public to public',
      );
    });
    afterEach(async () => {
      await Promise.all(this.#sessions.splice(0).map((one) => one.end()));
    });
  }

  async session(options: ClientConfig = {}): Promise<Client> {
    this.#sessions.push(await this.shards.connect(options));
    return this.#sessions.at(-1)!;
  }

  /** Returns the rows of the last statement, each with its values between bars. */
  readonly run = async (
    text: string,
    client = this.client,
    values: unknown[] = [],
  ): Promise<string[]> => {
    const types = { getTypeParser: () => String };
    const results = [
      await client.query<unknown[]>({ text, values, rowMode: 'array', types }),
    ].flat();
    return results.at(-1)!.rows.map((row) => row.join('|'));
  };

  /** Runs statements on each datanode directly, and returns the first value of each. */
  onDatanodes(sql: string): Promise<string[]> {
    return Promise.all(DATANODES.map((node) => this.shards.servers.get(node)!.value(sql)));
  }

  /** Returns the number of different copies of a replicated table. */
  async versionsOf(table: string): Promise<number> {
    const sql = `select md5(string_agg(whole::text, ';' order by whole::text)) from ${table} whole`;
    return new Set(await this.onDatanodes(sql)).size;
  }

  /** Waits until a session waits for a lock on a datanode. */
  async untilBlocked(): Promise<void> {
    const sql = "select exists (select from pg_stat_activity where wait_event_type = 'Lock')";
    while (!(await this.onDatanodes(sql)).includes('true')) await sleep(10);
  }
}
