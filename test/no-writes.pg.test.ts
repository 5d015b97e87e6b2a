/** Primaries that run, but on which no client can write, and hosts whose agents fail. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ageData } from '../src/members/postgres/testing/age.ts';
import { LOOK_MS } from '../src/system/idle-heap.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { childrenOf, identify } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { statusAt } from './support/checks.ts';
import { TestCluster } from './support/cluster.ts';
import { DEBIAN_15, whyNoEngine } from './support/scenes.ts';
import { upInVain } from './support/up-in-vain.ts';

const run = (program: string, ...args: string[]) =>
  execFileSync(program, args, { encoding: 'utf8' }).trim();
const isRoot = process.getuid?.() === 0;
let cluster: TestCluster;

/** @param members the further keys of each member */
function manifest(members: string[], more: string): string {
  const port = cluster.firstPort;
  return `cluster: test
monitoring: true
hosts: { ${members.map((_, i) => `h${i + 1}: { address: 127.0.0.1, port: ${port + i} }`).join(', ')} }
groups:
  main:
    storage: local
    ${more}
    router: { rw: ${port + 10}, ro: ${port + 11}, split: ${port + 12} }
    members:
${members.map((keys, i) => `      n${i + 1}: { host: h${i + 1}, port: ${port + 20 + i}, ${keys} }`).join('\n')}
`;
}

/** The answers of the member's `/primary`, and of a router's ports `rw`, `ro` and `split`. */
async function checksOf(member: string): Promise<() => Promise<number[]>> {
  const { healthUrl } = await cluster.member(member);
  const routers = [10, 11, 12].map((at) => `http://127.0.0.1:${cluster.firstPort + at}/health`);
  return () => Promise.all([`${healthUrl}/primary`, ...routers].map((url) => statusAt(url)));
}
const [PASSING, NO_WRITES] = [
  [200, 200, 200, 200],
  [503, 503, 200, 503],
];
const told = async () => (await cluster.events()).map(({ message }) => message).join('\n');
const refusal = (problem: string) => ({ code: 'writes-refused', parameters: { problem } });
const firstReason = async () => (await cluster.group()).reasons![0];
const reasons = async () => (await cluster.status()).reasons;
const lackOf = (programs: string) =>
  expect.objectContaining({ code: 'descriptors-used-up', parameters: { programs } });

/** Lets the process open nothing more. Returns what ends that. */
function useUpDescriptors(pid: number): () => void {
  // As the process's own user, because root in a container may not do this for another.
  const [uid, gid] = readFileSync(`/proc/${pid}/status`, 'utf8')
    .match(/(?<=^[UG]id:\t)\d+/gm)!
    .map(Number);
  const limit = (...args: string[]) =>
    execFileSync('prlimit', [`--pid=${pid}`, ...args], { uid, gid, encoding: 'utf8' }).trim();
  const before = limit('--nofile', '--output=SOFT', '--noheadings');
  limit('--nofile=3:');
  return () => void limit(`--nofile=${before}:`);
}

describe('a quorum group', () => {
  let disk: string;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    disk = join(cluster.folder, 'disk');
    mkdirSync(disk);
    if (isRoot) {
      run('mkfs.ext4', '-q', `${disk}.img`, '512M');
      run('mount', '-o', 'loop,errors=remount-ro', `${disk}.img`, disk);
    }
    const members = ['role: primary', `role: replica, path: ${disk}/n2`, 'role: logger'];
    await cluster.up(manifest(members, 'commit: quorum'));
    await askMember(cluster, 'create table t (i int)');
  });
  afterAll(async () => {
    if (isRoot) run('umount', '--lazy', disk);
    await cluster.destroy();
  });

  /** Makes every login to the member fail, until the returned function is called. */
  async function breakLogins(member: string) {
    const file = (await askMember(cluster, 'show config_file', member))!;
    const before = readFileSync(file);
    const reload = async () => process.kill((await cluster.member(member)).pid!, 'SIGHUP');
    appendFileSync(file, "session_preload_libraries = 'missing'\n");
    await reload();
    return () => (writeFileSync(file, before), reload());
  }

  test('is not down if only the database postgres refuses logins', async () => {
    const checks = await checksOf('n1');
    const [on, off] = ['set local_preload_libraries = missing', 'reset all'];
    await askMember(cluster, `alter role pgorbit_monitor in database postgres ${on}`);
    await expect
      .poll(async () => (await cluster.group()).reason)
      .toContain("n1: new clients can't");
    expect([(await cluster.group()).state, (await checks())[0]]).toEqual(['degraded', 200]);
    await askMember(cluster, `alter role pgorbit_monitor in database postgres ${off}`);
    await cluster.waitHealthy();
  });

  test('is down while new sessions can only read, and keeps its primary', async () => {
    const checks = await checksOf('n1');
    await cluster.must('set', 'default_transaction_read_only=on');
    await expect.poll(firstReason).toMatchObject(refusal('read-only'));
    await expect.poll(checks).toEqual(NO_WRITES);
    await cluster.must('set', 'default_transaction_read_only=off');
    await expect.poll(checks).toEqual(PASSING);
  });

  test('counts ALTER ROLE ALL like the setting of the server, which it overrides', async () => {
    const checks = await checksOf('n1');
    const alter = (how: string) =>
      askMember(cluster, `begin read write; alter role all ${how}; commit`);
    await alter('set default_transaction_read_only = yes');
    await expect.poll(firstReason).toMatchObject(refusal('read-only'));
    await expect.poll(checks).toEqual(NO_WRITES);
    const { problems } = await cluster.member('n1');
    expect(problems).toMatchObject([{ hint: expect.stringContaining('alter role all reset') }]);
    await alter('set default_transaction_read_only = off');
    await cluster.must('set', 'default_transaction_read_only=on');
    await expect.poll(checks).toEqual(PASSING);
    await alter('reset default_transaction_read_only');
    await expect.poll(checks).toEqual(NO_WRITES);
    await cluster.must('set', 'default_transaction_read_only=off');
    await expect.poll(checks).toEqual(PASSING);
  });

  test('replaces a primary that refuses every login once a replica accepts them', async () => {
    const checks = await checksOf('n1');
    await expect.poll(checks).toEqual(PASSING);
    const mendReplica = await breakLogins('n2');
    const mendPrimary = await breakLogins('n1');
    await expect.poll(firstReason).toMatchObject(refusal('clients-refused'));
    await expect.poll(checks).toEqual([503, 503, expect.any(Number), 503]);
    const { stdout } = await cluster.cli('status');
    expect(stdout).toContain('#no-writes');
    expect(stdout).not.toContain('#too-many-connections');
    await expect.poll(told).toContain('the replicas refuse the same login');
    await mendReplica();
    await expect.poll(async () => (await cluster.group()).primary).toBe('n2');
    expect(await told()).toContain('replacing the primary n1, because it has refused every login');
    await expect.poll(await checksOf('n2')).toEqual(PASSING);
    await expect.poll(() => mendPrimary().catch(() => false)).toBe(true);
    await cluster.waitHealthy();
  });

  test('names the programs that are out of descriptors', async () => {
    const { groups } = await cluster.status();
    const router = childrenOf(groups[0]!.routers[0]!.pid!)[0] ?? groups[0]!.routers[0]!.pid!;
    const restore = useUpDescriptors(router);
    await expect.poll(reasons).toContainEqual(lackOf('a router'));
    // The worker measures its memory meanwhile, for which it would open a file.
    await sleep(LOOK_MS + 1000);
    expect(identify(router)).not.toBeNull();
    restore();
    await expect.poll(reasons).toEqual([]);
    await cluster.waitHealthy();
  });

  test('keeps the servers of agents that are out of descriptors, but moves the lead', async () => {
    const leader = async () =>
      (await cluster.status()).agents.find(({ state }) => state === 'leader');
    const { primary, term } = await cluster.group();
    const { length } = await cluster.events();
    // An agent that has adopted its server looks for it in /proc.
    const host = primary!.replace('n', 'h');
    await cluster.killAgent(host);
    await expect.poll(async () => (await leader())?.host ?? host).not.toBe(host);
    await cluster.must('up');
    const { agents } = await cluster.status();
    const restore = useUpDescriptors(agents.find((one) => one.host === host)!.pid!);
    await expect.poll(reasons).toContainEqual(lackOf('the agent'));
    expect((await cluster.group()).routers).toMatchObject([{ error: null }]);
    restore();
    await expect.poll(reasons).toEqual([]);

    // It can't store the next term, and so is replaced by a new process.
    const { pid } = (await leader())!;
    useUpDescriptors(pid!);
    await expect.poll(() => identify(pid!)).toBeNull();
    await cluster.must('up');
    expect(await cluster.group()).toMatchObject({ primary, term });
    const kinds = (await cluster.events()).slice(length).map(({ kind }) => kind);
    expect(kinds).not.toContain('server-crashed');
  });

  test('tells an agent that hangs from one that has ended', async () => {
    const cause = async () =>
      (await cluster.status()).agents.find(({ host }) => host === 'h3')!.cause;
    await cluster.killAgent('h3', 'SIGSTOP');
    await expect.poll(cause).toBe('hangs');
    await cluster.killAgent('h3');
    await expect.poll(cause).toBe('ended');
    expect((await cluster.cli('status')).stdout).toContain('the agent is not running');
    await cluster.must('up');
    expect(await cause()).toBeUndefined();
  });

  test.skipIf(!isRoot)(
    'leaves a primary whose disk has become read-only (needs root)',
    async () => {
      if ((await cluster.group()).primary !== 'n2') await cluster.must('switchover', '--to', 'n2');
      await cluster.waitHealthy();
      const checks = await checksOf('n2');
      await askMember(cluster, 'insert into t values (1)');
      const device = basename(run('findmnt', '--noheadings', '--output=SOURCE', disk));
      writeFileSync(`/sys/fs/ext4/${device}/trigger_fs_error`, 'test');
      await expect.poll(told).toContain('n2: the disk is read-only');
      await expect.poll(async () => (await checks())[0]).toBe(503);
      await expect.poll(async () => (await cluster.group()).primary).toBe('n1');
      expect(await askMember(cluster, 'insert into t values (2); select sum(i) from t')).toBe('3');
      expect((await cluster.cli('status')).stdout).toContain('#a-read-only-disk');
    },
  );
});

const lacks15 = whyNoEngine(DEBIAN_15);

describe.skipIf(lacks15 !== null)(
  `a single server${lacks15 ? ` (skipped: ${lacks15})` : ''}`,
  () => {
    afterAll(() => cluster.destroy());

    test('is down at the wraparound, and healthy after the runbook', async () => {
      cluster = await TestCluster.open();
      const settings = 'settings: { wal_level: logical, autovacuum_naptime: 1s }';
      // The embedded PostgreSQL has no pg_resetwal.
      await cluster.up(
        `engine: { kind: postgres, version: ${DEBIAN_15} }\n${manifest(['role: primary'], settings)}`,
      );
      await askMember(
        cluster,
        "select pg_create_logical_replication_slot('forgotten', 'pgoutput')",
      );
      const bin = await askMember(cluster, "select setting from pg_config where name = 'BINDIR'");
      const data = await askMember(cluster, 'show data_directory');
      const checks = await checksOf('n1');
      await cluster.must('down');
      ageData(bin!, data!, { xid: 2 ** 31 - 2_000_000 });
      await upInVain(cluster, () => expect.poll(firstReason).toMatchObject(refusal('wraparound')));
      await expect.poll(checks).toEqual(NO_WRITES);
      expect(await cluster.cli('status', '--check')).toMatchObject({
        code: 1,
        stdout: expect.stringMatching(/the slot forgotten holds the oldest xmin.*#the-wraparound/s),
      });
      await cluster.must(
        'sql',
        '-c',
        "select pg_drop_replication_slot('forgotten')",
        '-c',
        'vacuum',
      );
      await cluster.waitHealthy();
      await expect.poll(checks).toEqual(PASSING);
      await askMember(cluster, 'create table t ()');
    });
  },
);
