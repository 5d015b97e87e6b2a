/** Sizes the pools of a PgBouncer, retires their old connections, and ends the clients of those that get none. */
import type { PgBouncerConfig } from '../../contract/router.ts';
import { pgBouncerWord } from '../../engine/pgbouncer-rules.ts';
import { sleep } from '../../system/lifecycle.ts';
import { until } from '../../system/wait.ts';
import type { TextRow } from '../../wire/rows.ts';
import { poolSize, sessionPoolSize, steadySize } from './decisions.ts';
import { isOfCheck, settingOf, waitSeconds } from './files.ts';

/** PgBouncer runs several commands without doing anything in between. */
export type Ask = (commands: string | string[]) => Promise<TextRow[]>;

interface Pool {
  database: string;
  user: string;
  waiting: number;
  /** For how many seconds its first client has waited; null if that one is still logging in. */
  waited: number | null;
  /** Its server connections, and those of them that have logged in. */
  held: number;
  ready: number;
  /** Those that clients have. */
  active: number;
}

/** For how long a pool may fail to get any connection. */
const REFUSED_MS = 3_000;
/** For how many seconds a client may wait for the end of another session before that is reported. */
const FULL_SECONDS = 5;
/** So many logins in a row have failed, if each took less than this on average. A hanging one takes 15 s. */
const FAILED_LOGINS = { count: 3, eachMs: 5_000 };
/** For how long the agent's check may wait. PgBouncer begins another login after 15 s. */
const CHECK_MS = 10_000;
/** PgBouncer applies its timeouts three times a second. */
const TIMEOUTS_MS = 400;
/** For how long logins to the server can put a change off. */
const LOGINS_MS = 500;
const POLL_MS = 10;
/** The longest argument of a command, with its quotes. */
const ARGUMENT_BYTES = 63;

/** Identifies the socket in a row of SHOW. */
export const idOf = (row: TextRow): string => `${row['ptr']} ${row['connect_time']}`;

const logsIn = ({ held, ready }: Pool): boolean => held > ready;

function poolOf(row: TextRow): Pool {
  const states = ['sv_active', 'sv_idle', 'sv_used', 'sv_tested'];
  const ready = states.reduce((sum, name) => sum + Number(row[name]), 0);
  return {
    database: row['database']!,
    user: row['user']!,
    waiting: Number(row['cl_waiting']),
    waited: row['maxwait'] === '0' && row['maxwait_us'] === '0' ? null : Number(row['maxwait']),
    held: ready + Number(row['sv_login']),
    ready,
    active: Number(row['sv_active']),
  };
}

export const keyOf = ({ database, user }: Pool | TextRow): string =>
  JSON.stringify([database, user]);

/** Has the connections of a database replaced as they become free; those of all, if no command can name it. */
function reconnect(database: string): string {
  const word = pgBouncerWord(database);
  const isNamed = Buffer.byteLength(word) <= ARGUMENT_BYTES && !word.includes('\ufffd');
  return isNamed ? `RECONNECT ${word}` : 'RECONNECT';
}

/** Since when each of these keys has been present without a break. */
const track = (since: ReadonlyMap<string, number>, keys: string[]): Map<string, number> =>
  new Map(keys.map((key) => [key, since.get(key) ?? performance.now()]));

export class Pools {
  readonly #config: PgBouncerConfig;
  readonly #ask: Ask;
  #size: number | undefined;
  /** While this is set, busy pools must keep their connections (idle-connections.ts). */
  isRenewing = false;
  /** Whether clients wait because sessions have all connections that their pool may use. */
  isFull = false;
  /** Since when each pool has had waiting clients, room for a connection, and none. */
  #emptySince = new Map<string, number>();
  /** The first waiting client of each of those pools, and the logins to the server since it is the first. */
  #logins = new Map<string, { pool: Pool; client: string; ids: Set<string> }>();
  #waitingSince = new Map<string, number>();
  /** Since when each server connection has been seen. */
  #connectedSince = new Map<string, number>();
  /** Since when each database of the check has had waiting clients, and no connection. */
  #checkSince = new Map<string, number>();

  constructor(config: PgBouncerConfig, ask: Ask) {
    this.#config = config;
    this.#ask = ask;
  }

  /** @param answers whether the primary is known to answer */
  async tend(answers: boolean): Promise<void> {
    const all = (await this.#ask('SHOW POOLS')).map(poolOf);
    const pools = all.filter(({ database }) => !isOfCheck(database));
    const staying = (await this.#ask('SHOW SERVERS')).filter(
      (row) => row['close_needed'] === '0' && !isOfCheck(row['database']),
    );
    const size = this.#sizeFor(pools);
    const waiting = pools.filter((one) => one.waiting > 0);
    this.#waitingSince = track(this.#waitingSince, waiting.map(keyOf));
    this.isFull =
      this.#config.pgbouncer.mode === 'session' &&
      waiting.some(
        (one) =>
          this.#waitedIn(one) >= FULL_SECONDS && (one.active >= size || !this.#hasRoom(one, pools)),
      );
    // PgBouncer shrinks a pool by closing idle connections, and one with waiting clients has none.
    const tooLarge = pools.filter(
      (one) =>
        one.waiting > 0 &&
        one.held > size &&
        staying.filter((row) => keyOf(row) === keyOf(one)).length > size,
    );
    const expired = this.#expired(staying).map(reconnect);
    const shrinking = tooLarge.map(({ database }) => reconnect(database));
    await this.renew([...new Set([...expired, ...shrinking])], expired.length > 0);
    if (size !== this.#size) await this.#ask(`SET default_pool_size = ${size}`);
    this.#size = size;
    await this.#endRefused(answers ? pools : [], staying);
    await this.#endChecks(all.filter(({ database }) => isOfCheck(database)));
  }

  #sizeFor(pools: readonly Pool[]): number {
    const { connections, pgbouncer } = this.#config;
    const uses = pools.map(({ active, held, waiting }) => ({ active, demand: held + waiting }));
    if (pgbouncer.mode === 'session') return sessionPoolSize(connections, uses);
    const demands = uses.map(({ demand }) => demand);
    return steadySize(connections, this.#size, poolSize(connections, demands));
  }

  /** Whether the pool's database may have another connection. */
  #hasRoom({ database }: Pool, pools: readonly Pool[]): boolean {
    const held = pools.reduce((sum, one) => sum + (one.database === database ? one.held : 0), 0);
    return held < this.#config.connections;
  }

  /** In seconds. A client that is logging in may have begun to wait just after the look before the first. */
  #waitedIn(pool: Pool): number {
    const seenMs = performance.now() - this.#waitingSince.get(keyOf(pool))!;
    return pool.waited ?? Math.ceil(seenMs / 1_000) + 1;
  }

  /**
   * Sends commands that have server connections replaced. That fails the logins that are under way,
   * after which PgBouncer disconnects clients. So the pools stop growing until the next tend(), their
   * logins get a moment to end, and no login can begin between the commands.
   * @param isUrgent whether they are sent even if a login takes longer
   */
  async renew(commands: string[], isUrgent = true): Promise<void> {
    if (commands.length === 0) return;
    const isNamed = commands.every((one) => one.startsWith('RECONNECT '));
    const isHit = ({ database }: Pool): boolean =>
      !isOfCheck(database) && (!isNamed || commands.includes(reconnect(database)));
    const isSettled = async (): Promise<boolean> =>
      !(await this.#ask('SHOW POOLS')).map(poolOf).filter(isHit).some(logsIn);
    if (!isUrgent && !(await isSettled())) return;
    this.#size = undefined;
    this.isRenewing = true;
    try {
      const lifetime = settingOf(this.#config, 'server_lifetime');
      await this.#ask(['SET default_pool_size = 1', `SET server_lifetime = '${lifetime}'`]);
      if (!(await until(isSettled, LOGINS_MS, POLL_MS)) && !isUrgent) return;
      await this.#ask(commands);
      // The logins that this has ended were not refused.
      for (const { pool, ids } of this.#logins.values()) if (isHit(pool)) ids.clear();
    } finally {
      this.isRenewing = false;
    }
  }

  /**
   * The databases with a connection that is too old. PgBouncer ends only one such connection of a pool at
   * a time, as it becomes free. With slow transactions, the others would go on serving a refused role.
   */
  #expired(servers: readonly TextRow[]): string[] {
    this.#connectedSince = track(this.#connectedSince, servers.map(idOf));
    const lifetime = Number(settingOf(this.#config, 'server_lifetime'));
    const oldest = performance.now() - 2_000 * Math.max(1, lifetime);
    return servers.flatMap((row) =>
      this.#connectedSince.get(idOf(row))! < oldest ? row['database']! : [],
    );
  }

  /**
   * PgBouncer does not notice that a waiting check has left, and would begin login after login for it.
   * During a lock, each of them keeps a connection slot of the server.
   */
  async #endChecks(pools: readonly Pool[]): Promise<void> {
    const now = performance.now();
    const empty = pools.filter(({ waiting, ready }) => waiting > 0 && ready === 0);
    this.#checkSince = track(
      this.#checkSince,
      empty.map(({ database }) => database),
    );
    for (const [database, since] of this.#checkSince) {
      if (now - since < CHECK_MS) continue;
      // Before 1.26.2, KILL frees the pool under a client that is logging in, which can crash PgBouncer.
      const sockets = await this.#ask('SHOW SOCKETS');
      if (sockets.some((row) => row['database'] === database && row['state'] === 'cl_login'))
        continue;
      this.#checkSince.delete(database);
      await this.#ask([`KILL ${database}`, `RESUME ${database}`]);
    }
  }

  /** A login that succeeds serves the first waiting client, even if its connection ends at once. */
  async #countLogins(empty: readonly Pool[], servers: readonly TextRow[]): Promise<void> {
    const clients = empty.length === 0 ? [] : await this.#ask('SHOW CLIENTS');
    const queues = Map.groupBy(
      clients.filter(({ state }) => state === 'waiting'),
      keyOf,
    );
    const before = this.#logins;
    this.#logins = new Map();
    for (const pool of empty) {
      const [key, first] = [keyOf(pool), queues.get(keyOf(pool))?.[0]];
      if (first === undefined) continue;
      const client = `${idOf(first)} ${first['request_time']}`;
      const known = before.get(key);
      this.#logins.set(key, known?.client === client ? known : { pool, client, ids: new Set() });
    }
    for (const row of servers) this.#logins.get(keyOf(row))?.ids.add(idOf(row));
  }

  /**
   * If the server refuses a pool's logins, as after a change of password, PgBouncer tries on until
   * `query_wait_timeout`. No command of 1.18 ends single clients, so that setting is lowered for a
   * moment, to a time that the clients of other pools have not waited.
   */
  async #endRefused(pools: readonly Pool[], servers: readonly TextRow[]): Promise<void> {
    const now = performance.now();
    const waiting = pools.filter((one) => one.waiting > 0);
    const empty = waiting.filter((one) => one.ready === 0 && this.#hasRoom(one, pools));
    this.#emptySince = track(this.#emptySince, empty.map(keyOf));
    await this.#countLogins(empty, servers);
    // A login that is under way may only be slow. But on a busy machine, failing ones leave no pause.
    const refused = empty.filter((one) => {
      const emptyMs = now - this.#emptySince.get(keyOf(one))!;
      const size = this.#logins.get(keyOf(one))?.ids.size ?? 0;
      const keepsFailing = size > FAILED_LOGINS.count && emptyMs < size * FAILED_LOGINS.eachMs;
      return emptyMs >= REFUSED_MS && (one.held === 0 || keepsFailing);
    });
    const others = waiting.flatMap((one) => (refused.includes(one) ? [] : this.#waitedIn(one)));
    const timeout = 2 + Math.max(0, ...others);
    if (!refused.some(({ waited }) => (waited ?? 0) >= timeout)) return;
    await this.#ask(`SET query_wait_timeout = ${timeout}`);
    await sleep(TIMEOUTS_MS);
    await this.#ask(`SET query_wait_timeout = '${waitSeconds(this.#config)}'`);
  }
}
