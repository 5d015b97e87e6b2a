/** Answers what the view of shards asks, from servers that it asks as the monitoring account. */
import { proxiesOf, type ProxyStatus } from '../../../contract/proxies.ts';
import { SqlSession, type Sql } from '../../../engine/sql.ts';
import type { Login } from '../../../common/client/access.ts';
import type { GroupStatus } from '../../../model/api.ts';
import { databasesOf, within } from '../../../sharding/index.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { Coordinator, Shards } from '../../api/shards.ts';
import { type Heard, Probe, unheard } from './probe.ts';
import { readCoordinator, readDatanode, readGtm, SETTINGS } from './read.ts';
import { spreadOf, sumOf } from './spread.ts';

export interface Sharded {
  groups: readonly GroupStatus[];
  gtm: GroupStatus;
  engine: Shards['engine'];
  login: Login;
}

export class ShardWatch {
  readonly #probes = new Map<string, Probe<unknown>>();
  /** By gtm. The list outlasts a gtm that has stopped answering. */
  readonly #databases = new Map<string, string[]>();

  /** @throws `usage` if there is no such database */
  async look(cluster: Sharded, wanted: string | undefined, search: string): Promise<Shards> {
    for (const [key, probe] of this.#probes) if (probe.isIdle) this.#probes.delete(key);
    const { groups, gtm, engine, login } = cluster;
    const ask = <T>(
      group: string,
      database: string | null,
      read: (connect: (database: string) => Sql) => Promise<T>,
      counterOf?: (value: T) => number,
    ): Promise<Heard<T>> => {
      const { members = [], primary, term } = groups.find(({ name }) => name === group) ?? {};
      const member = members.find(({ name }) => name === primary);
      if (member === undefined) return Promise.resolve(unheard('it has no primary'));
      const target = { ...login, host: member.address, port: member.port, settings: SETTINGS };
      // A session that stayed open would keep others from dropping or copying its database.
      const connect = (name: string): Sql => new SqlSession({ ...target, database: name });
      return this.#probe([group, term, database], counterOf).hear(() => read(connect));
    };
    const coordinators = Promise.all(proxiesOf(gtm).map((one) => this.#coordinator(cluster, one)));
    const listing = ask(gtm.name, null, databasesOf).then(({ value }) => {
      if (value !== null)
        this.#databases.set(
          gtm.name,
          value.filter((one) => one !== 'template1'),
        );
    });
    const known = (): string[] => this.#databases.get(gtm.name) ?? [];
    if (wanted === undefined ? known().length === 0 : !known().includes(wanted)) await listing;
    const database = wanted ?? known().find((one) => one !== 'postgres') ?? 'postgres';
    if (database !== 'postgres' && !known().includes(database))
      throw new PgorbitError('usage', `no database ${JSON.stringify(database)} is known`, {
        hint: 'choose another one; a new database is found within 5 s, if the gtm answers',
      });
    const names = gtm.sharding?.datanodes ?? [];
    const [catalog, heard] = await Promise.all([
      ask(gtm.name, database, (connect) =>
        within(connect(database), (sql) => readGtm(sql, engine === 'citus')),
      ),
      Promise.all(
        names.map((name) =>
          ask(
            name,
            database,
            (connect) => within(connect(database), readDatanode),
            ({ tables }) => sumOf(tables, ({ touched }) => touched),
          ),
        ),
      ),
      listing,
    ]);
    const datanodes = new Map(names.map((name, i) => [name, heard[i]!]));
    return {
      engine,
      database,
      databases: known(),
      ageMs: Math.max(...[catalog, ...heard].map(({ ageMs }) => ageMs)),
      gtmError: catalog.error,
      coordinators: await coordinators,
      moves: catalog.value?.moves ?? [],
      ...spreadOf({ engine, gtm: catalog.value, datanodes }, search),
    };
  }

  async #coordinator(
    { login }: Sharded,
    { label, address, ports, pid }: ProxyStatus,
  ): Promise<Coordinator> {
    const target = {
      ...login,
      host: address,
      port: ports.rw ?? 0,
      database: 'pgorbit',
      plain: true,
    };
    const { value, rate, error } =
      pid === null
        ? unheard('no agent reports that it runs')
        : await this.#probe<{ clients: number; statements: number }>(
            [address, ports.rw],
            ({ statements }) => statements,
          ).hear(() => within(new SqlSession(target), readCoordinator));
    return {
      name: label,
      error,
      clients: value?.clients ?? null,
      statementsPerSecond: rate,
    };
  }

  #probe<T>(of: unknown[], counterOf?: (value: T) => number): Probe<T> {
    const key = JSON.stringify(of);
    if (!this.#probes.has(key)) this.#probes.set(key, new Probe(counterOf) as Probe<unknown>);
    return this.#probes.get(key) as Probe<T>;
  }
}
