import { createHash } from 'node:crypto';
import {
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { crc32c } from '../../wal/crc32c.ts';
import { parseLsn, segmentName, segmentOffset } from '../../system/lsn.ts';
import { WAL_PAGE } from '../../wal/page.ts';
import { TestPostgres, VERSIONS } from '../../wal/testing/postgres.ts';
import { readControlFile } from '../control.ts';
import { RewindSource, watchSource } from './source.ts';
import { caughtUp, contents, follow, makePair, promote, rewindTo } from './testing/pair.ts';
import { work } from './testing/workload.ts';
import { errorOf, temporaryFolder } from '../../system/testing/fixtures.ts';

/** A hash of all file names and contents. */
function digest(folder: string): string {
  const hash = createHash('sha256');
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true })
    .map((one) => join(one.parentPath, one.name))
    .sort()) {
    hash.update(entry);
    if (statSync(entry).isFile()) hash.update(readFileSync(entry));
  }
  return hash.digest('hex');
}

/** Expects that the rewind fails without changing anything, and returns the error message. */
async function refused(target: TestPostgres, source: TestPostgres): Promise<string> {
  const before = digest(target.data);
  let wrote = false;
  const beforeWriting = async (): Promise<void> => void (wrote = true);
  const error = await errorOf(rewindTo(target, source, { beforeWriting }));
  expect([wrote, digest(target.data)]).toEqual([false, before]);
  const { code, message } = error as { code: string; message: string };
  return `${code}: ${message}`;
}

/** Calls refused() with `change` temporarily applied to the target's pg_control and its CRC. */
async function refusedWith(
  target: TestPostgres,
  source: TestPostgres,
  change: (bytes: Buffer) => void,
): Promise<string> {
  const file = join(target.data, 'global/pg_control');
  const before = readFileSync(file);
  const bytes = Buffer.from(before);
  change(bytes);
  const crcAt = bytes.readUInt32LE(8) === 1800 ? 292 : 288;
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, crcAt)), crcAt);
  writeFileSync(file, bytes);
  return refused(target, source).finally(() => writeFileSync(file, before));
}

const SEGMENT = 1 << 24;
/** refusedWith() knows the layout of pg_control only up to PostgreSQL 18. */
const newest = Math.min(18, Math.max(...Object.keys(VERSIONS).map(Number)));

describe.skipIf(!Number.isFinite(newest))('an unsafe rewind (needs PostgreSQL)', () => {
  it('is refused before anything is changed, and succeeds when the problem is solved', async () => {
    const { old, next } = await makePair(newest);
    await work(old, 11, 6, { checkpoints: false });
    await old.value('checkpoint');
    await caughtUp(old, next);
    await old.stop();
    expect(await refused(old, next)).toMatch(/^unsafe: .*is in recovery/);
    await old.start();
    await promote(next);
    await work(old, 12, 6, { checkpoints: false });
    await old.value('select pg_switch_wal()');
    await work(old, 13, 6, { checkpoints: false });
    await work(next, 14, 6, { checkpoints: true });
    await old.kill();
    const control = await readControlFile(old.data);

    const noChecksums = await refusedWith(old, next, (bytes) => bytes.writeUInt32LE(0, 252));
    expect(noChecksums).toMatch(/^unsafe: .*neither data checksums nor wal_log_hints/);
    const otherSystem = await refusedWith(old, next, (bytes) => bytes.writeBigUInt64LE(9n, 0));
    expect(otherSystem).toMatch(/^other-cluster: .*database system 9/);
    const ahead = await refusedWith(old, next, (bytes) => {
      bytes.writeBigUInt64LE(0x7000_0000n, 136);
      bytes.writeUInt32LE(1, 144);
    });
    expect(ahead).toMatch(/^wal-invalid: .*may contain changes up to 0\/70000000/);

    symlinkSync(temporaryFolder(), join(old.data, 'base/16500'));
    expect(await refused(old, next)).toMatch(/^unsafe: .*neither a file nor a folder/);
    rmSync(join(old.data, 'base/16500'));
    writeFileSync(join(old.data, 'backup_label'), '');
    expect(await refused(old, next)).toMatch(/^unsafe: .*backup_label/);
    rmSync(join(old.data, 'backup_label'));

    // Damaged or missing WAL that is followed by more WAL.
    const file = join(old.walDir, segmentName(1, parseLsn(control.checkpoint), SEGMENT));
    const whole = readFileSync(file);
    const bytes = Buffer.from(whole);
    bytes.fill(0x77, segmentOffset(parseLsn(control.checkpoint), SEGMENT) + 2 * WAL_PAGE);
    writeFileSync(file, bytes);
    expect(await refused(old, next)).toMatch(/^wal-invalid: .*damaged in between/);
    writeFileSync(file, whole);
    renameSync(file, join(old.dir, 'aside'));
    expect(await refused(old, next)).toMatch(/^wal-invalid: .*holds no valid WAL record/);
    renameSync(join(old.dir, 'aside'), file);

    const reason = new Error('enough');
    await expect(rewindTo(old, next, { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);

    // A session that ends during the listing says nothing about the data.
    for (const statement of ['list', 'fetch']) {
      const sql = next.session();
      onTestFinished(() => sql.close());
      const watched = watchSource(sql);
      const source = new RewindSource(async (asked, params) => {
        if (asked === statement)
          await sql.query('select pg_terminate_backend(pg_backend_pid())').catch(() => null);
        return watched.ask(asked, params);
      }, 'next');
      expect(watched.explains(reason)).toBe(false);
      await expect(source.list('PG', new AbortController().signal)).rejects.toThrow(
        'could not read',
      );
      expect(watched.explains(reason)).toBe(true);
    }

    expect((await rewindTo(old, next)).how).toBe('rewound');
    await follow(old, next);
    expect(await contents(old)).toEqual(await contents(next));
  });
});
