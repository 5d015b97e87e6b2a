/** The agents check and complete a change by themselves. The tests run in order on one cluster. */
import { once } from 'node:events';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { isPortFree } from '../src/common/checks/ports.ts';
import { runningAgent } from '../src/common/process/pid-file.ts';
import { agentDir } from '../src/system/home.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';

const WAIT = { timeout: 90_000, interval: 50 };

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.open();
  const { volume, firstPort } = cluster;
  await cluster.up(sharedManifest({ volume, version: EMBEDDED_18, firstPort, failover: 'manual' }));
});
afterAll(() => cluster?.destroy());

const progressOf = async (id?: string | null) =>
  (await cluster.call('GET /v1/change', id ? { id } : {})).change!;
const userFile = () => readFile(join(cluster.folder, 'work', 'manifest.yaml'), 'utf8');

async function expectEverywhere(setting: string, value: string) {
  for (const { name } of (await cluster.group()).members)
    expect(await askMember(cluster, `show ${setting}`, name), name).toBe(value);
}

/** Listens on a port until the returned function is called, or the test ends. */
async function occupy(port: number) {
  const server = createServer((socket) => socket.destroy()).listen(port, '127.0.0.1');
  await once(server, 'listening');
  const free = () => void server.close();
  onTestFinished(free);
  return free;
}

/** Keeps a replica from starting, and returns the function that repairs it. */
async function breakReplica(name: string) {
  const { port } = await cluster.member(name);
  await cluster.killWithAgent(name);
  const repair = await occupy(port);
  await cluster.must('agent', '--background');
  await expect.poll(async () => (await cluster.member(name)).error, WAIT).not.toBeNull();
  return repair;
}

test('a check that fails on another host refuses the API and the command alike, and nothing changes', async () => {
  const { host } = (await cluster.status()).agents.find(({ state }) => state === 'follower')!;
  const port = cluster.firstPort + 30;
  await occupy(port);
  const foreign = join(cluster.volume, 'test', 'main', 'n9');
  await mkdir(foreign);
  await writeFile(join(foreign, 'mine.txt'), 'precious');
  const look = async () => [
    await cluster.call('GET /v1/cluster', {}),
    await progressOf(),
    await userFile(),
  ];
  const before = await look();
  const add = { kind: 'add', role: 'replica', host } as const;
  const addArgs = ['add', 'replica', '--host', host];
  for (const [code, edit, args] of [
    ['port-in-use', { ...add, port }, [...addArgs, '--port', String(port)]],
    ['not-ours', { ...add, name: 'n9' }, [...addArgs, '--name', 'n9']],
    [
      'shared-memory',
      { kind: 'set', settings: { shared_buffers: '4TB' } },
      ['set', 'shared_buffers=4TB'],
    ],
  ] as const) {
    const { error } = (await cluster.cli(...args, '--json')).json as { error: { message: string } };
    expect(error).toMatchObject({ code, message: expect.stringMatching(`^on [^:]*${host}`) });
    const same = { code, message: error.message };
    await expect(cluster.call('POST /v1/edit', edit)).rejects.toMatchObject(same);
    await expect(cluster.call('POST /v1/change', { edit })).rejects.toMatchObject(same);
  }
  expect(await look()).toEqual(before);
});

test("a router's port that is in use is refused, and a free one answers when `up` returns", async () => {
  const before = await userFile();
  const withRouter = (rw: number) =>
    before.replace(
      '    commit: async\n',
      `$&    router: { rw: ${rw}, ro: ${cluster.firstPort + 34}, split: ${cluster.firstPort + 35} }\n`,
    );
  const [taken, first, second] = [31, 32, 33].map((above) => cluster.firstPort + above);
  await occupy(taken!);
  await expect(cluster.up(withRouter(taken!))).rejects.toThrow('meant for the router, is in use');
  for (const port of [first!, second!]) {
    await cluster.up(withRouter(port));
    expect(await isPortFree('127.0.0.1', port)).toBe(false);
  }
  await cluster.up(before);
});

test('`up` keeps a change from the API unless it is given the outdated file', async () => {
  const file = join(cluster.folder, 'work', 'pgorbit.yaml');
  await writeFile(file, await userFile());
  await cluster.must('up');
  const edit = (value: string) => ({ kind: 'set', settings: { work_mem: value } }) as const;
  await cluster.call('POST /v1/change', { id: 'once', edit: edit('7MB') });
  await cluster.call('POST /v1/change', { id: 'once', edit: edit('7MB') });
  await expect(cluster.call('POST /v1/change', { id: 'once', edit: edit('8MB') })).rejects.toThrow(
    'the id once belongs to another change',
  );
  expect((await cluster.cli('up', file, '--dry-run')).stderr).toContain('undoes those changes');
  const outdated = await readFile(file, 'utf8');
  await writeFile(file, `${outdated}# edited\n`);
  expect((await cluster.cli('up', file, '--dry-run')).stderr).toContain('undoes those changes');
  await writeFile(file, outdated);
  await cluster.must('up');
  expect(await askMember(cluster, 'show work_mem')).toBe('7MB');
  const text = await readFile(file, 'utf8');
  expect(text).toContain('work_mem: 7MB');
  await rm(file);
  await cluster.up(text);
});

test('the members are restarted although the command was killed before', async () => {
  const repair = await breakReplica('n3');
  const setting = cluster.start(['set', 'shared_buffers=40MB']);
  await expect
    .poll(() => progressOf(), WAIT)
    .toMatchObject({ command: 'pgorbit set', stuck: true });
  // The command gives up its lock when it has updated the files of this machine.
  await expect.poll(() => readdir(join(cluster.home, 'test')), WAIT).not.toContain('up.lock');
  expect(await userFile()).toContain('40MB');
  expect(await setting.stop('SIGKILL')).toMatchObject({ code: 137 });
  expect(await askMember(cluster, 'show shared_buffers')).not.toBe('40MB');
  expect((await cluster.cli('status')).stdout).toContain('`pgorbit set` is in progress');
  repair();
  await expect.poll(() => progressOf(), WAIT).toMatchObject({ state: 'done' });
  await expectEverywhere('shared_buffers', '40MB');
});

test('a new leader continues a change, and restarts no member twice', async () => {
  const restarts = async () => (await cluster.events()).filter(({ kind }) => kind === 'restart');
  const before = (await restarts()).length;
  const { host } = (await cluster.status()).agents.find(({ state }) => state === 'leader')!;
  const request = {
    id: 'mine',
    edit: { kind: 'set', settings: { shared_buffers: '48MB' } },
  } as const;
  const { changes } = await cluster.call('POST /v1/change', request);
  await expect.poll(async () => (await progressOf()).phase, WAIT).not.toBe('settle');
  await cluster.killAgent(host);
  // The new leader knows the change, and takes the repeated request for the same one.
  await expect
    .poll(() => cluster.call('POST /v1/change', request), WAIT)
    .toMatchObject({ id: 'mine', changes });
  await cluster.must('agent', '--background');
  await expect.poll(() => progressOf('mine'), WAIT).toMatchObject({ state: 'done' });
  await expectEverywhere('shared_buffers', '48MB');
  // The killed agent may not have written its last event.
  const restarted = (await restarts()).slice(before).map(({ member }) => member);
  expect(restarted).toEqual([...new Set(restarted)]);
});

test('a stuck change blocks neither a switchover nor the change that corrects it', async () => {
  await breakReplica('n3');
  const setting = cluster.start(['set', 'shared_buffers=56MB']);
  await expect
    .poll(() => progressOf(), WAIT)
    .toMatchObject({ command: 'pgorbit set', stuck: true });
  await cluster.must('switchover', '--to', 'n2');
  await expect.poll(() => readdir(join(cluster.home, 'test')), WAIT).not.toContain('up.lock');
  await cluster.must('remove', 'n3');
  await expectEverywhere('shared_buffers', '56MB');
  expect(await setting.ended).toMatchObject({ code: 0 });
  expect(await userFile()).not.toContain('n3:');
});

test('a change rests while the cluster is down, and the next `up` completes it', async () => {
  const repair = await breakReplica('n1');
  const edit = { kind: 'set', settings: { shared_buffers: '64MB' } } as const;
  const { id } = await cluster.call('POST /v1/change', { edit });
  await cluster.must('down');
  repair();
  await cluster.must('up');
  expect(await progressOf(id)).toMatchObject({ state: 'done' });
  await expectEverywhere('shared_buffers', '64MB');
});

test('a whole manifest from the API removes a host, whose agent then ends', async () => {
  const { document } = await cluster.call('GET /v1/cluster', {});
  const manifest = document!.manifest.replace(/, h3: \{[^}]*\}/, '');
  const { id } = await cluster.call('POST /v1/change', { manifest });
  await expect.poll(() => progressOf(id), WAIT).toMatchObject({ state: 'done', warnings: [] });
  const agent = () => runningAgent(agentDir(cluster.home, 'test', 'h3'));
  await expect.poll(agent, WAIT).toBeNull();
  await cluster.must('up');
  expect(await agent()).toBeNull();
});
