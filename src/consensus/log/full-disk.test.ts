import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { useReserve } from '../../system/reserve.ts';
import { fillDisk, smallDisk } from '../../system/testing/fixtures.ts';
import { EMPTY_SNAPSHOT, type Entry } from '../core/types.ts';
import { FileLog } from './file-log.ts';

/** An entry is larger than a block, so that a part of it fits. */
const entry = (index: number, term = 1): Entry => ({
  index,
  term,
  kind: 'data',
  data: 'x'.repeat(6_000),
});

const save = (log: FileLog, one: Entry): Promise<void> =>
  log.save({
    hardState: { term: one.term, vote: null, commit: 0 },
    entries: [one],
    snapshot: null,
    mustSync: true,
  });

async function logOn(disk: string): Promise<FileLog> {
  const log = await FileLog.open(join(disk, 'raft'), { segmentBytes: 20_000 });
  await log.bootstrap(EMPTY_SNAPSHOT);
  await save(log, entry(1));
  return log;
}

async function stored(log: FileLog): Promise<readonly Entry[]> {
  await log.close();
  const again = await FileLog.open(log.dir);
  await again.close();
  return again.start.entries;
}

describe.skipIf(process.getuid?.() !== 0)('the log on a full disk (needs root)', () => {
  it('stores terms, entries and new segments with the reserve', async () => {
    const disk = smallDisk(80);
    await useReserve(disk).fill();
    const log = await logOn(disk);
    const entries = Array.from({ length: 12 }, (_, at) => entry(at + 2, at + 1));
    for (const one of entries) {
      fillDisk(disk);
      await save(log, one);
    }
    expect(await stored(log)).toEqual([entry(1), ...entries]);
  });

  it('waits for space without a reserve, until it is stopped', async () => {
    const disk = smallDisk(1);
    const log = await logOn(disk);
    log.waitForSpace(true);
    const filler = fillDisk(disk);
    const saving = save(log, entry(2)).then(() => 'saved');
    expect(await Promise.race([saving, sleep(500)])).toBeUndefined();
    rmSync(filler);
    await saving;
    fillDisk(disk);
    const failing = save(log, entry(3));
    log.waitForSpace(false);
    await expect(failing).rejects.toMatchObject({ code: 'volume-full' });
    expect(await stored(log)).toEqual([entry(1), entry(2)]);
  });
});
