import { openAccount } from '../system/account.ts';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Engine } from './find.ts';
import { checkBeforeStart } from './preflight.ts';
import { childrenOf, readOfProcess } from '../system/proc.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

let dir: string;
const running: ChildProcess[] = [];
beforeEach(async () => {
  dir = temporaryFolder();
  await mkdir(join(dir, 'data'));
  await writeFile(join(dir, 'data', 'PG_VERSION'), '18\n');
});
afterEach(async () => {
  for (const child of running.splice(0)) child.kill('SIGKILL');
});

const plan = () => ({
  engine: {
    major: 18,
    version: '18.4',
    bin: '/nowhere',
    source: 'folder',
    tools: new Set<string>(),
  } satisfies Engine,
  dataDir: join(dir, 'data'),
  port: 5432,
  listen: [],
  socketDir: dir,
  account: openAccount(null),
});

/**
 * Creates a zombie: the shell starts a child, then replaces itself by a program that never waits
 * for the child.
 */
async function makeZombie(): Promise<number> {
  const parent = spawn('/bin/sh', ['-c', 'sleep 60 & exec sleep 61'], { stdio: 'ignore' });
  running.push(parent);
  const pid = parent.pid ?? 0;
  await expect.poll(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')).toMatch(/^sleep\0/);
  const [child] = childrenOf(pid);
  if (child === undefined) throw new Error('the shell started no child');
  process.kill(child, 'SIGKILL');
  await expect.poll(() => readOfProcess(child, 'status')).toMatch(/^State:\s+Z/m);
  return child;
}

it('removes the lock files of a postmaster that is a zombie', async () => {
  const zombie = await makeZombie();
  const locks = [join(dir, 'data', 'postmaster.pid'), join(dir, '.s.PGSQL.5432.lock')];
  for (const lock of locks) await writeFile(lock, `${zombie}\n/somewhere\n`);
  await checkBeforeStart(plan());
  expect(locks.map((lock) => existsSync(lock))).toEqual([false, false]);
});

it('keeps the lock file of a socket on which a program listens', async () => {
  const socket = join(dir, '.s.PGSQL.5432');
  const server = createServer().listen(socket);
  await once(server, 'listening');
  try {
    await writeFile(`${socket}.lock`, `${process.pid}\n/somewhere\n`);
    await checkBeforeStart(plan());
    expect(existsSync(`${socket}.lock`)).toBe(true);
  } finally {
    server.close();
  }
});
