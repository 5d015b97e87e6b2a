/** The command line with a repository in which a read hangs, because a file is a FIFO. */
import { execFileSync } from 'node:child_process';
import { mkdir, open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { MARK, openRepository } from '../src/backup/repository.ts';
import { TestCluster } from './support/cluster.ts';
import type { Running } from './support/program.ts';

const DESCRIPTION = 'shop-main-1/backups/20260101T000000Z-full/backup.json';

async function listWithFifo(
  key: string,
  timeout: string,
): Promise<Running & { repository: string; fifo: string }> {
  const cluster = await TestCluster.open({ env: { PGORBIT_REPOSITORY_TIMEOUT: timeout } });
  onTestFinished(() => cluster.destroy());
  const repository = join(cluster.folder, 'backups');
  const fifo = join(repository, key);
  if (key !== MARK) await openRepository(repository, { make: true });
  await mkdir(dirname(fifo), { recursive: true });
  execFileSync('mkfifo', [fifo]);
  return { ...cluster.start(['backup', 'ls', '--repo', repository]), repository, fifo };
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

it.each([MARK, DESCRIPTION])('ends at Ctrl-C if %s hangs', async (key) => {
  const { stop, fifo } = await listWithFifo(key, '9999');
  // This returns when the command has opened the FIFO.
  const writer = await open(fifo, 'w');
  onTestFinished(() => writer.close());
  expect((await stop('SIGINT')).code).toBe(130);
});
