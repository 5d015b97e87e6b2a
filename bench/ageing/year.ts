/** A quorum group with a router, a logger and backups, and the events that it sees in a year. */
import { join } from 'node:path';
import { quickPassword } from '../../src/router/testing/test-server.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import type { TestCluster } from '../../test/support/cluster.ts';
import { connectToWriter, targetsOf, type Target } from '../../test/support/connect.ts';
import { mustRun } from '../../test/support/program.ts';
import { tool, VERSION } from '../lib/pgbench.ts';
import { seconds } from '../lib/stats.ts';

const USER = 'visitor';
const KEPT_BACKUPS = '14';
/** One login in this many uses TLS. */
const TLS_EVERY = 20;
/** Idle server connections and finished jobs are gone after this time. */
const SETTLE_MS = 25_000;

export class AgeingCluster {
  readonly #cluster: TestCluster;
  readonly #uri: string;
  readonly #members: Target[];
  #manifests = 0;
  #primaries = 0;

  static async start(cluster: TestCluster): Promise<AgeingCluster> {
    const { firstPort: port, folder } = cluster;
    const hosts = [1, 2, 3].map((i) => `h${i}: { address: 127.0.0.1, port: ${port + i} }`);
    await cluster.up(`cluster: test
engine: { kind: postgres, version: ${VERSION} }
hosts: { ${hosts.join(', ')} }
groups:
  main:
    storage: local
    commit: quorum
    router: { hosts: [h3], rw: ${port + 20}, ro: ${port + 21}, split: ${port + 22} }
    backup: { to: ${join(folder, 'backups')}, compression: zstd, full: never }
    members:
      n1: { host: h1, role: primary, port: ${port + 11} }
      n2: { host: h2, role: replica, port: ${port + 12} }
      n3: { host: h3, role: logger, port: ${port + 13} }
`);
    await cluster.must('add', 'database', 'shop');
    // The iterations of SCRAM cost only the client, but with the usual 4,096 most of the run.
    await cluster.must(
      'sql',
      '-c',
      `create role ${USER} login in role shop ${quickPassword(USER)}`,
    );
    const uri = new URL(await cluster.uri('--user', 'shop'));
    uri.username = uri.password = USER;
    const uris = [await cluster.uri('--member', 'n1'), await cluster.uri('--member', 'n2')];
    return new AgeingCluster(cluster, uri.href, uris.flatMap(targetsOf));
  }

  private constructor(cluster: TestCluster, uri: string, members: Target[]) {
    this.#cluster = cluster;
    this.#uri = uri;
    this.#members = members;
  }

  async backUp(): Promise<void> {
    await this.#cluster.must('backup');
  }

  /** Retention by days would keep all backups of an hour, so they are kept by their number. */
  async expireBackups(): Promise<void> {
    await this.#cluster.must('backup', 'rm', '--keep', KEPT_BACKUPS);
  }

  async logIn(count: number): Promise<void> {
    const withTls = Math.ceil(count / TLS_EVERY);
    for (const [sslmode, logins] of Object.entries({
      require: withTls,
      disable: count - withTls,
    })) {
      const uri = new URL(this.#uri);
      uri.searchParams.set('sslmode', sslmode);
      const args = ['-n', '--connect', '--file=-', `--transactions=${logins}`, uri.href];
      await mustRun(tool('pgbench'), args, { input: 'select 1' });
    }
  }

  async changeManifest(): Promise<void> {
    this.#manifests += 1;
    await this.#cluster.must('set', `work_mem=${4096 + this.#manifests}kB`);
  }

  /** Failovers alternate with switchovers. Returns the seconds of a failover, or nothing. */
  async changePrimary(): Promise<number[]> {
    const cluster = this.#cluster;
    const { name } = await cluster.primary();
    this.#primaries += 1;
    const times: number[] = [];
    if (this.#primaries % 2 === 0) await cluster.must('switchover', name === 'n1' ? 'n2' : 'n1');
    else {
      await cluster.kill(name);
      const began = performance.now();
      await this.#commit();
      times.push(seconds(performance.now() - began));
    }
    await cluster.waitHealthy();
    return times;
  }

  /** Brings the roles back to those of the beginning, so that each process can be compared. */
  async settle(): Promise<void> {
    const cluster = this.#cluster;
    if ((await cluster.primary()).name !== 'n1') await cluster.must('switchover', 'n1');
    await cluster.waitHealthy();
    await sleep(SETTLE_MS);
  }

  async #commit(): Promise<void> {
    for (const end = performance.now() + 60_000; performance.now() < end; await sleep(20)) {
      const client = await connectToWriter(this.#members);
      if (client === null) continue;
      await client
        .query("select pg_logical_emit_message(true, 'bench', '')")
        .finally(() => client.end());
      return;
    }
    throw new Error('no member has taken over');
  }
}
