import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { diskUsageTask } from '../engine/disk-usage.ts';
import { openAccount } from '../system/account.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';
import { diskProblem, isLow } from './disk-problems.ts';

const GB = 2 ** 30;
const NOTHING = { tables: 0, wal: 0, temporary: 0, logs: 0, aside: 0 };

it.each([
  [20, 500, 1, false],
  [9, 500, 1, true],
  [90, 500, 400, true],
  [3, 10, 5, false],
  [1.5, 10, 5, true],
])('%d of %d GB free with %d GB of tables is low: %s', (free, total, tables, low) => {
  const space = { freeBytes: free * GB, totalBytes: total * GB };
  expect(isLow(space, { ...NOTHING, tables: tables * GB }, false)).toBe(low);
});

it('says what takes the space and who holds the WAL, and leaves the group healthy', () => {
  const usage = { ...NOTHING, tables: 2 * GB, wal: 4 * GB, aside: 3 * GB };
  const space = { freeBytes: GB, totalBytes: 10 * GB };
  expect(diskProblem('low', space, usage, { slot: 'cdc', bytes: 3 * GB })).toMatchObject({
    level: 'info',
    message:
      'the disk has only 1.0 GB of 10.0 GB free (WAL 4.0 GB with 3.0 GB held by the slot cdc, data set aside 3.0 GB, tables 2.0 GB)',
    hint: expect.stringContaining("pg_drop_replication_slot('cdc')"),
  });
});

it("sorts a member's files by kind", async () => {
  const dir = temporaryFolder();
  const files = [
    'data/base/5/16384',
    'data/pg_wal/0001',
    'data/base/pgsql_tmp/pgsql_tmp7.0',
    'data/base/5/t3_16390',
    'log/postgresql.log',
    'aside/pg_wal/0001',
  ];
  for (const [at, file] of files.entries()) {
    mkdirSync(dirname(join(dir, file)), { recursive: true });
    writeFileSync(join(dir, file), Buffer.alloc(2 ** at));
  }
  const folders = { dataDir: join(dir, 'data'), logs: ['../log'], asides: ['../aside', '../gone'] };
  expect(await openAccount(null).run(diskUsageTask, folders)).toEqual({
    tables: 1,
    wal: 2,
    temporary: 12,
    logs: 16,
    aside: 32,
  });
});

it('a full disk for WAL names the command that deletes former data', () => {
  const hintOf = (hasAside: boolean) =>
    diskProblem('full', { freeBytes: 0, totalBytes: GB }, null, null, { isOfWal: true, hasAside })
      .hint;
  expect(hintOf(true)).toContain('pgorbit restore --discard');
  expect(hintOf(false)).not.toContain('--discard');
});
