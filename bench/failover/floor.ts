/**
 * Measures the floor: the shortest possible failover and switchover on this machine. It runs
 * pgorbit's steps as bare commands on connections that are already open, without agents, decisions
 * or safety checks. Any time that pgorbit needs beyond the floor is its overhead.
 */
import { execFile } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { SqlSession } from '../../src/engine/sql.ts';
import { placeOf, type Place } from '../../src/common/place.ts';
import { cleanEnvironment } from '../../src/system/environment.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { parseLsn, type Lsn } from '../../src/system/lsn.ts';
import { postgresOsUser } from '../../src/system/os-user.ts';
import { identify, isAlive, sendSignal } from '../../src/system/proc.ts';
import { LoggerClient } from '../../src/wal/logger/client.ts';
import type { TestCluster } from '../../test/support/cluster.ts';

const POLL_MS = 5;
const PATIENCE_MS = 30_000;

/** Calls `look` until it returns true. */
async function until(what: string, look: () => Promise<boolean> | boolean): Promise<void> {
  const end = performance.now() + PATIENCE_MS;
  while (!(await look())) {
    if (performance.now() > end) throw new Error(`bare commands: timed out waiting for ${what}`);
    await sleep(POLL_MS);
  }
}

/** A server without an agent. */
class Server {
  readonly name: string;
  readonly port: number;
  readonly sql: SqlSession;
  readonly #place: Place;

  constructor(place: Place, port: number, superuser: { user: string; password: string }) {
    this.name = place.member;
    this.port = port;
    this.#place = place;
    this.sql = new SqlSession({ host: place.socketDir, port, ...superuser });
  }

  get #pid(): number {
    return Number(readFileSync(join(this.#place.dataDir, 'postmaster.pid'), 'utf8').split('\n')[0]);
  }

  async ask(expression: string): Promise<string> {
    const rows = await this.sql.query<{ value: string | null }>(
      `select (${expression})::text as value`,
    );
    return rows[0]?.value ?? '';
  }

  /** Changes settings, and waits until they are in force. */
  async set(settings: Record<string, string>): Promise<void> {
    const lines = Object.entries(settings).map(
      ([name, value]) => `${name} = '${value.replaceAll("'", "''")}'\n`,
    );
    appendFileSync(join(this.#place.dataDir, 'pgorbit.conf'), lines.join(''));
    await this.sql.query('select pg_reload_conf()');
    for (const [name, value] of Object.entries(settings))
      await until(name, async () => (await this.ask(`current_setting('${name}')`)) === value);
  }

  async received(): Promise<Lsn> {
    return parseLsn(
      await this.ask('greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())'),
    );
  }

  /** Sends the signal to the postmaster, and waits until it has exited. */
  async kill(signal: 'SIGKILL' | 'SIGINT'): Promise<void> {
    const id = identify(this.#pid);
    if (id === null) throw new Error(`${this.name} does not run`);
    sendSignal(id.pid, signal);
    while (isAlive(id)) await sleep(1);
  }

  /** Starts the server again, as a standby. */
  async startAsStandby(settings: Record<string, string>): Promise<void> {
    const { dataDir } = this.#place;
    const user = await postgresOsUser();
    const account = user === null ? {} : { uid: user.uid, gid: user.gid };
    const [program = ''] = readFileSync(join(dataDir, 'postmaster.opts'), 'utf8').split(' ');
    for (const [name, value] of Object.entries(settings))
      appendFileSync(join(dataDir, 'pgorbit.conf'), `${name} = '${value.replaceAll("'", "''")}'\n`);
    writeFileSync(join(dataDir, 'standby.signal'), '');
    // `restart` uses the options with which the server was started before.
    await promisify(execFile)(
      join(dirname(program), 'pg_ctl'),
      ['restart', '-w', '-D', dataDir, '-l', '/dev/null'],
      { ...account, cwd: '/', env: cleanEnvironment() },
    );
  }

  /** Stops the WAL receiver, so that nothing more is acknowledged. */
  async cut(): Promise<void> {
    await this.set({ primary_conninfo: '' });
    await until('the end of the WAL receiver', async () => {
      const receivers = await this.ask(
        "select string_agg(pid::text, ' ') from pg_stat_activity where backend_type = 'walreceiver'",
      );
      for (const pid of receivers.split(' ')) if (pid !== '') sendSignal(Number(pid), 'SIGTERM');
      return receivers === '';
    });
  }

  async promote(): Promise<void> {
    await this.sql.query('select pg_promote(false)');
    await until('the promotion', async () => (await this.ask('pg_is_in_recovery()')) === 'false');
  }
}

/** A quorum group of a primary, a replica and a logger whose agents have been killed. */
export class BareGroup {
  primary: Server;
  replica: Server;
  readonly #logger: LoggerClient;
  readonly #loggerPort: number;
  readonly #account: { user: string; password: string };
  /** The settings with which the replica follows the primary. */
  readonly #conninfo: string;
  #term: number;

  private constructor(parts: {
    primary: Server;
    replica: Server;
    logger: LoggerClient;
    loggerPort: number;
    account: { user: string; password: string };
    conninfo: string;
    term: number;
  }) {
    this.primary = parts.primary;
    this.replica = parts.replica;
    this.#logger = parts.logger;
    this.#loggerPort = parts.loggerPort;
    this.#account = parts.account;
    this.#conninfo = parts.conninfo;
    this.#term = parts.term;
  }

  /** Kills the agents of the cluster, and takes over its servers. */
  static async take(cluster: TestCluster): Promise<BareGroup> {
    const { secrets } = await cluster.call('GET /v1/secrets', {});
    const { document } = await cluster.call('GET /v1/cluster', {});
    const { members, term } = await cluster.group();
    if (secrets === null || document === null) throw new Error('the cluster is not complete');
    const placeIn = (role: string): { place: Place; port: number } => {
      const { name, host, port } = members.find((one) => one.role === role)!;
      const place = placeOf({
        home: cluster.home,
        cluster: cluster.name,
        clusterId: document.id,
        group: 'main',
        volume: null,
        member: name,
        host,
      });
      return { place, port };
    };
    const serverOf = (role: string): Server => {
      const { place, port } = placeIn(role);
      return new Server(place, port, secrets.superuser);
    };
    const primary = serverOf('primary');
    const replica = serverOf('replica');
    const logger = placeIn('logger');
    for (const host of Object.keys(document.spec.hosts)) await cluster.killAgentAndWatchdogs(host);
    await primary.ask('1');
    return new BareGroup({
      primary,
      replica,
      logger: new LoggerClient(join(logger.place.socketDir, 'logger')),
      loggerPort: logger.port,
      account: secrets.replication,
      conninfo: await replica.ask("current_setting('primary_conninfo')"),
      term,
    });
  }

  /** Kills the primary, and promotes the replica once it has all WAL of the logger. */
  async failOver(): Promise<void> {
    const { primary, replica } = this;
    await primary.kill('SIGKILL');
    this.#term += 1;
    const [{ flushed }] = await Promise.all([this.#logger.promise(this.#term), replica.cut()]);
    if (flushed !== null && (await replica.received()) < parseLsn(flushed)) {
      await replica.set({
        primary_conninfo: this.#conninfoOf(replica, this.#loggerPort),
        primary_slot_name: '',
      });
      await until("the logger's WAL", async () => (await replica.received()) >= parseLsn(flushed));
      await replica.cut();
    }
    await this.#lead();
    this.primary = replica;
    this.replica = primary;
  }

  /** Shuts the primary down, promotes the replica, and restarts the old primary as a standby. */
  async switchOver(): Promise<void> {
    const { primary, replica } = this;
    for (const one of [primary, replica, primary]) await one.sql.query('checkpoint');
    await primary.kill('SIGINT');
    this.#term += 1;
    await until('the last WAL of the old primary', async () => {
      const { flushed } = await this.#logger.status();
      return flushed !== null && (await replica.received()) === parseLsn(flushed);
    });
    await this.#lead();
    await primary.startAsStandby({
      primary_conninfo: this.#conninfoOf(primary, replica.port),
      primary_slot_name: '',
    });
    this.primary = replica;
    this.replica = primary;
    await until('the old primary to stream', async () =>
      (
        await replica.ask(
          "select string_agg(application_name, ' ') from pg_stat_replication where state = 'streaming'",
        )
      ).includes(primary.name),
    );
  }

  async close(): Promise<void> {
    await Promise.all([this.primary.sql.close(), this.replica.sql.close()]);
  }

  /** Promotes the replica, with the other members as its synchronous standbys. */
  async #lead(): Promise<void> {
    const { primary, replica } = this;
    await replica.set({
      synchronous_standby_names: `ANY 1 ("${primary.name}@${this.#term}", "logger@${this.#term}")`,
    });
    await this.#logger.follow({
      host: '127.0.0.1',
      port: replica.port,
      ...this.#account,
      applicationName: `logger@${this.#term}`,
      term: this.#term,
    });
    await replica.promote();
  }

  #conninfoOf(standby: Server, port: number): string {
    return this.#conninfo
      .replace(/port='?\d+'?/, `port=${port}`)
      .replace(/application_name='?[^' ]+'?/, `application_name=${standby.name}@${this.#term}`);
  }
}
