/** The keys `memory` and `logs` of a group. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { memberDir } from '../src/system/home.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.open();
  await cluster.up(`cluster: fit
hosts: { h1: 127.0.0.1 }
groups:
  main:
    storage: local
    memory: auto
    logs: { format: jsonlog, file_size: 1MB, keep_files: 2 }
    settings: { work_mem: 7MB }
    members:
      n1: { role: primary, port: ${cluster.firstPort} }
`);
});
afterAll(() => cluster?.destroy());

function logged(ending: string): string {
  const file = join(memberDir(cluster.home, 'fit', 'h1', 'main', 'n1'), `log/postgresql.${ending}`);
  return existsSync(file) ? readFileSync(file, 'utf8') : '';
}
const log = (text: string): Promise<unknown> =>
  askMember(cluster, `do $$ begin raise log '${text}'; end $$`);

test('the server runs with the derived settings, unless `settings` has others', async () => {
  const { derivedSettings = [] } = await cluster.primary();
  expect(derivedSettings).toHaveLength(5);
  for (const { name, value } of [...derivedSettings, { name: 'work_mem', value: '7MB' }])
    expect(await askMember(cluster, `show ${name}`)).toBe(value);
  expect((await cluster.cli('set', 'memory=900TB')).stderr).toContain('lower it');

  const file = join(cluster.folder, 'work', 'manifest.yaml');
  const [text, { revision }] = [
    readFileSync(file, 'utf8'),
    await cluster.call('GET /v1/cluster', {}),
  ];
  const { stdout } = await cluster.cli('set', 'memory=256MB', '--dry-run');
  expect(stdout).toContain('memory auto → 256MB (restart)');
  expect(stdout).toMatch(/^shared_buffers +64MB +n1 +25% of memory: 256MB$/m);
  expect(stdout).toContain('Would restart: n1.');
  const planned = await cluster.must('set', 'work_mem=9MB', 'app.token=hush', '--dry-run');
  expect(planned).toMatchObject({ dryRun: true, members: [{ member: 'n1', needs: 'reload' }] });
  expect(JSON.stringify(planned)).not.toContain('hush');
  expect(await cluster.call('GET /v1/cluster', {})).toMatchObject({ revision });
  expect(readFileSync(file, 'utf8')).toBe(text);

  await cluster.must('set', 'memory=256MB');
  expect(await askMember(cluster, 'show shared_buffers')).toBe('64MB');
  expect((await cluster.cli('set')).stdout).toMatch(
    /^shared_buffers +64MB +n1 +25% of memory: 256MB$/m,
  );
});

test('both logs are rotated, and a follower that was held up misses no line', async () => {
  const follower = cluster.start(['logs', '--follow']);
  onTestFinished(async () => void (await follower.stop('SIGKILL')));
  let printed = '';
  follower.child.stdout!.on('data', (text) => (printed += text));
  await expect.poll(() => log('ready').then(() => printed)).toContain('LOG:  ready');
  follower.child.kill('SIGSTOP');
  await askMember(
    cluster,
    `do $$ begin raise log '%', (select string_agg('row ' || i || repeat('.', 999), E'\\n') from generate_series(1, 1100) i); end $$`,
  );
  await expect.poll(() => logged('log.1') !== '' && logged('json.1') !== '').toBe(true);
  await expect.poll(() => log('later').then(() => logged('json'))).toContain('"message":"later"');
  follower.child.kill('SIGCONT');
  await expect.poll(() => printed.includes('LOG:  later')).toBe(true);
  expect(printed.match(/row \d+/g)).toHaveLength(1100);
});

test('the format changes, and pgorbit still reads why a server does not start', async () => {
  expect((await cluster.cli('set', 'logs.fromat=csvlog')).stderr).toContain('`format`');
  await cluster.must('set', 'logs=csvlog');
  await expect.poll(() => log('csv').then(() => logged('csv'))).toContain(',LOG,00000,"csv",');
  // The socket is created after the collector has taken over the log.
  const { stderr } = await cluster.cli('set', 'unix_socket_group=no-such-group');
  expect(stderr).toContain('could not create any Unix-domain sockets');
  await cluster.must('set', 'unix_socket_group=', 'logs=');
  expect(await askMember(cluster, 'show logging_collector')).toBe('off');
  await log('plain');
  expect((await cluster.cli('logs')).stdout).toContain('LOG:  plain');
});
