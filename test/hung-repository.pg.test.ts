import { open, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { run } from '../src/system/programs.ts';
import { TestCluster } from './support/cluster.ts';

it('removes a branch whose restore hangs on the repository', async () => {
  const cluster = await TestCluster.open({ env: { PGORBIT_CLUSTER: 'test' } });
  onTestFinished(() => cluster.destroy());
  await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    backup: { to: ${cluster.folder}/backups, full: "0 0 29 2 *" }
    members:
      n1: { role: primary, port: ${cluster.firstPort + 20} }
`);
  await expect
    .poll(async () => (await cluster.group()).backups, { timeout: 120_000 })
    .toMatchObject({ last: { kind: 'full' }, running: null });
  const port = String(cluster.firstPort + 30);
  await cluster.must('branch', 'create', 'past', '--at', 'latest', '--port', port);

  const mark = join(cluster.folder, 'backups', 'pgorbit-backups.json');
  await run('cp', ['-p', mark, `${mark}.kept`]);
  await run('mkfifo', [`${mark}.fifo`]);
  await rename(`${mark}.fifo`, mark);
  const reset = cluster.cli('branch', 'reset', 'past');
  // This returns when the restore has opened the FIFO, which never gives it a byte.
  const writer = await open(mark, 'w');
  try {
    expect(await cluster.must('branch', 'ls')).toMatchObject({ branches: [{ state: 'creating' }] });
    await cluster.must('branch', 'rm', 'past');
    expect(await cluster.must('branch', 'ls')).toMatchObject({ branches: [] });
    await reset;
  } finally {
    await rename(`${mark}.kept`, mark);
    await writer.close();
  }
});

it('ends `backup archive` while a write blocks, after the timeout or at Ctrl-C', async () => {
  const cluster = await TestCluster.open({ env: { PGORBIT_REPOSITORY_TIMEOUT: '5' } });
  onTestFinished(() => cluster.destroy());
  await cluster.up(`cluster: test
engine: { version: 18 }
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main: { storage: local, members: { n1: { role: primary, port: ${cluster.firstPort + 20} } } }
`);
  /** The process that writes is stopped, as by a file server that does not answer. */
  const blocked = async (repository: string) => {
    const command = cluster.start(['backup', 'archive', '--repo', repository]);
    onTestFinished(async () => void (await command.stop()));
    let said = '';
    command.child.stderr!.on('data', (text) => (said += String(text)));
    await expect.poll(() => said, { timeout: 60_000 }).toContain('archive timeline 1 from n1');
    const { pid } = command.child;
    const writer = Number(await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8'));
    expect(writer).toBeGreaterThan(1);
    process.kill(writer, 'SIGSTOP');
    return command;
  };

  const repository = join(cluster.folder, 'one');
  expect(await (await blocked(repository)).ended).toMatchObject({
    code: 4,
    stderr: expect.stringContaining(`the repository ${repository} has not answered for 5 s`),
  });
  expect((await (await blocked(join(cluster.folder, 'two'))).stop('SIGINT')).code).toBe(130);
});
