/** Notifications of a cluster with three hosts, to receivers that work, refuse and hang. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Receiver } from '../src/agent/notify/testing/receiver.ts';
import { createAuthority, issueHost } from '../src/common/identity/ca.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { runProgram } from './support/program.ts';

const TOKEN = 'hush4711';
const receiver = new Receiver();
let cluster: TestCluster;
let manifest: string;
let urlFile: string;
let origin: string;

const leader = async (): Promise<string> =>
  (await cluster.call('GET /v1/status', {})).agents.find(({ state }) => state === 'leader')!.host;
const statusText = async (): Promise<string> => (await cluster.cli('status')).stdout;
const POLL = { interval: 2_000 };

beforeAll(async () => {
  cluster = await TestCluster.open();
  ({ origin } = await receiver.listen());
  const authority = await createAuthority('company');
  const identity = await issueHost(authority, {
    host: 'hook',
    address: '127.0.0.1',
    control: false,
  });
  const secure = await receiver.listen(undefined, identity);
  urlFile = join(cluster.folder, 'work', 'bot');
  manifest = quorumManifest({ firstPort: cluster.firstPort, version: 18 });
  await cluster.up(manifest);
  await writeFile(join(cluster.folder, 'work', 'ca.pem'), authority.cert, { mode: 0o600 });
  manifest += `notify:
  - { url: '${secure.origin}/json?token=${TOKEN}', ca_file: ca.pem }
  - { url: '${origin}/late?token=${TOKEN}' }
  - { url_file: bot, format: dingtalk }
  - { url: '${origin}/beat?token=${TOKEN}', heartbeat: 2s }
`;
});
afterAll(async () => {
  receiver.close();
  await cluster?.destroy();
});

test('`up` needs the file, and `notify test` finds an error in an answer with status 200', async () => {
  expect(await cluster.cli('notify', 'test')).toMatchObject({ code: 2 });
  await expect(cluster.up(manifest)).rejects.toThrow(/bot on h\d does not exist/);
  await writeFile(urlFile, `${origin}/bot?access_token=${TOKEN}\n`, { mode: 0o600 });
  const file = join(cluster.folder, 'work', 'manifest.yaml');
  for (const options of [['--dry-run'], ['--dry-run', '--json'], ['--json']]) {
    const { code, stdout, stderr } = await cluster.cli('up', file, ...options);
    expect(code).toBe(0);
    expect(stdout + stderr).not.toContain(TOKEN);
    if (options.includes('--dry-run')) expect(stdout).toContain('notify.3.format');
  }
  receiver.answers.set('/bot', (response) => response.end('{"errcode":310000}'));
  const { code, stdout } = await cluster.cli('notify', 'test');
  expect(code).toBe(1);
  expect(stdout.match(/delivered/g)).toHaveLength(9);
  expect(stdout).toMatch(/target 3 \(dingtalk\) +h2 .* code 310000/);
  receiver.answers.set('/bot', (response) => response.end('{"errcode":0}'));
  await cluster.must('notify', 'test');
  await expect.poll(() => receiver.alerts('/beat')).toContain(`event heartbeat ${await leader()}`);
});

test('crashes are sent, also without the log, and a refused message is recorded and holds up no other', async () => {
  receiver.received.length = 0;
  await cluster.must('set', 'log_min_messages=panic');
  receiver.answers.set('/bot', (response) => response.end('{"errcode":430102}'));
  const checkpointer = "select pid from pg_stat_activity where backend_type = 'checkpointer'";
  process.kill(Number.parseInt((await askMember(cluster, checkpointer, 'n1'))!), 'SIGKILL');
  await expect.poll(() => receiver.alerts('/json')).toEqual(['event server-crashed n1']);
  const { id } = receiver.at('/json')[0]!.body;
  const events = async (kind: string) =>
    (await cluster.events()).flatMap((one) => (one.kind === kind ? one.message : []));
  await expect
    .poll(() => events('notify-refused'))
    .toEqual([expect.stringContaining(`${id} (event server-crashed n1) to target 3`)]);
  expect(await events('server-crashed')).toHaveLength(1);
  await expect.poll(statusText, POLL).toContain('a message was given up');

  receiver.answers.set('/bot', (response) => response.end('{"errcode":0}'));
  await cluster.waitHealthy();
  process.kill((await cluster.member('n2')).pid!, 'SIGKILL');
  await expect.poll(() => receiver.at('/bot')).toHaveLength(2);
  expect(JSON.stringify(receiver.at('/bot')[1])).toContain('on n2 has crashed');
  await expect.poll(statusText, POLL).not.toContain("can't notify");
  await cluster.waitHealthy();
});

test('a receiver that hangs delays nobody, shows in the status, and is served by the next leading agent', async () => {
  receiver.received.length = 0;
  receiver.answers.set('/late', () => undefined);
  await cluster.kill('n1');
  await expect.poll(() => receiver.alerts('/json')).toContain('event failover n2');
  const { id } = receiver.at('/json')[0]!.body;
  await expect.poll(() => JSON.stringify(receiver.at('/bot'))).toContain(id);
  await expect
    .poll(statusText, POLL)
    .toContain("can't notify target 2 (json): the receiver has not answered");
  await cluster.waitHealthy();

  const first = await leader();
  await cluster.killAgent(first);
  receiver.answers.delete('/late');
  const resent = () =>
    receiver.at('/late').filter(({ body }) => body.id === id && body.host !== first);
  await expect.poll(resent).toHaveLength(1);
  await expect.poll(() => receiver.alerts('/json')).toContain(`firing host-unreachable ${first}`);
  await expect.poll(() => receiver.at('/beat').at(-1)?.body.host).not.toBe(first);
  await cluster.must('agent', '--background');
  await expect.poll(() => receiver.alerts('/json')).toContain(`resolved host-unreachable ${first}`);
  expect(await statusText()).not.toContain("can't notify");
});

test('an agent that starts without a majority says so, and when that is over', async () => {
  await cluster.waitHealthy();
  for (const host of ['h1', 'h2', 'h3']) await cluster.killAgent(host);
  await cluster.start(['agent', '--background', '--host', 'h3']).ended;
  await expect.poll(() => receiver.alerts('/json')).toContain('firing no-leader h3');
  await cluster.must('agent', '--background');
  await expect.poll(() => receiver.alerts('/json')).toContain('resolved no-leader h3');
});

test('a missing file shows in the status, and no URL shows anywhere', async () => {
  await rm(urlFile);
  await expect.poll(statusText, POLL).toMatch(/h2 can't notify target 3 .* does not exist/);
  const shown = [await cluster.status(), await cluster.events(), await cluster.logs(10_000)];
  expect(JSON.stringify([...shown, receiver.received.map(({ body }) => body)])).not.toContain(
    TOKEN,
  );
  const open = ['-type', 'f', '(', '-perm', '/077', '-o', '!', '-uid', `${process.getuid!()}`, ')'];
  const found = await runProgram('find', [
    join(cluster.home, 'test'),
    ...open,
    '-size',
    '-999k',
    '-exec',
    'grep',
    '-l',
    TOKEN,
    '{}',
    '+',
  ]);
  expect(found.stdout).toBe('');
});
