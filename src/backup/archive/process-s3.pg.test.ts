/** Tests the archiver process with a repository in S3. The access keys are in its environment. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { TestPostgres, suiteVersions } from '../../wal/testing/postgres.ts';
import { openRepository, SystemFolder } from '../repository.ts';
import { archivedBy, archiverOf, startedIn } from '../testing/archiver.ts';
import { TestS3 } from '../testing/s3-server.ts';
import { checkSegment } from '../verify.ts';
import { sleep } from '../../system/lifecycle.ts';
import { parseLsn, parseSegmentName, segmentName } from '../../system/lsn.ts';
import { logFile, readStatus } from './files.ts';
import { readPending } from './pending.ts';
import { adoptArchiver } from './process.ts';
import { cleanUpIn } from '../../system/testing/fixtures.ts';
import type { ArchiverFile } from '../../contract/backups.ts';

const MB = 1 << 20;

describe.each(suiteVersions(18))('an archiver of PostgreSQL %i to S3', (version) => {
  const cleanup = cleanUpIn(afterAll);
  let server: TestPostgres;
  let s3: TestS3;
  let config: ArchiverFile;
  let running: string;

  beforeAll(async () => {
    s3 = await TestS3.start(cleanup);
    server = await TestPostgres.small(version, cleanup);
    const { bucket, prefix } = s3.settings();
    config = { ...(await archiverOf(server, `s3://${bucket}/${prefix}`)), overtakes: true };
  });

  async function started(): Promise<string> {
    const { endpoint, region, accessKeyId, secretAccessKey } = s3.settings();
    return startedIn(config, cleanup, {
      AWS_ENDPOINT_URL: endpoint,
      AWS_REGION: region,
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
    });
  }

  it('archives complete and partial segments, and exits when a newer archiver starts', async () => {
    const first = await started();
    await archivedBy(first, server);
    await server.writeWal(3.5);
    await archivedBy(first, server);
    const old = adoptArchiver(first)!;
    config = { ...config, epoch: 2, make: false };
    const second = (running = await started());
    await old.exited;
    expect(readFileSync(logFile(first), 'utf8')).toContain('archiver 2 of the group is running');
    await archivedBy(second, server);
    await server.writeWal(3.5);
    await archivedBy(second, server);
    const [system] = await SystemFolder.all(await openRepository(s3.store()));
    const names = await system!.archived();
    const whole = names.filter((name) => name.length === 24);
    expect(whole.length).toBeGreaterThan(5);
    expect(names.at(-1)).toMatch(/\.partial$/);
    expect(whole.map((name) => Number.parseInt(name.slice(16), 16))).toEqual(
      whole.map((_, i) => Number.parseInt(whole[0]!.slice(16), 16) + i),
    );
    for (const name of whole) {
      expect(await checkSegment(system!, name)).toBe(null);
      expect(
        (await system!.store.get(system!.key('wal', name)))!.equals(
          readFileSync(join(server.walDir, name)),
        ),
      ).toBe(true);
    }
  });

  it('is killed while later segments have overtaken one, and its successor fills the hole', async () => {
    const [system] = await SystemFolder.all(await openRepository(s3.store()));
    const { segment } = await archivedBy(running, server);
    const after = (count: number): string =>
      segmentName(1, parseSegmentName(segment!, MB)!.start + BigInt(count * MB), MB);
    const isStored = (name: string): boolean =>
      s3.keys().some((key) => key.endsWith(`wal/${name}`));
    s3.fault = ({ method, key }) =>
      method === 'PUT' && key.endsWith(`wal/${after(2)}`) ? { kind: 'silence' } : null;
    await server.writeWal(6.5);
    while (!isStored(after(3)) || !isStored(after(4))) await sleep(20);
    const killed = adoptArchiver(running)!;
    process.kill(killed.id.pid, 'SIGKILL');
    await killed.exited;
    expect((await readStatus(running))!.segment! <= after(2)).toBe(true);
    const kept = 'select pg_walfile_name(restart_lsn) from pg_replication_slots';
    expect((await server.value(kept)) <= after(2)).toBe(true);
    expect(await system!.archived()).not.toContain(after(3));

    // A successor does not claim to archive before the store has taken a part of the backlog.
    config = { ...config, epoch: 3 };
    running = await started();
    const connected = await archivedBy(running, server, ({ lsn }) => lsn !== null);
    expect(connected.state).not.toBe('streaming');
    const stuck = adoptArchiver(running)!;
    process.kill(stuck.id.pid, 'SIGKILL');
    await stuck.exited;

    s3.fault = () => null;
    config = { ...config, epoch: 4 };
    running = await started();
    expect(await archivedBy(running, server)).toMatchObject({ error: null, gap: null });
    for (const count of [1, 2, 3, 4, 5])
      expect(await checkSegment(system!, after(count))).toBe(null);
    expect(await readPending(system!.store, system!.name)).toEqual([]);
  });

  it('reports nothing of a new timeline while a segment of the old one is on its way', async () => {
    const [system] = await SystemFolder.all(await openRepository(s3.store()));
    const { segment } = await archivedBy(running, server);
    const held = segmentName(1, parseSegmentName(segment!, MB)!.start + BigInt(2 * MB), MB);
    const kill = async (): Promise<void> => {
      const killed = adoptArchiver(running)!;
      process.kill(killed.id.pid, 'SIGKILL');
      await killed.exited;
    };
    await kill();
    await server.writeWal(5.5);
    await server.stop();
    writeFileSync(join(server.data, 'standby.signal'), '');
    await server.start();
    await server.value('select pg_promote()');
    s3.fault = ({ method, key }) =>
      method === 'PUT' && key.endsWith(`wal/${held}`) ? { kind: 'silence' } : null;
    config = { ...config, epoch: 5 };
    running = await started();
    // The WAL sender has sent all of the old timeline, and waits for the next command.
    while (!s3.keys().some((key) => key.endsWith(`pending/${held}`))) await sleep(20);
    await server.until(`select count(*) from pg_replication_slots where active`, '0');
    await sleep(5 * config.flushMs);
    const kept = await server.value('select restart_lsn from pg_replication_slots');
    expect(parseLsn(kept)).toBeLessThanOrEqual(parseSegmentName(held, MB)!.start);

    await kill();
    s3.fault = () => null;
    config = { ...config, epoch: 6 };
    running = await started();
    expect(await archivedBy(running, server)).toMatchObject({ timeline: 2, gap: null });
    expect(await checkSegment(system!, held)).toBe(null);
  });

  it.each([
    [403, 'QuotaExceeded', 'volume-full'],
    [507, 'XMinioStorageFull', 'volume-full'],
    [403, 'AccessDenied', 'permission'],
    [404, 'NoSuchBucket', 'no-such-backup'],
    [405, 'MethodNotAllowed', 'operation-failed'],
  ])(
    'reports a store that answers %i %s until it has stored WAL again',
    async (status, code, told) => {
      await archivedBy(running, server);
      s3.fault = ({ method }) => (method === 'PUT' ? { kind: 'status', status, code } : null);
      await server.writeWal(0.5);
      const failing = { state: 'waiting', error: { code: told } };
      expect(await archivedBy(running, server, ({ error }) => error !== null)).toMatchObject(
        failing,
      );
      // The archiver connects again meanwhile.
      for (let i = 0; i < 15; i++) {
        await sleep(100);
        expect(await readStatus(running)).toMatchObject(failing);
      }
      s3.fault = () => null;
      expect(await archivedBy(running, server)).toMatchObject({ error: null, gap: null });
    },
  );
});
