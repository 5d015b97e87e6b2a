import { fork, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { identify } from './proc.ts';
import { alreadyRuns, lockFolder, ownerOf, type ProcessLock } from './process-lock.ts';
import type { Request } from './testing/lock-contender.ts';
import { temporaryFolder } from './testing/fixtures.ts';

interface Details {
  port: number;
}

const FILE = 'owner';
let dir = '';
beforeEach(() => {
  dir = temporaryFolder();
});

const lock = (port = 1): Promise<ProcessLock<Details>> =>
  lockFolder<Details>(dir, {
    file: FILE,
    details: { port },
    mode: 0o700,
    refusal: alreadyRuns('tester', dir),
  });

it('only one of many processes takes over the lock of a dead owner', async () => {
  const contenders = Array.from({ length: 6 }, () =>
    fork(new URL('./testing/lock-contender.ts', import.meta.url), {
      execArgv: [],
    }),
  );
  onTestFinished(() => contenders.forEach((child) => void child.kill('SIGKILL')));
  const answers = (): Promise<unknown[]> =>
    Promise.all(contenders.map(async (child) => (await once(child, 'message'))[0] as unknown));
  const ask = (request: Request): Promise<unknown[]> => {
    const answered = answers();
    for (const child of contenders) child.send(request);
    return answered;
  };
  await answers();
  const dead = JSON.stringify({ ...identify(process.pid), pid: spawnSync('true').pid });
  for (let round = 0; round < 25; round += 1) {
    writeFileSync(join(dir, FILE), dead);
    const results = await ask({ dir, file: FILE, at: Date.now() + 3 });
    expect(results.toSorted()).toEqual([...Array<string>(5).fill('locked'), 'won']);
    await ask('release');
  }
  expect(readdirSync(dir)).toEqual([]);
});

it('only one of many callers in the same process gets the lock', async () => {
  const results = await Promise.allSettled(Array.from({ length: 20 }, () => lock()));
  expect(results.filter((result) => result.status === 'fulfilled')).toHaveLength(1);
  expect(readdirSync(dir)).toEqual([FILE]);
});

it('shows the owner and its details until the lock is released', async () => {
  const held = await lock(1);
  expect(ownerOf<Details>(dir, FILE)).toEqual({ ...identify(process.pid), port: 1 });
  await expect(lock(2)).rejects.toMatchObject({
    code: 'locked',
    message: `process ${process.pid} is already the tester of ${dir}`,
  });
  await held.publish({ port: 3 });
  expect(ownerOf<Details>(dir, FILE)?.port).toBe(3);
  await held.release();
  expect(ownerOf(dir, FILE)).toBeNull();
  expect(readdirSync(dir)).toEqual([]);
});

it('ignores a dead owner, a reused process id, an earlier boot and a damaged file', async () => {
  const self = identify(process.pid)!;
  for (const stale of [
    JSON.stringify({ ...self, pid: spawnSync('true').pid }),
    JSON.stringify({ ...self, startTime: '1' }),
    JSON.stringify({ ...self, bootId: 'x' }),
    'null',
    '{"pid":',
    '\0'.repeat(80),
    '',
  ]) {
    writeFileSync(join(dir, FILE), stale);
    expect(ownerOf(dir, FILE)).toBeNull();
    await (await lock()).release();
  }
});

it('respects a running owner that wrote the file but holds no flock, as in older versions', async () => {
  const other = spawn('sleep', ['60'], { stdio: 'ignore' });
  onTestFinished(() => void other.kill('SIGKILL'));
  writeFileSync(join(dir, FILE), JSON.stringify(identify(other.pid!)));
  await expect(lock()).rejects.toMatchObject({ code: 'locked' });
  other.kill('SIGKILL');
  await once(other, 'exit');
  await (await lock()).release();
});

it('refuses the lock while another process holds the flock, even if that process writes its file late', async () => {
  const other = spawn('flock', [dir, 'sh', '-c', 'echo locked; cat'], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  await once(other.stdout, 'data');
  const waiting = lock();
  writeFileSync(join(dir, FILE), JSON.stringify(identify(other.pid!)));
  await expect(waiting).rejects.toMatchObject({ code: 'locked' });
  other.stdin.end();
  await once(other, 'exit');
  await (await lock()).release();
});

it('releasing the lock of a deleted folder does not unlock a new folder at the same path', async () => {
  const first = await lock();
  rmSync(dir, { recursive: true });
  const second = await lock(2);
  await first.release();
  expect(ownerOf<Details>(dir, FILE)?.port).toBe(2);
  await expect(lock()).rejects.toMatchObject({ code: 'locked' });
  await second.release();
});

it('reports that the program flock is missing', async () => {
  mkdirSync(join(dir, 'empty'));
  vi.stubEnv('PATH', join(dir, 'empty'));
  onTestFinished(() => void vi.unstubAllEnvs());
  await expect(lock()).rejects.toMatchObject({ code: 'program-missing' });
});
