import { execFileSync } from 'node:child_process';
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  promises,
  readdirSync,
  rmdirSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { errorOf, temporaryFolder } from '../testing/fixtures.ts';
import { open, readFile, stat, writeFile } from './fs.ts';
import { busyFolders, reading, watchFolder, whileWritable, type WatchedFolder } from './watched.ts';

const TIMEOUT_MS = 50_000;
const HUNG = new Error('it hangs');

function watched(): WatchedFolder {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  return watchFolder(temporaryFolder(), { ms: TIMEOUT_MS, error: () => HUNG });
}

/** Returns the path of a file in which reads hang, and the function that ends that. */
function fifoIn({ path }: WatchedFolder): [string, () => void] {
  const fifo = join(path, 'fifo');
  execFileSync('mkfifo', [fifo]);
  const fd = openSync(fifo, constants.O_RDWR);
  return [fifo, () => closeSync(fd)];
}

it('leaves a thread for other folders, and begins nothing until the hung calls have returned', async () => {
  const folder = watched();
  const [fifo, release] = fifoIn(folder);
  const handles = await Promise.all(Array.from({ length: 6 }, () => open(fifo)));
  const reads = handles.map((handle) => errorOf(handle.read()));
  const file = join(folder.path, 'file');
  const queued = errorOf(writeFile(file, 'queued'));
  try {
    expect((await stat('/')).isDirectory()).toBe(true);
    await vi.advanceTimersByTimeAsync(TIMEOUT_MS);
    expect(new Set(await Promise.all([...reads, queued]))).toEqual(new Set([HUNG]));
    expect(await errorOf(writeFile(file, 'later'))).toBe(HUNG);
    for (const handle of handles) expect(await errorOf(handle.close())).toBe(HUNG);
    expect(busyFolders()).toContain(folder.path);
  } finally {
    release();
  }
  vi.useRealTimers();
  await expect.poll(() => handles.map(({ fd }) => fd)).toEqual(handles.map(() => -1));
  expect(existsSync(file)).toBe(false);
  await writeFile(file, 'again');
  expect(await readFile(file, 'utf8')).toBe('again');
});

it('closes every file, even if the folder hangs again while it closes them', async () => {
  const folder = watched();
  const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const handles: promises.FileHandle[] = [];
  for (let i = 0; i < 9; i += 1) {
    const plain = await promises.open(folder.path);
    const { close } = plain;
    plain.close = () => second.promise.then(close);
    handles.push(await folder.open(async () => plain));
  }
  const hung = errorOf(folder.call(() => first.promise));
  await vi.advanceTimersByTimeAsync(TIMEOUT_MS);
  expect(await hung).toBe(HUNG);
  for (const handle of handles) expect(await errorOf(handle.close())).toBe(HUNG);
  first.resolve();
  await vi.advanceTimersByTimeAsync(2 * TIMEOUT_MS);
  expect(await errorOf(stat(folder.path))).toBe(HUNG);
  vi.useRealTimers();
  second.resolve();
  await expect.poll(() => handles.map(({ fd }) => fd)).toEqual(handles.map(() => -1));
});

it('waits for a long call as long as it makes progress', async () => {
  const folder = watched();
  let [isProgressing, finish] = [true, (): void => {}];
  let outcome: unknown = 'running';
  const work = (): Promise<void> => new Promise((resolve) => (finish = resolve));
  void errorOf(folder.call(work, async () => isProgressing)).then((error) => (outcome = error));
  await vi.advanceTimersByTimeAsync(10 * TIMEOUT_MS);
  expect(outcome).toBe('running');
  isProgressing = false;
  await vi.advanceTimersByTimeAsync(TIMEOUT_MS);
  expect(outcome).toBe(HUNG);
  finish();
});

function withoutPrograms(): void {
  vi.stubEnv('PATH', '/nowhere');
  onTestFinished(() => void vi.unstubAllEnvs());
}

it('counts only a write that has happened as progress, and needs no other program', async () => {
  const folder = watched();
  withoutPrograms();
  expect(await whileWritable(folder)).toBe(true);
  expect(readdirSync(folder.path)).toEqual([]);
  rmdirSync(folder.path);
  expect(await whileWritable(folder)).toBe(false);
});

it('notices a first read that hangs without another program, and follows no link', async () => {
  const folder = watched();
  const fifo = join(folder.path, 'fifo');
  execFileSync('mkfifo', [fifo]);
  symlinkSync(fifo, join(folder.path, 'link'));
  withoutPrograms();
  await folder.probe(reading(join(folder.path, 'link')));
  const outcome = errorOf(folder.probe(reading(fifo)));
  // This returns when the child has opened the FIFO.
  const writer = await promises.open(fifo, 'w');
  onTestFinished(() => writer.close());
  await vi.advanceTimersByTimeAsync(TIMEOUT_MS);
  expect(await outcome).toBe(HUNG);
});
