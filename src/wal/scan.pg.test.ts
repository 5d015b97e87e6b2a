import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, afterEach } from 'vitest';
import { walNames } from './files.ts';
import { type Lsn, formatLsn, parseLsn, parseSegmentName, segmentStart } from '../system/lsn.ts';
import { WAL_PAGE, overwriteFlag } from './page.ts';
import { type WalEnd, findWalEnd } from './scan.ts';
import { startLoad } from './testing/load.ts';
import { TestPostgres, VERSIONS, command, suiteVersions } from './testing/postgres.ts';
import { EVERYTHING } from '../system/testing/long-tests.ts';
import { sleep } from '../system/lifecycle.ts';
import { cleanUpIn } from '../system/testing/fixtures.ts';

const MB = 1 << 20;
const cleanup = cleanUpIn(afterEach);

/** Lets PostgreSQL replay a copy of the server's files, and returns where replay ends. */
async function replayed(server: TestPostgres): Promise<Lsn> {
  const copy = await server.copyAsStandby();
  try {
    let before = '';
    for (;;) {
      const now = await copy.value('select pg_last_wal_replay_lsn()');
      // The startup process waits for more WAL only after it has read all available WAL.
      const waiting = await copy.value(
        `select count(*) from pg_stat_activity where backend_type = 'startup' and wait_event in ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')`,
      );
      if (now === before && waiting === '1') return parseLsn(now);
      before = now;
      await sleep(50);
    }
  } finally {
    await copy.destroy();
  }
}

const scan = (
  server: TestPostgres,
  from: Lsn,
  segmentSize: number,
  timeline = 1,
): Promise<WalEnd> => findWalEnd({ walDir: server.walDir, timeline, from, segmentSize });

/**
 * Where crash recovery would begin: CheckPoint.redo in global/pg_control (catalog/pg_control.h, the
 * same in 15 to 19).
 */
const redo = (server: TestPostgres): Lsn =>
  readFileSync(join(server.data, 'global/pg_control')).readBigUInt64LE(40);
const huge = (n: number): string =>
  `with m as (select pg_logical_emit_message(false, 'pgorbit', repeat('m', ${40_000_000 + n}))) insert into load select ${n}, '' from m`;

function overwrittenPages(server: TestPostgres): number {
  let count = 0;
  for (const name of readdirSync(server.walDir).filter(
    (one) => parseSegmentName(one, MB) !== null,
  )) {
    const bytes = readFileSync(join(server.walDir, name));
    for (let at = 0; at < bytes.length; at += WAL_PAGE)
      if (bytes.readUInt16LE(at + 2) & overwriteFlag(bytes.readUInt16LE(at))) count += 1;
  }
  return count;
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(1);
}

const RECYCLE = {
  max_wal_size: '16MB',
  min_wal_size: '8MB',
  wal_keep_size: 0,
  checkpoint_timeout: '30s',
  checkpoint_completion_target: '0.1',
};

describe.each(suiteVersions(18))('PostgreSQL %i killed under load', (version) => {
  it('the scan ends where replay does after each kill, with recycled and missing segments', async () => {
    const server = await TestPostgres.small(version, cleanup, RECYCLE);
    let recycled = 0;
    for (let round = 0; round < (EVERYTHING || recycled === 0 ? 5 : 3); round++) {
      const load = await startLoad(server, 4, undefined, 1 + round * 1_000_000);
      await until(() => load.acknowledged() > 150 + round * 60);
      if (round % 2 === 0) await server.value('checkpoint');
      await until(() => load.acknowledged() > 300 + round * 70);
      await server.kill();
      await load.ended;
      const from = redo(server);
      const expected = await replayed(server);
      const found = await scan(server, from, MB);
      expect(formatLsn(found.end)).toBe(formatLsn(expected));
      expect(found.laterSegment).toBeNull();
      // A scan finds the same end from any position: inside records, and at all boundaries.
      const span = found.end - from;
      for (const step of [1n, 3n, 7n, 20n, 60n, 99n]) {
        const at = from + (span * step) / 100n;
        const results = await Promise.all(
          [at, at - (at % BigInt(WAL_PAGE)), segmentStart(at, MB)].map((lsn) =>
            scan(server, lsn < from ? from : lsn, MB),
          ),
        );
        expect(results.map((result) => formatLsn(result.end))).toEqual(
          Array(3).fill(formatLsn(expected)),
        );
      }
      expect((await scan(server, found.last, MB)).last).toBe(found.last);
      expect((await scan(server, found.end, MB)).end).toBe(found.end);
      const after = (await walNames(server.walDir))
        .map((name) => parseSegmentName(name, MB))
        .filter((id) => id !== null && id.start > found.end);
      if (after.length > 0) recycled += 1;
      await server.start();
    }
    expect(recycled).toBeGreaterThan(0);
  });

  it('the scan ends where replay does after a segment switch, and around an aborted record', async () => {
    const server = await TestPostgres.small(version, cleanup, {
      wal_buffers: '64kB',
      wal_init_zero: 'off',
      wal_recycle: 'off',
      wal_keep_size: '1GB',
      max_wal_size: '1GB',
      checkpoint_timeout: '1h',
    });
    const from = redo(server);
    await server.value('create table load (number bigint, note text)');
    await server.value('select pg_switch_wal()');
    await server.kill();
    const atSwitch = await scan(server, from, MB);
    expect(formatLsn(atSwitch.end)).toBe(formatLsn(await replayed(server)));
    expect(atSwitch.end % BigInt(MB)).toBe(0n);
    // A scan that starts in the unused rest of the switched segment finds the same end.
    expect((await scan(server, atSwitch.end - 9000n, MB)).end).toBe(atSwitch.end);
    expect((await scan(server, atSwitch.end, MB)).end).toBe(atSwitch.end);

    // Repeat until a kill interrupts a record, and recovery writes XLOG_OVERWRITE_CONTRECORD.
    const segments = (): number => readdirSync(server.walDir).length;
    for (
      let round = 0;
      round < (EVERYTHING ? 3 : 2) || (overwrittenPages(server) === 0 && round < 10);
      round++
    ) {
      await server.start();
      const load = await startLoad(server, 1, [huge], 1 + round * 1_000_000);
      await until(() => load.acknowledged() > 0);
      const before = segments();
      await until(() => segments() > before + 5 + round);
      await server.kill();
      await load.ended;
      const found = await scan(server, from, MB);
      expect(formatLsn(found.end)).toBe(formatLsn(await replayed(server)));
    }
    expect(overwrittenPages(server)).toBeGreaterThan(0);
  });

  it('follows a promotion from the old timeline into the new one', async () => {
    const server = await TestPostgres.small(version, cleanup, { wal_keep_size: '1GB' });
    const from = redo(server);
    const load = await startLoad(server, 2);
    await until(() => load.acknowledged() > 50);
    await server.kill();
    await load.ended;
    const old = await scan(server, from, MB);
    const next = await server.copyAsStandby();
    cleanup.push(() => next.destroy());
    await next.value('select pg_promote()');
    const second = await startLoad(next, 2, undefined, 1_000_000);
    await until(() => second.acknowledged() > 50);
    await next.kill();
    await second.ended;
    const expected = formatLsn(await replayed(next));
    for (const start of [from, old.last, old.end, old.end + 3000n]) {
      const found = await scan(next, start, MB, 2);
      expect([formatLsn(found.end), found.timeline, found.laterSegment]).toEqual([
        expected,
        2,
        null,
      ]);
    }
    expect((await scan(server, from, MB)).end).toBe(old.end);
  });
});

describe.skipIf(VERSIONS[15] === undefined)(
  'compared with pg_waldump (needs PostgreSQL 15)',
  () => {
    it('finds the same records from any starting record', async () => {
      const server = await TestPostgres.create(15, {
        settings: { wal_keep_size: '1GB', max_wal_size: '1GB' },
      });
      cleanup.push(() => server.destroy());
      const from = redo(server);
      const load = await startLoad(server, 4);
      await until(() => load.acknowledged() > 400);
      await server.kill();
      await load.ended;
      const size = 16 * MB;
      // pg_waldump is expected to exit with an error at the end of the WAL.
      const dump = await command('/bin/sh', [
        '-c',
        `"${join(server.bin, 'pg_waldump')}" -p "${server.walDir}" -s ${formatLsn(segmentStart(from, size) + 40n)} 2>/dev/null || true`,
      ]);
      const records = [...dump.matchAll(/ lsn: ([0-9A-F]+\/[0-9A-F]+), prev /g)].map((match) =>
        parseLsn(match[1]!),
      );
      const whole = await scan(server, from, size);
      expect(records).toContain(whole.start);
      expect(records.length).toBeGreaterThan(1000);
      expect(whole.last).toBe(records.at(-1));
      for (
        let index = 1;
        index < records.length;
        index += Math.ceil(records.length / (EVERYTHING ? 150 : 20))
      ) {
        const at = records[index]!;
        const inside = await scan(server, at + 4n, size);
        const boundary = await scan(server, at, size);
        expect([boundary.end, boundary.last, inside.end]).toEqual([
          whole.end,
          whole.last,
          whole.end,
        ]);
        // Each scan has counted all records after its start.
        expect(boundary.records).toBe(records.length - records.indexOf(boundary.start));
      }
    });
  },
);
