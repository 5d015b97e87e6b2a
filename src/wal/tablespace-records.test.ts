import { expect, it } from 'vitest';
import { WAL_PAGE } from './page.ts';
import { tablespaceRecord, type TablespaceRecord } from './tablespace-records.ts';
import { WalBuilder, walkerAt } from './testing/builder.ts';

const MB = 1 << 20;
const START = 0x0300_0000n;
const CREATE = { rmid: 5, info: 0x00 };
const DROP = { rmid: 5, info: 0x10 };

/** The main data of a record: a short header, the OID, and the location. */
function dataOf(oid: number, location: string | null): Buffer {
  const path = location === null ? '' : `${location}\0`;
  const data = Buffer.alloc(6);
  data.writeUInt8(255, 0);
  data.writeUInt8(4 + path.length, 1);
  data.writeUInt32LE(oid, 2);
  return Buffer.concat([data, Buffer.from(path)]);
}

function read(bytes: Buffer): { found: TablespaceRecord[]; records: number } {
  const found: TablespaceRecord[] = [];
  const walker = walkerAt(START, {
    onRecord: (record) => {
      const one = tablespaceRecord(record, MB);
      if (one !== null) found.push(one);
    },
  });
  walker.feed(bytes);
  return { found, records: walker.records };
}

it('blanks the location in a CREATE TABLESPACE record, even across a page or segment boundary', () => {
  for (const boundary of [WAL_PAGE, MB])
    for (let before = 8; before <= 64; before += 8) {
      const wal = new WalBuilder({ start: START, segmentSize: MB });
      while (Number(wal.at - START) < boundary - 2000) wal.record(1000);
      const room = boundary - before - Number(wal.at - START);
      wal.record(room - 24);
      expect(wal.record(dataOf(16_400, '/srv/fast'), 0, CREATE).start).toBe(
        START + BigInt(boundary - before),
      );
      wal.record(dataOf(16_401, ''), 0, CREATE);
      wal.record(dataOf(16_402, null), 0, DROP);
      wal.record(500);
      const bytes = wal.segments(2);
      const { found, records } = read(bytes);
      expect(found.map(({ tablespace, changes }) => [tablespace, changes.length])).toEqual([
        [16_400, 5],
        [16_401, 0],
        [16_402, 0],
      ]);
      for (const { at, from, to } of found[0]!.changes) {
        expect(bytes[Number(at - START)]).toBe(from);
        bytes[Number(at - START)] = to;
      }
      expect(read(bytes)).toEqual({
        found: found.map((one) => ({ ...one, changes: [] })),
        records,
      });
      expect(records).toBe(wal.records.length);
    }
});
