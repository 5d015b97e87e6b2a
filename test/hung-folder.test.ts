/** The command line with a repository in which a read hangs, because a file is a FIFO. */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { MARK, openRepository } from '../src/backup/repository.ts';
import { TestCluster } from './support/cluster.ts';
import type { Running } from './support/program.ts';

const DESCRIPTION = 'shop-main-1/backups/20260101T000000Z-full/backup.json';

async function listWithFifo(
  key: string,
  timeout: string,
): Promise<Running & { repository: string }> {
  const cluster = await TestCluster.open({ env: { PGORBIT_REPOSITORY_TIMEOUT: timeout } });
  onTestFinished(() => cluster.destroy());
  const repository = join(cluster.folder, 'backups');
  const fifo = join(repository, key);
  if (key !== MARK) await openRepository(repository, { make: true });
  await mkdir(dirname(fifo), { recursive: true });
  execFileSync('mkfifo', [fifo]);
  return { ...cluster.start(['backup', 'ls', '--repo', repository]), repository };
}

it.each([
  [MARK, 4],
  [DESCRIPTION, 137],
])('names the repository, and ends, if %s hangs', async (key, code) => {
  const { ended, repository } = await listWithFifo(key, '1');
  const { stderr, ...result } = await ended;
  expect(stderr).toContain(`the repository ${repository} has not answered for 1 s`);
  expect(stderr).not.toContain('It is killed');
  expect(result.code).toBe(code);
});

/** Whether a thread of the process or of its children waits in open(2) for the writer of a FIFO. */
function waitsForWriter(pid: number | string): boolean {
  const read = (thread: string, name: string): string =>
    readFileSync(`/proc/${pid}/task/${thread}/${name}`, 'utf8');
  return readdirSync(`/proc/${pid}/task`).some(
    (thread) =>
      /wait_for_partner|fifo_open/.test(read(thread, 'wchan')) ||
      read(thread, 'children').split(' ').filter(Boolean).some(waitsForWriter),
  );
}

it.each([MARK, DESCRIPTION])('ends at Ctrl-C if %s hangs', async (key) => {
  const { stop, child } = await listWithFifo(key, '9999');
  await expect.poll(() => waitsForWriter(child.pid!), { timeout: 20_000 }).toBe(true);
  expect((await stop('SIGINT')).code).toBe(130);
});
