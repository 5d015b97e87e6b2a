import { beforeEach, describe, expect, it } from 'vitest';
import { errorOf, temporaryFolder } from '../system/testing/fixtures.ts';
import { historyFileName, parseHistory } from '../wal/history.ts';
import { writeComplete } from './archive/complete.ts';
import { encodeInfo } from './info.ts';
import { noteTimelines } from './origins.ts';
import { claimSystem, readOwner, takeOverSystem, type Writer } from './owner.ts';
import { pruneBackups, removeBackup } from './remove.ts';
import { openRepository, SystemFolder } from './repository.ts';
import { copyNote, partialNote } from './restore/copy-note.ts';
import { targetIn } from './restore/locate.ts';
import { described } from './testing/described.ts';

const FORK = '1\t0/300000\tno recovery target specified';
const COPY = `${FORK}${copyNote(new Date(0))}`;
const UNSAFE = { code: 'unsafe' };
const LATEST = { kind: 'latest' } as const;

let system: SystemFolder;
async function openIn(folder: string): Promise<void> {
  system = SystemFolder.of(await openRepository(folder, { make: true }), 'shop', 'main', '7');
}
beforeEach(() => openIn(temporaryFolder()));

const put = (text: string, ...parts: string[]): Promise<void> =>
  system.store.put(system.key(...parts), Buffer.from(text));

/** A backup that lies in this segment; with `history`, on timeline 2. */
async function backUp(second: number, segment: number, history?: string): Promise<string> {
  const name = historyFileName(2);
  const info = described(second * 1000, {
    startLsn: `0/${segment}00028`,
    stopLsn: `0/${segment}00100`,
    ...(history !== undefined && { timeline: 2, wal: [{ name, size: 0, crc32c: '' }] }),
  });
  await system.store.put(system.key('backups', info.label, 'backup.json'), encodeInfo(info));
  if (history !== undefined) await put(history, 'backups', info.label, 'data', 'pg_wal', name);
  return info.label;
}

const writer = (clusterId: string, history?: string): Writer => ({
  clusterId,
  history: async () => parseHistory(history === undefined ? 1 : 2, history ?? ''),
});

describe('a folder without an owner', () => {
  it('is claimed by its cluster, also after a failover, and not by a copy', async () => {
    await backUp(1, 2);
    expect(await errorOf(claimSystem(system, writer('copy', COPY)))).toMatchObject(UNSAFE);
    expect(await readOwner(system)).toBeNull();
    await claimSystem(system, writer('source', FORK));
    expect(await errorOf(claimSystem(system, writer('other', FORK)))).toMatchObject(UNSAFE);
  });

  it('is claimed by a copy whose backups it holds', async () => {
    await backUp(1, 4, COPY);
    await claimSystem(system, writer('copy', COPY));
    expect(await readOwner(system)).toMatchObject({ clusterId: 'copy' });
  });

  it("is not taken over by a copy if the source has used the copy's timeline number", async () => {
    await put(FORK, 'wal', historyFileName(2));
    expect(await errorOf(takeOverSystem(system, writer('copy', COPY)))).toMatchObject(UNSAFE);
  });
});

it('a partial copy takes nothing over in its own folder, but a copy of it does', async () => {
  const part = `${COPY}${partialNote('whole')}`;
  await claimSystem(system, writer('part', part));
  await backUp(1, 4, part);
  expect(await errorOf(takeOverSystem(system, writer('part', part)))).toMatchObject(UNSAFE);
  await takeOverSystem(system, writer('heir', part));
  await takeOverSystem(system, writer('heir', part));
  expect(await readOwner(system)).toMatchObject({ clusterId: 'heir' });
});

describe('a timeline that the cluster has not recorded', () => {
  const note = async (history?: string): Promise<void> =>
    noteTimelines(system, 'source', await writer('source', history).history());

  it('is not taken for its present, even if it looks like a failover', async () => {
    await backUp(1, 2);
    await note();
    await put(FORK, 'wal', historyFileName(2));
    expect(await errorOf(targetIn(system, 'latest', LATEST))).toMatchObject(UNSAFE);
    expect(await errorOf(pruneBackups(system, 1))).toMatchObject(UNSAFE);
    await note(FORK);
    expect(await targetIn(system, 'latest', LATEST)).toEqual(LATEST);
  });

  it("does not share its files with the cluster's own timeline of that number", async () => {
    await put(COPY, 'wal', historyFileName(2));
    expect(await errorOf(note(FORK))).toMatchObject(UNSAFE);
  });

  it('is kept by retention when the cluster has passed it', async () => {
    const [own, foreign] = [await backUp(1, 2), await backUp(2, 4, COPY)];
    const third = '1\t0/500000\tno recovery target specified';
    await noteTimelines(system, 'source', parseHistory(3, third));
    await put(COPY, 'wal', historyFileName(2));
    await put(third, 'wal', historyFileName(3));
    const segments = ['000000010000000000000001', '000000020000000000000004'];
    for (const name of segments) await put('WAL', 'wal', name);
    await put('WAL', 'wal', '000000030000000000000005');
    expect(await pruneBackups(system, 1)).toMatchObject({
      backups: [],
      segments: segments.slice(0, 1),
      kept: [{ backup: own }, { backup: foreign, reasons: ['foreign'] }],
    });
  });
});

describe('two histories in one folder', () => {
  const restore = (wanted = 'latest', timeline?: number): Promise<unknown> =>
    targetIn(system, wanted, { ...LATEST, ...(timeline !== undefined && { timeline }) });

  it('are not suspected after a failover that has undone a backup', async () => {
    await backUp(1, 4);
    await backUp(2, 5, FORK);
    await put(FORK, 'wal', historyFileName(2));
    expect(await restore()).toEqual(LATEST);
  });

  it.each([
    ['a backup', () => backUp(3, 5)],
    ['its archiver', () => writeComplete(system, { at: 3000, timeline: 1, lsn: '0/500000' })],
  ])('are noticed if %s shows the old timeline alive after the new one', async (_, goOn) => {
    await backUp(1, 2);
    await backUp(2, 4, FORK);
    await put(FORK, 'wal', historyFileName(2));
    await goOn();
    expect(await errorOf(restore())).toMatchObject(UNSAFE);
    expect(await restore('latest', 1)).toEqual({ ...LATEST, timeline: 1 });
  });

  it('are noticed if they have the same timeline number', async () => {
    const ofCopy = await backUp(1, 4, FORK.replace('300000', '280000'));
    const own = await backUp(2, 4, FORK);
    await put(FORK, 'wal', historyFileName(2));
    for (const wanted of ['latest', ofCopy])
      expect(await errorOf(restore(wanted, 2))).toMatchObject(UNSAFE);
    expect(await restore(own, 2)).toEqual({ ...LATEST, timeline: 2 });
  });

  it('keep all WAL, until a person says which one goes on', async () => {
    const oldest = await backUp(1, 2);
    const later = await backUp(2, 4);
    await backUp(3, 4, FORK);
    await put('WAL', 'wal', '000000010000000000000002');
    expect(await errorOf(pruneBackups(system, 1))).toMatchObject(UNSAFE);
    expect(await removeBackup(system, oldest)).toMatchObject({ segments: [] });
    await takeOverSystem(system, writer('copy', FORK));
    expect(await pruneBackups(system, 1)).toMatchObject({ backups: [later] });
  });
});
