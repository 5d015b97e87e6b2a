/**
 * The times that the console offers are those that `pgorbit restore` accepts, to the millisecond:
 * after a failover, a restore in place, a gap and retention. Its commands give the rows of that time.
 */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { commandsFor, estimateMs, planAt, rangesOf, type Way } from '../src/console/api/storage.ts';
import type { RecoveryWindow } from '../src/model/recovery.ts';
import { TestCluster } from './support/cluster.ts';
import { sharedManifest } from './support/manifest.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { commitNote, restoredBy, runShown } from './support/shown-restore.ts';
import { runAt } from './support/transfers.ts';

let cluster: TestCluster;
let repository: string;
/** By id, when the row was committed. */
const at: number[] = [];
const labels: string[] = [];
let lostSegment: string;

const uri = async (): Promise<string> => cluster.uri('--member', (await cluster.primary()).name);
const note = async (id: number): Promise<number> => (at[id] = await commitNote(await uri(), id));
const backUp = async (): Promise<number> =>
  labels.push((await cluster.must<{ backup: { label: string } }>('backup')).backup.label);
const closeSegment = async (): Promise<string> =>
  String((await runAt(await uri(), 'select pg_walfile_name(pg_switch_wal())')).flat()[0]);

const read = async (): Promise<RecoveryWindow> =>
  (await cluster.call('GET /v1/backups/window', {})).window;

/** Waits until the archive is known to be complete up to now. */
async function settledWindow(): Promise<RecoveryWindow> {
  const now = Date.now();
  await expect
    .poll(
      async () => (await read()).spans.some(({ to, obstacle }) => obstacle === null && to > now),
      {
        interval: 1_000,
      },
    )
    .toBe(true);
  return read();
}

function commands(window: RecoveryWindow, way: Way): ReturnType<typeof commandsFor> {
  const where = { host: 'h1', cluster: 'test', group: 'main', keyFile: null, schedule: null };
  return commandsFor({ window, ageMs: 0, isSharded: false, inPlace: true, ...where }, way);
}

function wayTo(window: RecoveryWindow, ms: number): Way {
  const plan = planAt(window.backups, window.spans, ms);
  if (plan.to === 'nothing') throw new Error(`${ms} is refused in ${JSON.stringify(window.spans)}`);
  return plan;
}

const restored = (window: RecoveryWindow, ms: number): Promise<unknown> =>
  restoredBy(cluster, commands(window, wayTo(window, ms)).asNew);

/** What the window says about a time that it does not offer, and what a restore says. */
async function refusals(window: RecoveryWindow, ms: number): Promise<unknown[]> {
  const plan = planAt(window.backups, window.spans, ms);
  const command = `pgorbit restore --as refused --to ${new Date(ms).toISOString()}`;
  return [plan.to === 'nothing' && plan.reason, await restoredBy(cluster, command)];
}

beforeAll(async () => {
  cluster = await TestCluster.open();
  repository = join(cluster.folder, "the 'backups'");
  const { volume, firstPort } = cluster;
  const settings = { shared_buffers: '16MB', track_commit_timestamp: 'on' };
  const manifest = sharedManifest({
    volume,
    firstPort,
    version: EMBEDDED_18,
    replicas: 1,
    hosts: 1,
    settings,
  });
  await cluster.up(manifest.replace('    members:', `    archive: "${repository}"\n    members:`));
});
afterAll(() => cluster?.destroy());

test('begins with the first backup, and continues through a switchover', async () => {
  await expect.poll(async () => (await cluster.group()).archive?.state).toBe('streaming');
  expect(await read()).toMatchObject({ backups: [], spans: [] });
  await note(1);
  await backUp();
  await note(2);
  await note(3);
  await closeSegment();
  await note(4);
  lostSegment = await closeSegment();
  await note(5);
  await backUp();
  await cluster.must('switchover');
  await note(6);
  await note(7);
  const window = await settledWindow();
  const { stoppedAt } = window.backups[0]!;
  expect(rangesOf(window.spans)[0]).toMatchObject({ from: stoppedAt, obstacle: null });
  expect(await refusals(window, stoppedAt - 1)).toEqual(['early', 'target-unreachable']);
  expect(await restored(window, stoppedAt)).toEqual([1]);
  expect(await restored(window, at[7]! - 1)).toEqual([1, 2, 3, 4, 5, 6]);
  expect(wayTo(window, at[7]!).backup.label).toBe(labels[1]);
}, 400_000);

test('has the abandoned timeline after a restore in place', async () => {
  const before = await settledWindow();
  const { code, stderr } = await runShown(
    cluster,
    `${commands(before, wayTo(before, at[6]!)).inPlace} --yes`,
  );
  expect(code, stderr).toBe(0);
  await note(8);
  const window = await settledWindow();
  const { to } = window.spans.findLast(({ abandoned }) => abandoned)!;
  expect(await restored(window, to)).toEqual([1, 2, 3, 4, 5, 6, 7]);
  expect(await restored(window, to + 1)).toEqual([1, 2, 3, 4, 5, 6]);
}, 400_000);

test('ends just before the last commit that precedes a gap', async () => {
  const system = (await readdir(repository)).find((name) => name.startsWith('test-main-'))!;
  await rm(join(repository, system, 'wal', lostSegment));
  const window = await settledWindow();
  const gap = window.spans.find(({ obstacle }) => obstacle === 'gap')!;
  expect(gap.from).toBeGreaterThanOrEqual(at[3]!);
  expect(gap.from).toBeLessThan(at[4]!);
  expect(gap.to + 1).toBe(window.backups[1]!.stoppedAt);
  expect(await restored(window, gap.from - 1)).toEqual(gap.from > at[3]! ? [1, 2, 3] : [1, 2]);
  expect(await refusals(window, gap.from)).toEqual(['gap', 'target-unreachable']);
}, 400_000);

test('offers only the end of a pinned backup whose WAL was removed', async () => {
  await cluster.must('backup', 'pin', labels[0]!);
  await backUp();
  await cluster.must('backup', 'rm', '--keep', '1');
  await cluster.must('backup', 'verify', '--restore');
  const window = await settledWindow();
  const { stoppedAt, pinned } = window.backups[0]!;
  expect(pinned).toBe(true);
  expect(await refusals(window, at[2]!)).toEqual(['pruned', 'target-unreachable']);
  expect(wayTo(window, stoppedAt).to).toBe('backup');
  expect(await restored(window, stoppedAt)).toEqual([1]);
  expect(window.test).toMatchObject({ backup: labels[2], failure: null });
  expect(estimateMs(wayTo(window, stoppedAt), window.test)).toBeGreaterThan(0);
}, 400_000);
