/**
 * People and the environment interfere with running servers, as in public reports about other tools
 * (docs/troubleshooting.md).
 */
import {
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { Client, type ClientConfig, type Submittable } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { drop } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { mustRun } from './support/program.ts';
import { makeTestVolume, whyNoImages } from './support/volume.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.open();
  await cluster.up(
    quorumManifest({
      cluster: 'mishaps',
      version: 18,
      settings: { max_wal_senders: 5, wal_level: 'logical' },
      firstPort: cluster.firstPort,
    }),
  );
  await cluster.waitHealthy({ members: 3 });
});
afterAll(() => cluster?.destroy());
// No mishap may cause a failover.
beforeEach(async () => {
  if ((await cluster.group()).primary !== 'n1')
    throw new Error(`n1 is no longer the primary:\n${await cluster.story()}`);
});

async function dataOf(member: string): Promise<{ data: string; programs: string; user: object }> {
  const { pid } = await cluster.member(member);
  const { uid, gid } = statSync(`/proc/${pid}`);
  return {
    data: readlinkSync(`/proc/${pid}/cwd`),
    programs: dirname(readlinkSync(`/proc/${pid}/exe`)),
    user: { uid, gid },
  };
}
/** Connects to the primary n1. */
async function connectForReplication(): Promise<Client> {
  const [target] = await targetsIn(cluster);
  const client = new Client({ ...target, replication: 'database' } as ClientConfig);
  client.on('error', () => undefined);
  await client.connect();
  return client;
}
const problems = async (member: string): Promise<string[]> =>
  (await cluster.member(member)).problems.map(({ message }) => message);

test('a replica that was restarted without standby.signal is detected and becomes a replica again', async () => {
  const { data, programs, user } = await dataOf('n2');
  await cluster.killAgent('h2', 'SIGSTOP');
  rmSync(join(data, 'standby.signal'));
  await mustRun(join(programs, 'pg_ctl'), ['-D', data, '-l', '/dev/null', 'restart'], user);
  // Now n2 has WAL that the primary does not have, on the same timeline.
  await askMember(cluster, "select pg_logical_emit_message(false, 'own', 'x', true)", 'n2');
  await cluster.killAgent('h2', 'SIGCONT');
  await expect
    .poll(async () => (await cluster.events()).map(({ message }) => message))
    .toContainEqual(expect.stringContaining('somebody removed standby.signal'));
  await cluster.waitHealthy({ members: 3 });
  expect(readdirSync(data)).toContain('standby.signal');
});

test('a primary starts although somebody has put standby.signal into its data', async () => {
  const { data } = await dataOf('n1');
  writeFileSync(join(data, 'standby.signal'), '');
  await cluster.must('restart', 'n1');
  await cluster.waitHealthy({ members: 3 });
  expect(await cluster.group()).toMatchObject({ primary: 'n1' });
});

test.each(['n1', 'n2'])('a smart shutdown of %s does not wait for ever', async (name) => {
  const pid = (await cluster.member(name)).pid!;
  process.kill(pid, 'SIGTERM');
  await expect.poll(async () => (await cluster.member(name)).pid).not.toBe(pid);
  await cluster.waitHealthy({ members: 3 });
  expect(await cluster.group()).toMatchObject({ primary: 'n1' });
});

test('a server whose Unix socket was removed remains under control', async () => {
  const { pid } = await cluster.member('n1');
  const [, folder = ''] =
    /unix_socket_directories=([^\0]*)/.exec(
      (await mustRun('cat', [`/proc/${pid}/cmdline`])).stdout,
    ) ?? [];
  for (const name of readdirSync(folder)) rmSync(join(folder, name));
  await askMember(
    cluster,
    "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'pgorbit_agent'",
  );
  await expect
    .poll(() => problems('n1'))
    .toEqual([expect.stringContaining('removed its Unix socket')]);
  expect(await cluster.member('n1')).toMatchObject({ state: 'running' });
  await cluster.must('restart', 'n1');
  await cluster.waitHealthy({ members: 3 });
});

test('the status reports a frozen postmaster, which does not answer new clients', async () => {
  await cluster.kill('n1', 'SIGSTOP');
  await expect.poll(() => problems('n1')).toEqual([expect.stringContaining('does not answer')]);
  await cluster.kill('n1', 'SIGCONT');
  await cluster.waitHealthy({ members: 3 });
});

test('a primary whose data directory was moved away can be replaced without a loss', async () => {
  const { data } = await dataOf('n1');
  await askMember(cluster, 'create table kept as select 1 as id');
  renameSync(data, `${cluster.folder}/moved`);
  await expect.poll(async () => (await cluster.group()).reason).toContain('global/pg_control"');
  await cluster.must('promote', 'n2', '--force');
  await cluster.waitHealthy({ members: 3 });
  expect(await askMember(cluster, 'select id from kept')).toBe('1');
  await cluster.must('switchover', '--to', 'n1');
  await cluster.waitHealthy({ members: 3 });
});

test('a logical consumer that confirms nothing does not hold up a switchover', async () => {
  await askMember(cluster, 'create publication news for all tables');
  const client = await connectForReplication();
  await client.query('CREATE_REPLICATION_SLOT silent LOGICAL pgoutput');
  const ignore = (): void => undefined;
  client.query({
    submit: (connection: { query: (text: string) => void }) =>
      connection.query(
        "START_REPLICATION SLOT silent LOGICAL 0/0 (proto_version '1', publication_names 'news')",
      ),
    handleCopyData: ignore,
    handleError: ignore,
  } as unknown as Submittable);
  // The consumer sends status updates, so that wal_sender_timeout does not disconnect it.
  const status = Buffer.alloc(34);
  status.write('r');
  const answering = setInterval(
    () =>
      (
        client as unknown as { connection: { sendCopyFromChunk(chunk: Buffer): void } }
      ).connection.sendCopyFromChunk(status),
    500,
  );
  try {
    await expect
      .poll(() =>
        askMember(cluster, "select active from pg_replication_slots where slot_name = 'silent'"),
      )
      .toBe('true');
    await askMember(cluster, 'create table unheard ()');
    await cluster.must('switchover', '--to', 'n2', '--accept-loss');
  } finally {
    clearInterval(answering);
    drop(client);
  }
  await cluster.waitHealthy({ members: 3 });
  await cluster.must('switchover', '--to', 'n1');
  await cluster.waitHealthy({ members: 3 });
  await askMember(cluster, "select pg_drop_replication_slot('silent')");
});

test('the status reports that all WAL senders are in use', async () => {
  const sessions = await Promise.all(Array.from({ length: 3 }, connectForReplication));
  await expect.poll(() => problems('n1')).toEqual([expect.stringContaining('max_wal_senders')]);
  sessions.forEach(drop);
  await cluster.waitHealthy({ members: 3 });
});

test('replicas for which there are no WAL senders are refused', async () => {
  const { code, stderr } = await cluster.cli('scale', '--replicas', '6');
  expect([code, stderr]).toEqual([2, expect.stringContaining('max_wal_senders = 5')]);
  await cluster.waitHealthy({ members: 3 });
});

const noDisk = await whyNoImages();
test.skipIf(noDisk !== null)(
  'the status reports a frozen file system and a full disk, and many files are flushed with syncfs (needs root and disk images)',
  async () => {
    const disk = await makeTestVolume({ fs: 'xfs', size: 512 * 1024 * 1024 });
    const alone = await TestCluster.open();
    try {
      await alone.up(`cluster: stalled
hosts: { h1: { address: 127.0.0.1, port: ${alone.firstPort} } }
groups: { main: { storage: local, members: { n1: { host: h1, role: primary, path: ${disk.path}/n1 } } } }
`);
      await askMember(alone, 'create table written ()');
      await mustRun('fsfreeze', ['--freeze', disk.path]);
      const writing = askMember(alone, 'drop table written').catch(String);
      const reason = async (): Promise<string> => (await alone.group()).reason;
      await expect.poll(reason).toContain('commits hang').finally(thaw);
      await writing;
      await alone.waitHealthy();
      const { bavail, bsize } = statfsSync(disk.path);
      const filler = `${disk.path}/filler`;
      await mustRun('fallocate', ['--length', String((bavail - 1000) * bsize), filler]);
      await expect.poll(reason).toContain('disk is full');
      rmSync(filler);
      await alone.waitHealthy();
      const show = (name: string) => askMember(alone, `show ${name}`);
      expect(await show('recovery_init_sync_method')).toBe('fsync');
      const database = join(String(await show('data_directory')), 'base/1');
      for (let file = 0; file < 5000; file += 1) writeFileSync(`${database}/${900_000 + file}`, '');
      await expect.poll(() => show('recovery_init_sync_method')).toBe('syncfs');
    } finally {
      await alone.destroy();
      await disk.destroy();
    }
    async function thaw(): Promise<void> {
      await mustRun('fsfreeze', ['--unfreeze', disk.path]);
    }
  },
);
