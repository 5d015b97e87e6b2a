import { postgresAccount } from '../../system/account.ts';
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { openCgroup } from '../../system/cgroup.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import { openVolume } from '../../volume/volume.ts';
import { LoggerClient } from '../../wal/logger/client.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { startLoad, missing } from '../../wal/testing/load.ts';
import { until } from '../../wal/testing/logger.ts';
import { TestPostgres, VERSIONS, freePort } from '../../wal/testing/postgres.ts';
import { MACHINE } from '../machine.ts';
import type { Orders } from '../orders.ts';
import { placeOf, type Place } from '../../common/place.ts';
import type { Goal } from '../../model/record.ts';
import { memberRecord } from '../../decide/group/testing/build.ts';
import { adoptLogger, stopLogger } from './process.ts';
import { LoggerRunner } from './runner.ts';
import { cleanUpIn, temporaryFolder } from '../../system/testing/fixtures.ts';
import { GOAL, ordersFor } from '../testing/build.ts';
import { drawSecrets } from '../../engine/accounts.ts';

const MB = 1 << 20;
const PASSWORD = 'replicators-own';
const secrets = { ...drawSecrets(), replication: { user: 'replicator', password: PASSWORD } };

const cleanups = cleanUpIn(afterEach);

const newest = Math.max(...Object.keys(VERSIONS).map(Number));

async function primary(): Promise<TestPostgres> {
  const server = await TestPostgres.small(newest, cleanups, {
    max_wal_size: '1GB',
    wal_keep_size: '1GB',
  });
  await server.value(`create role replicator login replication password '${PASSWORD}'`);
  await server.value(`select pg_create_physical_replication_slot('pgorbit_l1', true)`);
  // The server must require the password, or the logger refuses to stream from it.
  const hba = join(server.data, 'pg_hba.conf');
  const before = readFileSync(hba, 'utf8');
  writeFileSync(hba, `host replication replicator 127.0.0.1/32 scram-sha-256\n${before}`);
  await server.value('select pg_reload_conf()');
  return server;
}

/** The logger l1, with a new runner for each simulated start of its agent. */
class Scene {
  readonly place: Place;
  readonly events: string[] = [];
  orders: Orders;
  runner!: LoggerRunner;
  #life: Lifecycle | null = null;

  private constructor(home: string, port: number) {
    this.place = placeOf({
      home,
      volume: null,
      cluster: 'shop',
      clusterId: '0123456789',
      group: 'main',
      member: 'l1',
      host: 'h1',
    });
    const record = memberRecord('l1', { role: 'logger', port, joined: false });
    this.orders = ordersFor('l1', GOAL.stop, { record });
  }

  static async create(): Promise<Scene> {
    const home = temporaryFolder();
    const scene = new Scene(home, await freePort());
    mkdirSync(scene.place.homeDir, { recursive: true });
    cleanups.push(() => scene.destroy());
    await scene.begin();
    return scene;
  }

  /** Simulates the start of an agent. */
  async begin(): Promise<void> {
    const volume = await openVolume(this.place.homeDir, 'copy', await postgresAccount());
    this.runner = new LoggerRunner(
      this.place,
      {
        machine: MACHINE,
        account: await postgresAccount(),
        volume,
        secrets,
        log: silentLog(),
        tell: ({ kind, message }) => void this.events.push(`${kind}: ${message}`),
        current: () => true,
      },
      this.orders,
      () => undefined,
    );
    this.#life = new Lifecycle((error) => this.events.push(String(error)));
    this.runner.start(this.#life);
  }

  /** Simulates the exit of an agent, which leaves its members running. */
  async leave(): Promise<void> {
    await this.#life?.stop();
  }

  obey(patch: Partial<Orders>): void {
    this.orders = { ...this.orders, ...patch };
    this.runner.obey(this.orders);
  }

  follow(server: TestPostgres, term: number, patch: Partial<Orders> = {}): void {
    const goal: Goal = {
      kind: 'follow',
      upstream: { member: 'n', address: '127.0.0.1', port: server.port },
      slot: 'pgorbit_l1',
      name: `l1@${term}`,
    };
    this.obey({ goal, term, ...patch });
  }

  async until(
    what: string,
    condition: (report: ReturnType<LoggerRunner['report']>) => boolean,
  ): Promise<void> {
    await until(what, () => condition(this.runner.report())).catch((error: unknown) => {
      throw new Error(
        `${(error as Error).message}: ${JSON.stringify(this.runner.report())} ${this.events.join('; ')}`,
        { cause: error },
      );
    });
  }

  streams(server: TestPostgres): Promise<void> {
    return this.until(
      'it streams',
      (report) =>
        report.streamingFrom === `127.0.0.1:${server.port}` && report.reached === 'follow',
    );
  }

  async destroy(): Promise<void> {
    await this.leave();
    const left = await adoptLogger(this.place.dataDir, await postgresAccount());
    left?.release();
    if (left !== null) await stopLogger(left);
    await (await openCgroup(this.place.cgroupOf('l1')))?.remove();
  }
}

describe('a logger that an agent runs', () => {
  it('votes, survives a crash and the exit of its agent, promises, and follows a new primary', async () => {
    const server = await primary();
    await server.stop();
    const next = await server.copyAsStandby({ synchronous_standby_names: '' });
    cleanups.push(() => next.destroy());
    await server.start();
    const scene = await Scene.create();
    scene.follow(server, 1);
    await scene.streams(server);
    expect(scene.runner.report()).toMatchObject({
      incarnation: 1,
      term: 1,
      restarts: 1,
      state: 'streaming',
      ready: true,
      inRecovery: null,
      timeline: 1,
      error: null,
    });
    expect(
      await server.value(`select active from pg_replication_slots where slot_name = 'pgorbit_l1'`),
    ).toBe('true');
    expect(statSync(join(scene.place.homeDir, 'logger.json')).mode & 0o777).toBe(0o600);
    const user = await postgresOsUser();
    expect(statSync(`/proc/${scene.runner.report().pid}`).uid).toBe(
      user?.uid ?? process.getuid?.(),
    );

    await server.waitForStandby('l1@1');
    scene.obey({ record: { ...scene.orders.record, joined: true } });
    const load = await startLoad(server, 4);
    await until('commits are acknowledged', () => load.acknowledged() > 50);

    // Kill the logger under load. The agent must restart it.
    const { pid } = scene.runner.report();
    process.kill(pid!, 'SIGKILL');
    await scene.until(
      'another runs',
      (report) => report.pid !== null && report.pid !== pid && report.streamingFrom !== null,
    );
    const so = load.acknowledged();
    await until('commits go on', () => load.acknowledged() > so + 50);
    expect(scene.events.some((event) => event.startsWith('logger-ended'))).toBe(true);

    // Restart the agent. The logger must keep running, and the new agent must adopt it.
    const before = scene.runner.report().pid;
    await scene.leave();
    const then = load.acknowledged();
    await until('commits need no agent', () => load.acknowledged() > then + 20);
    await scene.begin();
    await scene.streams(server);
    expect(scene.runner.report()).toMatchObject({ pid: before, restarts: 1 });

    // After its promise the logger acknowledges nothing, and has every acknowledged commit.
    scene.obey({ goal: { kind: 'promise' }, term: 2 });
    await scene.until(
      'it has promised',
      (report) => report.reached === 'promise' && report.promised?.term === 2,
    );
    const { promised, streamingFrom } = scene.runner.report();
    expect(streamingFrom).toBeNull();
    await sleep(300);
    await server.kill();
    const acknowledged = await load.ended;
    expect(promised).toMatchObject({ term: 2, timeline: 1 });

    // The promised term survives a crash. The reported WAL position may differ afterwards, because
    // the end of the WAL may have been incomplete or unflushed.
    process.kill(scene.runner.report().pid!, 'SIGKILL');
    await scene.until(
      'it promises again',
      (report) => report.pid !== null && report.pid !== before && report.promised?.term === 2,
    );
    const least = parseLsn(scene.runner.report().promised!.lsn);
    const control = new LoggerClient(join(scene.place.socketDir, 'logger'));
    await expect(control.promise(1)).rejects.toThrow(/promised term 2/);

    // The candidate fetches missing WAL from the logger, as an ordinary standby with a slot.
    const conninfo = `host=127.0.0.1 port=${scene.orders.record.port} user=replicator password=${PASSWORD} application_name=n2@2`;
    await next.value(`alter system set primary_slot_name = 'pgorbit_n2'`);
    await next.value(`alter system set primary_conninfo = '${conninfo}'`);
    await next.value('select pg_reload_conf()');
    await until(
      'the candidate has all',
      async () =>
        parseLsn(await next.value(`select coalesce(pg_last_wal_receive_lsn(), '0/0')`)) >= least,
    );
    await scene.until('it is seen', (report) =>
      report.followers.some(({ name, term }) => name === 'n2' && term === 2),
    );
    await next.value(`alter system reset primary_conninfo`);
    await next.value(`alter system reset primary_slot_name`);
    await next.value('select pg_reload_conf()');
    await next.until('select count(*) from pg_stat_wal_receiver', '0');

    // The logger follows the candidate during recovery, and then onto its new timeline.
    scene.follow(next, 2);
    await scene.streams(next);
    expect(scene.runner.report().timeline).toBe(1);
    await next.waitForStandby('l1@2');
    await next.value('select pg_promote()');
    await scene.until(
      'it crosses over',
      (report) => report.timeline === 2 && report.streamingFrom !== null && report.term === 2,
    );
    expect(await missing(next, acknowledged)).toBe(0);
    const second = await startLoad(next, 2, undefined, 5_000_000);
    await until('commits of the new term are acknowledged', () => second.acknowledged() > 20);
    await second.finish();
  });

  it('reloads settings, retains needed WAL, is reinitialized, and is removed', async () => {
    const server = await primary();
    const scene = await Scene.create();
    scene.follow(server, 1);
    await scene.streams(server);
    const { pid } = scene.runner.report();
    const { spec } = scene.orders;
    scene.obey({
      spec: {
        ...spec,
        logger: {
          ...spec.logger,
          keepBytes: 2 * MB,
          keepMs: 0,
          purgeEveryMs: 100,
          packetBytes: 8192,
        },
      },
    });
    const control = new LoggerClient(join(scene.place.socketDir, 'logger'));
    const { oldest } = await control.status();
    await server.value(
      'create table big as select g, repeat(md5(g::text), 5) from generate_series(1, 50000) g',
    );
    const middle = await server.flushed();
    await server.value(
      'create table more as select g, repeat(md5(g::text), 5) from generate_series(1, 50000) g',
    );
    const end = await server.flushed();
    await scene.until('it has all', (report) => report.lsn !== null && parseLsn(report.lsn) >= end);
    expect((await control.status()).oldest).toBe(oldest); // nothing is purged before setHolds()
    scene.runner.setHolds([formatLsn(middle)]);
    await until(
      'what nobody needs goes',
      async () => parseLsn((await control.status()).oldest!) > middle - BigInt(2 * MB),
    );
    expect(parseLsn((await control.status()).oldest!)).toBeLessThanOrEqual(middle);
    scene.runner.setHolds([formatLsn(end)]);
    await until('the rest goes', async () => parseLsn((await control.status()).oldest!) > middle);
    expect(scene.runner.report().pid).toBe(pid);

    // The logger restarts when the counter in its record increases.
    scene.obey({ record: { ...scene.orders.record, restarts: 2 } });
    await scene.until(
      'it restarts',
      (report) => report.restarts === 2 && report.pid !== pid && report.streamingFrom !== null,
    );

    // A reinitialized logger starts at the current position. Its old WAL is deleted once it
    // streams.
    scene.obey({ record: { ...scene.orders.record, incarnation: 2 } });
    await scene.until(
      'it starts again',
      (report) =>
        report.incarnation === 2 &&
        report.streamingFrom !== null &&
        report.lsn !== null &&
        parseLsn(report.lsn) >= end,
    );
    await until('the old WAL is gone', () => !existsSync(`${scene.place.dir}.aside-1`));

    scene.obey({ goal: { kind: 'create' } });
    await scene.until('it refuses', (report) => report.error?.code === 'unsafe');
    scene.obey({ goal: { kind: 'stop' } });
    await scene.until(
      'it stops',
      (report) => report.pid === null && report.reached === 'stop' && report.state === 'stopped',
    );

    // A voter that has lost its WAL makes no promise, and is reinitialized from a primary.
    rmSync(scene.place.dataDir, { recursive: true });
    scene.obey({
      goal: { kind: 'promise' },
      term: 2,
      record: { ...scene.orders.record, joined: true },
    });
    await scene.until(
      'it refuses',
      (report) =>
        report.error?.code === 'unsafe' && report.promised === null && report.pid === null,
    );
    scene.follow(server, 2);
    await scene.streams(server);
    const now = await server.flushed();
    await scene.until('it has all', (report) => report.lsn !== null && parseLsn(report.lsn) >= now);
    scene.obey({ goal: { kind: 'promise' }, term: 3 });
    await scene.until('it promises', (report) => report.promised?.term === 3);

    scene.obey({ goal: { kind: 'remove' } });
    await scene.until(
      'it is gone',
      (report) => report.state === 'removed' && report.reached === 'remove',
    );
    expect(existsSync(scene.place.homeDir)).toBe(false);
  });

  it('reports why it cannot start, and starts when the cause is gone', async () => {
    const server = await primary();
    const scene = await Scene.create();
    scene.obey({ record: { ...scene.orders.record, port: server.port } });
    scene.follow(server, 1);
    await scene.until(
      'it fails',
      (report) =>
        report.state === 'failed' && report.error?.code === 'port-in-use' && report.failures > 0,
    );
    scene.obey({ record: { ...scene.orders.record, port: await freePort(), restarts: 2 } });
    await scene.streams(server);
    expect(scene.runner.report()).toMatchObject({ error: null, failures: 0, restarts: 2 });
  });
});
