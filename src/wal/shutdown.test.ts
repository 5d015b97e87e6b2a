import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Lsn } from '../system/lsn.ts';
import { shutdownCheckpointAt } from './shutdown.ts';
import { WalBuilder } from './testing/builder.ts';

const SEGMENT = 1 << 20;
const CHECKPOINT_BYTES = 90;
const SHUTDOWN = { rmid: 0, info: 0 };

function walWith(sizes: readonly number[]): WalBuilder {
  const wal = new WalBuilder({ start: BigInt(SEGMENT), segmentSize: SEGMENT });
  for (const size of sizes) wal.record(size);
  return wal;
}

const found = ({ pages }: WalBuilder, end: Lsn): Promise<Lsn | null> =>
  shutdownCheckpointAt(
    {
      systemIdentifier: 7n,
      segmentSize: SEGMENT,
      timeline: 1,
      read: async (at) => pages.get(at) ?? null,
    },
    end,
  );

test('finds a shutdown checkpoint at every place near the end of a page', async () => {
  for (const pagesBefore of [0, 2])
    for (let size = 7_900; size < 8_300; size += 8) {
      const wal = walWith([size + pagesBefore * 8_168]);
      const { start, end } = wal.record(CHECKPOINT_BYTES, 1, SHUTDOWN);
      expect(await found(wal, end)).toBe(start);
    }
});

test('finds it after a switch, which archive_mode causes', async () => {
  const wal = walWith([100]);
  wal.switch();
  const { start, end } = wal.record(CHECKPOINT_BYTES, 1, SHUTDOWN);
  expect(await found(wal, end)).toBe(start);
});

test('finds none if any other record is the last', async () => {
  const other = fc.constantFrom({ rmid: 0, info: 0x10 }, { rmid: 1, info: 0 });
  const size = fc.integer({ min: 2, max: 20_000 });
  await fc.assert(
    fc.property(fc.array(size), size, other, async (before, last, kind) => {
      const wal = walWith(before);
      wal.record(CHECKPOINT_BYTES, 1, SHUTDOWN);
      expect(await found(wal, wal.record(last, 0, kind).end)).toBeNull();
    }),
  );
});
