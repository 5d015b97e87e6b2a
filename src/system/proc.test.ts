import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import {
  childrenOf,
  folderKey,
  identify,
  isAlive,
  parentOf,
  runsProgram,
  sendSignal,
  withDescendants,
} from './proc.ts';
import { sleep } from './lifecycle.ts';
import { temporaryFolder } from './testing/fixtures.ts';

test('identifies a running process, even if its name contains special characters', async () => {
  const odd = join(temporaryFolder(), 'x) R 1 (');
  symlinkSync('/bin/sleep', odd);
  const child = spawn(odd, ['600']);
  onTestFinished(() => void child.kill('SIGKILL'));
  await once(child, 'spawn');
  const id = identify(child.pid!)!;
  expect(id.startTime).toMatch(/^\d+$/);
  expect(parentOf(id.pid)).toBe(process.pid);
  expect(childrenOf(process.pid)).toContain(id.pid);
  expect(withDescendants([process.pid])).toEqual(expect.arrayContaining([process.pid, id.pid]));
  expect(isAlive(id)).toBe(true);
  expect(isAlive({ ...id, startTime: String(Number(id.startTime) + 1) })).toBe(false);
  expect(isAlive({ ...id, bootId: 'another' })).toBe(false);
  expect(runsProgram(process.pid, 'postgres')).toBe(false);
  child.kill('SIGKILL');
  await once(child, 'exit');
  expect(isAlive(id)).toBe(false);
  expect(identify(id.pid)).toBeNull();
  expect(sendSignal(id.pid, 'SIGKILL')).toBe(false);
});

test('a zombie is not alive', async () => {
  // The killed child remains a zombie, because the `sleep` that replaces the shell never reaps it.
  const parent = spawn('/bin/sh', ['-c', 'sleep 60 & echo $!; exec sleep 600'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  onTestFinished(() => void parent.kill('SIGKILL'));
  const [chunk] = (await once(parent.stdout, 'data')) as [Buffer];
  const pid = Number(chunk.toString());
  while (!runsProgram(parent.pid!, 'sleep')) await sleep(5);
  sendSignal(pid, 'SIGKILL');
  while (identify(pid) !== null) await sleep(5);
  expect(sendSignal(pid, 'SIGCONT')).toBe(true);
  expect(childrenOf(parent.pid!)).not.toContain(pid);
});

test('identifies a folder regardless of its path', () => {
  expect(folderKey('/tmp')).toBe(folderKey('/tmp/../tmp/'));
  expect(folderKey('/tmp')).not.toBe(folderKey('/'));
  expect(folderKey('/nonexistent')).toBeNull();
});
