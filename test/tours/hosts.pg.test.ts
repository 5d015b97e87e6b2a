/** A tour of machines that join and are lost. Each is a PGORBIT_HOME with a loopback address. */
import { spawnSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { agentDir } from '../../src/system/home.ts';
import { withDescendants } from '../../src/system/proc.ts';
import { askMember, targetsIn } from '../support/ask.ts';
import type { TestCluster } from '../support/cluster.ts';
import { signal } from '../support/host.ts';
import { queryAt } from '../support/old-servers.ts';
import { mustRun } from '../support/program.ts';
import { healthy, Tour, WAIT } from './tour.ts';

const tour = new Tour();
const { step } = tour;
const noMicromamba =
  spawnSync('micromamba', ['--version']).status === 0 ? null : 'micromamba is not installed';

const NAMES_KEPT_PASSWORD = {
  code: 0,
  stderr: expect.stringContaining('your roles (shop) do not change'),
};

let h1: TestCluster;
let h2: TestCluster;
let h3: TestCluster;

const machine = (number: number) => tour.open({ PGORBIT_LOCAL_ADDRESSES: `127.0.0.${number}` });
const port = (above: number): string[] => ['--port', String(h1.firstPort + above)];
const tokenOf = async (...args: string[]): Promise<string> =>
  (await h1.must<{ token: string }>('host', ...args)).token;
const fileOfH2 = (name: string) => readFile(join(agentDir(h2.home, 'test', 'h2'), name), 'utf8');
const slots = () =>
  askMember(h1, "select string_agg(slot_name, ' ' order by slot_name) from pg_replication_slots");

async function voters(): Promise<string[]> {
  const { agents } = await h1.call('GET /v1/status', {});
  return agents.filter((one) => one.voter && one.state !== 'unreachable').map(({ host }) => host);
}

async function expectReplica(address: string): Promise<void> {
  await healthy(h1);
  expect(await h1.member('n2')).toMatchObject({ address, state: 'streaming' });
  await askMember(h1, `update notes set note = '${address}'`);
  await expect.poll(() => askMember(h1, 'table notes', 'n2'), WAIT).toBe(address);
}

async function loseH3(): Promise<void> {
  const replica = withDescendants([(await h1.member('n2')).pid!]);
  await h3.killAgent('h3');
  signal(replica, 'SIGKILL');
  await expect.poll(voters, WAIT).toEqual(['h1', 'h2']);
}

step('a cluster begins on one machine', async () => {
  h1 = await machine(1);
  await h1.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${h1.firstPort} } }
groups:
  main:
    storage: local
    members: { n1: { host: h1, role: primary, port: ${h1.firstPort + 20} } }
`);
  await askMember(h1, "create table notes as select '' note");
  await tour.startWriter(() => targetsIn(h1));
});

step('`agent --join` takes a token of `host add` or `host token`, as `host ls` shows', async () => {
  [h2, h3] = [await machine(2), await machine(3)];
  await h2.must('agent', '--join', await tokenOf('add', 'h2', '127.0.0.2', ...port(1)));
  await expect.poll(voters, WAIT).toEqual(['h1', 'h2']);
  await tokenOf('add', 'h3', '127.0.0.3', ...port(2));
  await h3.must('agent', '--join', await tokenOf('token', 'h3'));
  await expect.poll(voters, WAIT).toEqual(['h1', 'h2', 'h3']);
  expect(await h1.must('host', 'ls')).toMatchObject({
    hosts: [1, 2, 3].map((n) => ({ host: `h${n}`, address: `127.0.0.${n}`, voter: true })),
  });
});

step('`add replica` and `add logger` put members on them', async () => {
  await h1.must('add', 'replica', '--name', 'n2', '--host', 'h3', ...port(21));
  await h1.must('add', 'logger', '--name', 'n3', '--host', 'h2', ...port(22));
  await expectReplica('127.0.0.3');
  expect(await h1.member('n3')).toMatchObject({ role: 'logger', host: 'h2', state: 'streaming' });
  expect(await slots()).toBe('pgorbit_n2 pgorbit_n3');
});

step('`login` with `host admin-token` lets a machine without an agent manage it', async () => {
  const laptop = await machine(9);
  await laptop.must('login', await tokenOf('admin-token', '--name', 'ann'));
  await laptop.must('set', 'work_mem=7MB');
  await expect.poll(() => askMember(h1, 'show work_mem'), WAIT).toBe('7MB');
  const told = async () =>
    (await h1.events()).filter(({ changes }) => changes?.[0]?.after === '7MB');
  await expect.poll(told, WAIT).toMatchObject([{ by: expect.stringMatching(/^login ann \(/) }]);
});

step('`rotate certificates` replaces keys without a restart', async () => {
  const [key, pids] = [await fileOfH2('tls.key'), await h1.pids()];
  await h1.must('rotate', 'certificates');
  expect(await fileOfH2('tls.key')).not.toBe(key);
  await healthy(h1);
  expect(await h1.pids()).toEqual(pids);
});

step("`host replace` gives a lost machine's replica to an empty one", async () => {
  await loseH3();
  const token = await tokenOf('replace', 'h3', '--address', '127.0.0.4', '--keep-credentials');
  h3 = await machine(4);
  await h3.must('agent', '--join', token);
  await expect.poll(voters, WAIT).toEqual(['h1', 'h2', 'h3']);
  await expectReplica('127.0.0.4');
});

step('`rotate credentials` replaces what the lost machine knew', async () => {
  const [old] = await targetsIn(h1);
  const authority = await fileOfH2('ca.crt');
  await h1.must('add', 'database', 'shop');
  expect(await h1.cli('rotate', 'credentials', '--yes')).toMatchObject(NAMES_KEPT_PASSWORD);
  expect(await fileOfH2('ca.crt')).not.toContain(authority.trim());
  await expect
    .poll(() => queryAt(old!, 'select').catch(String), WAIT)
    .toContain('password authentication failed');
  await healthy(h1);
});

step('`host rm --force` removes a lost host with its replica', async () => {
  await loseH3();
  expect(await h1.cli('host', 'rm', 'h3', '--force', '--yes')).toMatchObject(NAMES_KEPT_PASSWORD);
  await expect
    .poll(() => h1.call('GET /v1/status', {}), WAIT)
    .toMatchObject({
      agents: [{ host: 'h1' }, { host: 'h2' }],
      groups: [{ state: 'healthy', members: [{ name: 'n1' }, { name: 'n3' }] }],
    });
  await expect.poll(slots, WAIT).toBe('pgorbit_n3');
});

step('`remove` removes the logger with its slot', async () => {
  await h1.must('remove', 'n3', '--yes');
  expect((await healthy(h1)).members).toMatchObject([{ name: 'n1' }]);
  await expect.poll(slots, WAIT).toBeNull();
});

step(
  '`engine install` gives a machine a full build',
  async () => {
    // micromamba needs this machine's certificates and proxies.
    const network = Object.entries(process.env).filter(([name]) =>
      /SSL|proxy|CA_BUNDLE/i.test(name),
    );
    const empty = await tour.open(Object.fromEntries(network));
    await empty.must('engine', 'install', '18');
    const program = join(empty.home, 'builds', 'postgresql-18', 'bin', 'pg_upgrade');
    expect((await mustRun(program, ['--version'])).stdout).toContain('(PostgreSQL) 18.');
  },
  noMicromamba,
);
