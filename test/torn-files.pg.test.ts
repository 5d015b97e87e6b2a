/**
 * No file that a power cut can leave empty or half written keeps a start or an operation from
 * working. Every file in the home is damaged unless it is listed here as durable.
 */
import {
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { needingBuilds } from '../src/engine/testing/full-builds.ts';
import { PORTS } from '../src/engine/upgrade/job.ts';
import { ifMissing } from '../src/system/errors.ts';
import { adminDir, memberDir } from '../src/system/home.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { allPids, identify, isAlive, runsProgram, withDescendants } from '../src/system/proc.ts';
import { socketFolder } from '../src/system/socket-folder.ts';
import { TORN } from '../src/system/testing/fixtures.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { signal } from './support/host.ts';
import { OLD_BIN, UPGRADE } from './support/major-upgrade.ts';
import { quorumManifest } from './support/manifest.ts';
import { runAt } from './support/transfers.ts';
import { Writer } from './support/writer.ts';

/** The files in the home that are flushed before anything relies on them. */
const DURABLE = [
  /^engines\//,
  /^test\/(manifest\.yaml|admin\/.*)$/,
  /\/agent\/(agent\.json|builds\.json|console\.json|founded|raft\/.*)$/,
  /\.(pem|crt|key)$|\/agent\/servers\//,
  /\/(pgorbit\.json|runtime\.json|promised\.json|branch\.json|lock\.\d+)$/,
  /\/storage[^/]*\/data\//,
  // No later boot uses them.
  /\/agent\/programs\//,
  // Nothing reads it.
  /\/pgorbit\.reserve$/,
];
/** The exceptions in the folders above. */
const VOLATILE =
  /\/data\/(postmaster\.\w+|pgorbit_status\.json|state\.reserve|.*pg_internal\.init|.*pgorbit-upgrade\.d\/.*)$/;

const LONG = { timeout: 900_000 };
const PATIENT = { timeout: 300_000, interval: 100 };
const upgrades = needingBuilds('upgrades to the next major version', 15, 18);

let cluster: TestCluster;
let manifest: string;
let writer: Writer;
/** When the power was last cut. */
let since = 0;

const ask = (sql: string): Promise<string | null> => askMember(cluster, sql);

/** For commands that take minutes on a busy machine. */
async function run(...args: string[]): Promise<void> {
  const { code, stderr } = await cluster.start(args, { timeoutMs: LONG.timeout }).ended;
  if (code !== 0) throw new Error(`${args.join(' ')} ended with ${code}: ${stderr}`);
}

/** Each process of the cluster logs to a file in its folder, or descends from one that does. */
const processes = (): number[] =>
  withDescendants(
    allPids().filter((pid) => {
      try {
        return readlinkSync(`/proc/${pid}/fd/2`).startsWith(`${cluster.folder}/`);
      } catch {
        return false;
      }
    }),
  );

const unflushedFiles = (): string[] =>
  readdirSync(cluster.home, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((file) => {
      const path = relative(cluster.home, file);
      return VOLATILE.test(path) || !DURABLE.some((pattern) => pattern.test(path));
    });

/** Ends all processes at one moment, and damages the files that they had by then. */
async function cutPower(tear: (content: Buffer) => Buffer): Promise<void> {
  const all = new Set<number>();
  await vi.waitUntil(() => {
    const running = processes().filter((pid) => !all.has(pid));
    for (const pid of running) all.add(pid);
    signal(running, 'SIGSTOP');
    return running.length === 0;
  }, PATIENT);
  const files = unflushedFiles().flatMap((file) => {
    try {
      return { file, ...statSync(file), content: readFileSync(file) };
    } catch (error) {
      // A process completes its system call before it stops.
      return ifMissing([])(error);
    }
  });
  const ids = [...all].flatMap((pid) => identify(pid) ?? []);
  // Unlike a killed server, one that gets SIGQUIT frees its shared memory.
  const servers = [...all].filter((pid) => runsProgram(pid, 'postgres'));
  signal(
    [...all].filter((pid) => !servers.includes(pid)),
    'SIGKILL',
  );
  signal(servers, 'SIGQUIT');
  signal(servers, 'SIGCONT');
  await vi.waitUntil(() => !ids.some(isAlive), PATIENT);
  for (const { file, content, mode, uid, gid } of files) {
    writeFileSync(file, tear(content), { mode });
    chownSync(file, uid, gid);
  }
}

/** Waits until the cluster is healthy, and has every acknowledged commit. */
async function expectCommits(): Promise<void> {
  await cluster.waitHealthy({ timeoutMs: PATIENT.timeout });
  expect((await vi.waitFor(() => writer.verify(), PATIENT)).missing).toEqual([]);
}

async function notesOf(branch: string): Promise<unknown> {
  const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', branch);
  const client = await connectTo(targetsOf(uri)[0]!, { connectMs: 20_000 });
  return client
    .query('select note from notes')
    .then(({ rows }) => rows)
    .finally(() => drop(client));
}

describe('after a power cut, a quorum group with a router, an archive and a branch', LONG, () => {
  beforeAll(async () => {
    cluster = await TestCluster.open();
    const { firstPort, folder } = cluster;
    manifest = quorumManifest({
      ...(!upgrades.skip && { version: 15, bin: OLD_BIN }),
      firstPort,
      archive: `{ to: ${join(folder, 'backups')} }\n    router: { rw: ${firstPort + 35} }`,
      settings: { shared_buffers: '16MB' },
    });
    await cluster.up(manifest);
    await ask("create table notes as select 'first' as note");
    await run('branch', 'create', 'early', '--port', String(firstPort + 36));
    await run('backup');
    const targets = targetsOf(await cluster.uri('--endpoint', 'rw'));
    writer = await vi.waitFor(
      () => Writer.start({ targets: () => targets, pauseMs: 100 }),
      PATIENT,
    );
  }, LONG.timeout);
  afterAll(async () => {
    await writer?.stop();
    await cluster?.destroy();
  });

  test.each(Object.entries(TORN))('starts with files that are %s', async (_, tear) => {
    await writer.acknowledgedAfter(since, PATIENT.timeout);
    await cutPower(tear);
    since = performance.now();
    await cluster.up(manifest);
    await expectCommits();
    expect(await vi.waitFor(() => notesOf('early'), PATIENT)).toEqual([{ note: 'first' }]);
    expect(await cluster.events()).not.toEqual([]);
    const log = await cluster.cli('logs', 'n1', '-n', '10000');
    expect([log.code, log.stdout.includes('\0')]).toEqual([0, false]);
  });

  test('takes and verifies a backup, and makes a branch', async () => {
    await run('backup');
    await run('backup', 'verify', '--restore');
    await run('branch', 'create', 'late', '--port', String(cluster.firstPort + 37));
    expect(await notesOf('late')).toEqual([{ note: 'first' }]);
  });

  test('repeats a restore that was killed while it copied, and destroys the result', async () => {
    const port = String(cluster.firstPort + 38);
    const args = ['restore', '--cluster', 'test', '--as', 'rescue', '--port', port];
    const data = join(memberDir(cluster.home, 'rescue', 'h1', 'main', 'n1'), 'storage', 'data');
    const killed = cluster.start(args);
    await vi.waitUntil(() => existsSync(data), { ...PATIENT, interval: 5 });
    await killed.stop('SIGKILL');
    await run(...args);
    const rescue = await cluster.uri('--cluster', 'rescue');
    expect(await runAt(rescue, 'select note from notes')).toEqual([['first']]);
    await run('destroy', '--cluster', 'rescue', '--yes');
  });

  test('runs beside a cluster whose removal cannot be finished', async () => {
    const admin = adminDir(cluster.home, 'other');
    mkdirSync(admin, { recursive: true });
    onTestFinished(() => rmSync(dirname(admin), { recursive: true }));
    for (const name of ['cluster.json', 'destroying.json']) writeFileSync(join(admin, name), '');
    const file = join(cluster.folder, 'work', 'manifest.yaml');
    expect(await cluster.cli('up', file)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('cluster other is still not removed'),
    });
    writeFileSync(`${file}.other`, manifest.replace('cluster: test', 'cluster: other'));
    expect(await cluster.cli('up', `${file}.other`, '--json')).toMatchObject({
      json: { error: { code: 'state-corrupt' } },
    });
  });

  test('restores in place', async () => {
    await writer.stop();
    await ask("select pg_create_restore_point('before')");
    await ask("update notes set note = 'second'");
    const end = parseLsn((await ask('select pg_current_wal_flush_lsn()'))!);
    await vi.waitUntil(
      async () => parseLsn((await cluster.group()).archive?.lsn ?? '0/0') >= end,
      PATIENT,
    );
    await run('restore', '--in-place', '--yes', '--to', 'before');
    await expectCommits();
    expect(await ask('select note from notes')).toBe('first');
  });

  test.skipIf(upgrades.skip)(`${upgrades.name}`, async () => {
    const locks = ['1', '2'].flatMap((n) => {
      const home = memberDir(cluster.home, 'test', `h${n}`, 'main', `n${n}`);
      const sockets = socketFolder(join(home, 'socket'));
      return [PORTS.oldSide, PORTS.upgrade].map((port) => join(sockets, `.s.PGSQL.${port}.lock`));
    });
    const running = cluster.start(UPGRADE, { timeoutMs: LONG.timeout });
    await vi.waitUntil(() => locks.some(existsSync), { ...PATIENT, interval: 10 });
    await cutPower(TORN.empty);
    await running.stop('SIGKILL');
    // At another moment, or with another primary, it would have been one of the others.
    for (const lock of locks) {
      const { uid, gid } = statSync(dirname(lock));
      writeFileSync(lock, '');
      chownSync(lock, uid, gid);
    }
    await run('agent', '--background');
    await expect.poll(async () => (await cluster.group()).restore, PATIENT).toBeUndefined();
    await cluster.waitHealthy({ timeoutMs: PATIENT.timeout });
    await run(...UPGRADE);
    expect(await cluster.group()).toMatchObject({ major: 18 });
    await expectCommits();
  });
});
