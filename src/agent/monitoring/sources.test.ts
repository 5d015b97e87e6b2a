import { expect, it } from 'vitest';
import { Spaces, tablesOf } from './sources.ts';

it('gives up on a router that does not answer, and ends its attempt', async () => {
  const signals: (AbortSignal | undefined)[] = [];
  const connect = (_: string, signal?: AbortSignal): Promise<never> => {
    signals.push(signal);
    return new Promise(() => undefined);
  };
  expect(await tablesOf({ connect })).toBeNull();
  expect(signals).toMatchObject([{ aborted: true }]);
});

it('makes no further call while a file system hangs, and resumes afterwards', async () => {
  const asked: string[] = [];
  let thaw: (() => void) | undefined;
  const frozen = new Promise<void>((resolve) => (thaw = resolve));
  const spaces = new Spaces(async (path) => {
    asked.push(path);
    if (path === '/frozen') await frozen;
    if (path === '/missing') throw new Error('ENOENT');
    return { blocks: 10, bavail: 4, bsize: 100 };
  });
  const paths = ['/missing', '/sound', '/frozen', '/later'];
  expect([...(await spaces.of(paths))]).toEqual([['/sound', { total: 1_000, free: 400 }]]);
  expect((await spaces.of(paths)).size).toBe(0);
  expect(asked).toEqual(['/missing', '/sound', '/frozen']);
  thaw!();
  await expect.poll(async () => [...(await spaces.of(paths)).keys()]).toEqual(paths.slice(1));
});
