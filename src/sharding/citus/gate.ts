/**
 * Holds statements back while Citus cannot use a datanode. The gate keeps a connection to each
 * primary, and closes when that connection ends. It opens again when Citus knows the new primary,
 * and the transactions that were in doubt there have ended (upkeep.ts).
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM, isConnectionLost, onAll, unavailable } from '../nodes.ts';
import { CITUS_GID } from './upkeep.ts';

export interface GateOptions {
  database: string;
  /** Connects to the primary of a node with pgorbit's own account, and waits while there is none. */
  connect: (node: string, database: string) => Promise<Backend>;
  datanodes: () => readonly string[];
  /** How long a statement waits for the gate to open. */
  waitMs: number;
}

const POLL_MS = 20;
/** How long a login to a new database waits for the agent to install Citus there. */
const SET_UP_MS = 25_000;
/** A server listens on IP addresses. If the manifest names its host, Citus knows it by that name. */
const ADDRESSES = `select current_setting(name), current_setting('port')
from unnest(array['citus.local_hostname', 'listen_addresses']) as name`;

export class Gate {
  readonly #options: GateOptions;
  readonly #connections = new Map<string, Promise<Backend>>();
  /** For each datanode that has been checked, the connections to it and to the gtm at that time. */
  readonly #checked = new Map<string, readonly [datanode: Backend, gtm: Backend]>();
  readonly #checking = new Map<string, Promise<void>>();
  #isSetUp = false;
  #isClosed = false;

  constructor(options: GateOptions) {
    this.#options = options;
  }

  /** Waits until the agent has installed Citus in the database. Throws ClientError. */
  async awaitSetUp(gtm: Backend): Promise<void> {
    const end = performance.now() + SET_UP_MS;
    while (!this.#isSetUp) {
      const [[catalog, isTemplate] = []] = await gtm.run(
        `select pg_catalog.to_regclass('pg_catalog.pgxc_class'), datistemplate from pg_catalog.pg_database
        where datname operator(pg_catalog.=) pg_catalog.current_database()`,
      );
      if (catalog !== null) this.#isSetUp = true;
      else if (isTemplate === 'f' && performance.now() < end) await sleep(5 * POLL_MS);
      else
        throw new ClientError(
          '55000',
          `Citus is not installed in database "${this.#options.database}"`,
          {
            hint: 'Templates never get Citus. For another database, "pgorbit events" shows the reason.',
          },
        );
    }
  }

  /** @param hasBegun whether the transaction is open, and so may continue during a switchover */
  isOpen(nodes: readonly string[], hasBegun = false): boolean {
    return nodes.every((node) =>
      this.#checked.get(node)?.every(({ closed, retired }) => !closed && (hasBegun || !retired)),
    );
  }

  /** Waits until Citus can use these datanodes. Throws ClientError 57P03. */
  async pass(nodes: readonly string[]): Promise<void> {
    for (const node of nodes)
      if (!this.isOpen([node]) && !this.#checking.has(node))
        this.#checking.set(
          node,
          this.#check(node).finally(() => this.#checking.delete(node)),
        );
    await onAll(nodes.map((node) => this.#checking.get(node)));
  }

  /** Returns Citus's transactions that are prepared on a datanode, in this database. */
  async preparedOn(node: string): Promise<string[]> {
    const rows = await (
      await this.#reach(node)
    ).run(
      `select gid from pg_catalog.pg_prepared_xacts
      where starts_with(gid, '${CITUS_GID}') and database = ${quoteLiteral(this.#options.database)}`,
    );
    return rows.map(([gid]) => gid!);
  }

  /** Runs a query in this database on a node. */
  async ask(node: string, sql: string): ReturnType<Backend['run']> {
    return (await this.#reach(node, this.#options.database)).run(sql);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const one of await Promise.allSettled(this.#connections.values()))
      if (one.status === 'fulfilled') one.value.close();
  }

  async #check(node: string): Promise<void> {
    const end = performance.now() + this.#options.waitMs;
    let inDoubt: string[] | null = null;
    for (; this.#options.datanodes().includes(node); await sleep(POLL_MS)) {
      let obstacle: string | null = null;
      try {
        const [datanode, gtm] = await onAll([this.#reach(node), this.#reach(GTM)]);
        const prepared = await this.preparedOn(node);
        inDoubt = prepared.filter((gid) => inDoubt?.includes(gid) ?? true);
        const actual = await datanode.run(ADDRESSES);
        const known = await gtm.run(
          `select nodename, nodeport from pg_dist_node where noderack = ${quoteLiteral(node)}`,
        );
        if (!actual.some((one) => one.join() === known.join()))
          obstacle = `Its primary is at ${actual[0]!.join(' port ')}, but pg_dist_node has ${known[0]?.join(' port ') ?? 'no row for it'}.`;
        else if (inDoubt.length > 0) obstacle = `The transaction ${inDoubt[0]} is in doubt there.`;
        else return void this.#checked.set(node, [datanode, gtm]);
      } catch (error) {
        if (!isConnectionLost(error) && !(error instanceof ClientError)) throw error;
        inDoubt = null;
      }
      if (!this.#isClosed && performance.now() <= end) continue;
      if (obstacle === null) throw unavailable(node);
      throw new ClientError('57P03', `Citus cannot use datanode "${node}"`, {
        detail: obstacle,
        hint: `The agent of the gtm's primary sees to that. See "pgorbit events", and that agent's log.`,
      });
    }
  }

  #reach(
    node: string,
    database = node === GTM ? this.#options.database : 'postgres',
  ): Promise<Backend> {
    const key = `${node} ${database}`;
    const open = (): Promise<Backend> => this.#options.connect(node, database);
    const reuse = (backend: Backend): Backend | Promise<Backend> => {
      if (!backend.closed && !backend.retired) return backend;
      backend.close();
      return open();
    };
    const next = this.#connections.get(key)?.then(reuse) ?? open();
    this.#connections.set(key, next);
    return next.catch((error: unknown) => {
      if (this.#connections.get(key) === next) this.#connections.delete(key);
      throw error;
    });
  }
}
