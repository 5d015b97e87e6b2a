/** An interrupted `pgorbit undo` changes nothing, and leaves nothing. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { Mistake } from '../src/model/mistake.ts';
import { ownerOf } from '../src/system/process-lock.ts';
import { identify, isAlive } from '../src/system/proc.ts';
import { targetsIn } from './support/ask.ts';
import { connectToWriter, drop } from './support/connect.ts';
import type { Running } from './support/program.ts';
import { ask, cluster, dropped, ending, listed, upPair } from './support/mistakes.ts';

/** A DROP TABLE that stays until the last test. */
let lost: Mistake;

const scratch = (): string => join(cluster.home, '.undo');

/** Interrupts an undo that waits for a lock on the primary, and expects that nothing is left of it. */
async function interrupted(how: (command: Running) => Promise<unknown>): Promise<unknown> {
  const rival = (await connectToWriter(await targetsIn(cluster)))!;
  onTestFinished(() => drop(rival));
  await rival.query('begin; create table lost ()');
  const command = cluster.start(['undo', lost.id, '--yes']);
  await expect.poll(() => ask('select count(*) from pg_locks where not granted')).toBe('1');
  const pid = await readFile(join(scratch(), 'copy/data/postmaster.pid'), 'utf8');
  const server = identify(Number.parseInt(pid))!;
  await how(command);
  const ended = await command.ended;
  await expect.poll(() => existsSync(scratch())).toBe(false);
  expect(isAlive(server)).toBe(false);
  return ended;
}

async function expectUnchanged(): Promise<void> {
  await cluster.waitHealthy();
  expect(await ask("select to_regclass('lost')")).toBeNull();
}

const killJob = async () => process.kill(ownerOf(scratch(), 'owner.json')!.pid, 'SIGKILL');

beforeAll(async () => {
  await upPair({ withBackup: true });
  lost = await dropped('lost');
});
afterAll(() => cluster?.destroy());

test('Ctrl-C leaves nothing', async () => {
  expect(await interrupted((command) => command.stop('SIGINT'))).toMatchObject({ code: 130 });
  await expectUnchanged();
});

test('a cancel leaves nothing, and the events say who began the undo', async () => {
  const running = async () =>
    (await cluster.status()).operations?.find(({ kind }) => kind === 'undo');
  const ended = await interrupted(async () => {
    await expect.poll(running).toMatchObject({ subject: lost.id });
    await cluster.must('operations', (await running())!.id, '--cancel');
  });
  expect(ended).toMatchObject(ending(1, 'nothing was changed: canceled by'));
  await expectUnchanged();
  await expect
    .poll(async () => (await cluster.cli('events')).stdout)
    .toMatch(/an undo has failed .*begun by \S+@/);
});

test('a killed job leaves nothing', async () => {
  expect(await interrupted(killJob)).toMatchObject(ending(1, 'not known whether'));
  await expectUnchanged();
});

test('a killed agent leaves nothing, and the list needs no agent', async () => {
  const ended = await interrupted(async () => {
    await cluster.killAgentAndWatchdogs('h1');
    expect(await listed('--table', 'lost')).toEqual([lost]);
    await cluster.must('up');
  });
  expect(ended).toMatchObject(ending(1, 'not known whether'));
  await expectUnchanged();
});

test('a change of the primary changes nothing, and says so', async () => {
  const ended = await interrupted(() => cluster.must('switchover', 'n2'));
  expect(ended).toMatchObject(ending(1, 'nothing was changed: the primary'));
  await expectUnchanged();
});

test('`destroy` leaves no copy', async () => {
  const ended = await interrupted(async () => {
    await cluster.must('destroy', '--yes');
    expect(existsSync(scratch())).toBe(false);
  });
  expect(ended).toMatchObject({ code: 1 });
});
