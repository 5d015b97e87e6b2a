/** Helpers that tests of all folders share. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import type { AddressInfo, Server } from 'node:net';
import {
  appendFileSync,
  mkdtempSync,
  rmSync,
  chmodSync,
  readdirSync,
  readlinkSync,
  statfsSync,
} from 'node:fs';
import { open, stat, type FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, expect, vi } from 'vitest';
import { PgorbitError } from '../errors.ts';

/**
 * Creates a folder that PostgreSQL's account can enter. By default it is deleted after the current
 * test and its `afterEach` hooks.
 */
export function temporaryFolder(hook: (run: () => void) => void = onTestFinished): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgorbit-unit-'));
  chmodSync(folder, 0o755);
  hook(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A list of functions that `hook` (`afterEach` or `afterAll`) calls, the newest first. */
export function cleanUpIn(hook: (run: () => Promise<void>) => void): (() => unknown)[] {
  const steps: (() => unknown)[] = [];
  hook(async () => {
    for (const step of steps.splice(0).toReversed()) await step();
  });
  return steps;
}

/** A handler for errors that a test does not expect. */
export function rethrow(error: unknown): never {
  throw error;
}

/** The error with which a promise is rejected, or the text `no error`. */
export const errorOf = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(
    () => 'no error',
    (error: unknown) => error,
  );

/** The code of the PgorbitError that `work` throws, or null if it succeeds. */
export function codeOf(work: () => unknown): string | null {
  try {
    work();
    return null;
  } catch (error) {
    if (error instanceof PgorbitError) return error.code;
    throw error;
  }
}

/** Matches an error with this code whose message contains `text`. */
export const errorWith = (code: string, text: string): object =>
  expect.objectContaining({ code, message: expect.stringContaining(text) });

/** Listens on a free loopback port until the current test ends. Returns the port. */
export async function listenOnLoopback(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/**
 * Returns a function that lets time pass at once for setTimeout(), until the current test ends. A
 * test can so reach a limit that is too long for a slow machine to reach by accident.
 */
export function skippableTime(): (ms: number) => void {
  vi.useFakeTimers({
    toFake: ['setTimeout', 'clearTimeout'],
    shouldAdvanceTime: true,
    shouldClearNativeTimers: true,
  });
  onTestFinished(() => void vi.useRealTimers());
  return (ms) => void vi.advanceTimersByTime(ms);
}

/** Mounts a file system of this size until the current test ends. Needs root. */
export function smallDisk(megabytes: number): string {
  const folder = temporaryFolder();
  execFileSync('mount', [
    '-t',
    'tmpfs',
    '-o',
    `size=${megabytes}m,mode=755`,
    'pgorbit-test',
    folder,
  ]);
  onTestFinished(() => void execFileSync('umount', ['-l', folder]));
  return folder;
}

/** Takes all free space of a smallDisk(), and returns the file that has it. */
export function fillDisk(folder: string): string {
  const { bavail, bsize } = statfsSync(folder);
  const file = join(folder, 'filler');
  appendFileSync(file, Buffer.alloc(bavail * bsize));
  return file;
}

export function openFilesBelow(dir: string): string[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      const path = readlinkSync(`/proc/self/fd/${fd}`);
      return path.startsWith(dir) ? [path] : [];
    } catch {
      return []; // The descriptor that was used for listing is closed already.
    }
  });
}

/** What a power cut can leave of a file that was not flushed. */
export const TORN = {
  empty: (): Buffer => Buffer.alloc(0),
  'cut short': (content: Buffer): Buffer => content.subarray(0, content.length >> 1),
  'full of zeros': (content: Buffer): Buffer => Buffer.alloc(content.length),
};

/** Whether `work` flushes what is at `path` afterwards, by FileHandle.sync(). */
export async function flushes(path: string, work: () => Promise<unknown>): Promise<boolean> {
  const any = await open('/');
  await any.close();
  const flushed: bigint[] = [];
  const spy = vi
    .spyOn(Object.getPrototypeOf(any) as FileHandle, 'sync')
    .mockImplementation(async function (this: FileHandle) {
      flushed.push((await this.stat({ bigint: true })).ino);
    });
  await work().finally(() => spy.mockRestore());
  return flushed.includes((await stat(path, { bigint: true })).ino);
}
