import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'vitest';
import { drawSecrets } from '../engine/accounts.ts';
import { run } from '../system/programs.ts';
import type { RestoreJob } from './restore/branch.ts';
import type { PreparationJob } from './restore/prepare.ts';
import { prepareRestore, startJob } from './start.ts';

type Start = (repository: string, signal: AbortSignal) => Promise<unknown>;

/** `branch rm` and a member's stop wait for these. The inputs suffice to open the repository. */
const STARTS: Record<string, Start> = {
  'a branch': (repository, signal) => {
    const job = {
      home: repository,
      cluster: 'shop',
      source: { repo: repository },
      target: 'latest',
    };
    return startJob('branch', job as RestoreJob, signal).result;
  },
  'a restore in place': (repository, signal) => {
    const source = { kind: 'backup', repository, options: {} };
    const job = { home: repository, cluster: 'shop', source, secrets: drawSecrets() };
    return prepareRestore(job as PreparationJob, signal, () => {});
  },
};

it.concurrent.for(Object.entries(STARTS))(
  'ends the job of %s whose repository hangs',
  async ([, start], { expect, onTestFinished }) => {
    const repository = await mkdtemp(join(tmpdir(), 'pgorbit-job-'));
    onTestFinished(() => rm(repository, { recursive: true }));
    const ending = new AbortController();
    await expect(start(repository, ending.signal)).rejects.toMatchObject({
      code: 'no-such-backup',
    });

    const mark = join(repository, 'pgorbit-backups.json');
    await run('mkfifo', [mark]);
    const result = start(repository, ending.signal);
    // This returns when the job has opened the FIFO, which never gives it a byte.
    const writer = await open(mark, 'w');
    onTestFinished(() => writer.close());
    ending.abort(new Error('no longer wanted'));
    await expect(result).rejects.toThrow('no longer wanted');
    await expect(writer.write('x')).rejects.toMatchObject({ code: 'EPIPE' });
  },
);
