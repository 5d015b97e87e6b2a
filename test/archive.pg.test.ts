/**
 * A quorum group that archives its WAL continuously. Whatever fails, one archiver continues, and
 * the archive contains every acknowledged commit.
 */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ArchiveStatus, StatusDocument } from '../src/model/api.ts';
import { archivesDir } from '../src/members/archiver/runner.ts';
import { allPids, isAlive, identify, sendSignal } from '../src/system/proc.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { parseLsn } from '../src/system/lsn.ts';
import { askMember, targetsIn } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import type { Target } from './support/connect.ts';
import { quorumManifest } from './support/manifest.ts';
import { Writer } from './support/writer.ts';
import { onVersion } from './support/versions.ts';

const WRITABLE_MS = 60_000;

const manifest = (version: number, firstPort: number, archive?: string): string =>
  quorumManifest({
    cluster: 'quorum',
    version,
    firstPort,
    ...(archive === undefined ? {} : { archive }),
    settings: { shared_buffers: '32MB', wal_keep_size: 0 },
  });

describe.each(onVersion(18))('the continuous archive of a PostgreSQL %i group', (version) => {
  let cluster: TestCluster;
  let repository: string;
  let targets: Target[];
  let writer: Writer;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    repository = join(cluster.folder, 'backups');
    await cluster.up(manifest(version, cluster.firstPort, `{ to: ${repository} }`));
    targets = await targetsIn(cluster);
    writer = await Writer.start({ targets: () => targets, pauseMs: 20, sessions: 1 });
  });
  afterAll(async () => {
    await writer?.stop();
    await cluster?.destroy();
  });

  const archive = async (): Promise<ArchiveStatus> => (await cluster.group()).archive!;

  /**
   * Waits until the archive has all WAL that the primary has flushed so far, and its status
   * satisfies `check`. Returns that status.
   */
  async function current(
    check: (status: ArchiveStatus) => boolean = () => true,
  ): Promise<ArchiveStatus> {
    const end = parseLsn((await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!);
    let found: ArchiveStatus | null = null;
    await expect
      .poll(
        async () => {
          found = await archive().catch(() => null);
          return (
            found !== null &&
            found.state === 'streaming' &&
            found.lsn !== null &&
            parseLsn(found.lsn) >= end &&
            check(found)
          );
        },
        { timeout: 60_000, interval: 100 },
      )
      .toBe(true);
    return found!;
  }

  /** The running archivers of this cluster. */
  function archivers(): number[] {
    const of = `${join(cluster.home, cluster.name)}/`;
    return allPids().filter((pid) => {
      try {
        const words = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
        return (
          words.some((word) => word.endsWith('/archiver/main.js')) &&
          words.some((word) => word.startsWith(of))
        );
      } catch {
        return false;
      }
    });
  }

  const systemDir = (): string =>
    join(
      repository,
      readdirSync(repository).find((name) => name.startsWith('quorum-main-'))!,
    );

  test('starts automatically, receives WAL from the logger, and is the default repository for backups', async () => {
    const status = await current(({ source }) => source === 'n3');
    expect(status).toMatchObject({ to: repository, error: null, gap: null });
    expect(['h2', 'h3']).toContain(status.host);
    expect(archivers()).toEqual([status.pid]);
    expect(await cluster.must('backup')).toMatchObject({ repository });
    expect(await cluster.must('backup', 'ls')).toMatchObject({
      repository,
      backups: [{ cluster: 'quorum' }],
    });
    expect(await cluster.cli('backup', 'rm', '--keep', '1')).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/nothing to remove|Removed no backup/),
      stderr: expect.stringContaining(`${repository}, where cluster quorum archives main`),
    });
    expect(
      await askMember(
        cluster,
        "select string_agg(slot_name, ' ') from pg_replication_slots where slot_name = 'pgorbit__archive'",
        'n2',
      ),
    ).toBe('pgorbit__archive');
    const refused = await cluster.cli('backup', 'archive', '--to', repository);
    expect(refused).toMatchObject({ code: 3, stderr: expect.stringContaining('by itself') });
  });

  test('continues after the archiver or its agent was killed', async () => {
    const { pid, host } = await archive();
    sendSignal(pid!, 'SIGKILL');
    const again = await current((status) => status.pid !== null && status.pid !== pid);
    expect(archivers()).toEqual([again.pid]);
    await cluster.killAgentAndWatchdogs(host!);
    await cluster.must('up');
    expect(await current((status) => status.pid !== null)).toMatchObject({
      host,
      pid: again.pid,
    });
    expect(archivers()).toEqual([again.pid]);
  });

  test('continues after a failover', async () => {
    const before = performance.now();
    await cluster.kill('n1');
    await writer.acknowledgedAfter(before, WRITABLE_MS);
    await current(({ timeline }) => timeline === 2);
    expect(readdirSync(join(systemDir(), 'wal'))).toContain('00000002.history');
    await cluster.waitHealthy({ members: 3 });
    // The archive's slot must advance on every member that can become the primary.
    const end = (await askMember(cluster, 'select pg_current_wal_flush_lsn()'))!;
    for (const name of ['n1', 'n2']) {
      await expect
        .poll(() =>
          askMember(
            cluster,
            `select restart_lsn >= '${end}' from pg_replication_slots where slot_name = 'pgorbit__archive'`,
            name,
          ).catch(String),
        )
        .toBe('true');
    }
  });

  test('moves to another host when its host is lost, and the old archiver exits', async () => {
    const { host, pid } = await archive();
    const old = identify(pid!)!;
    await cluster.killAgentAndWatchdogs(host!);
    const after = await current((status) => status.host !== host && status.pid !== null);
    while (isAlive(old)) await sleep(20);
    expect(archivers()).toEqual([after.pid]);
    expect(JSON.parse(readFileSync(join(systemDir(), 'archive.lock'), 'utf8'))).toMatchObject({
      pid: after.pid,
      grant: { epoch: 2 },
    });
  });

  test('contains every acknowledged row without gaps', async () => {
    await expect.poll(() => writer.acknowledgements.count).toBeGreaterThan(1000);
    await writer.stop();
    await current();
    const names = readdirSync(join(systemDir(), 'wal'));
    const numbers = [
      ...new Set(
        names
          .map((name) => /^[0-9A-F]{8}([0-9A-F]{16})/.exec(name)?.[1])
          .filter((name) => name !== undefined),
      ),
    ]
      .sort()
      .map((name) => Number.parseInt(name.slice(8), 16));
    expect(numbers).toEqual(numbers.map((_, i) => numbers[0]! + i));
    expect(await cluster.must('backup', 'verify')).toMatchObject({
      repository,
      sound: true,
      problems: [],
    });
    expect(
      await cluster.must<{ status: StatusDocument }>(
        'restore',
        '--as',
        'past',
        '--port',
        String(cluster.firstPort + 30),
      ),
    ).toMatchObject({ repository });
    const { results } = await cluster.must<{ results: { rows: [string][] }[] }>(
      'sql',
      '--cluster',
      'past',
      '-c',
      'select id from writer_log',
    );
    const present = new Set(results[0]!.rows.map(([id]) => Number(id)));
    expect(writer.acknowledgements.missing(present, writer.acknowledgements.count)).toEqual([]);
    await cluster.must('destroy', '--cluster', 'past', '--yes');
  });

  test('reports its changes as events, and leaves no archiver or slot when it is turned off', async () => {
    await cluster.must('down');
    // No agent is running, but the last applied manifest contains the repository.
    for (const args of [[], ['--from', repository]])
      expect(await cluster.must('backup', 'ls', ...args)).toMatchObject({
        repository,
        backups: [{ cluster: 'quorum' }],
      });
    await cluster.up(manifest(version, cluster.firstPort));
    // The agent that an earlier test killed runs again, so its events are available too.
    const kinds = (await cluster.events()).map(({ kind }) => kind);
    expect(kinds.filter((kind) => kind === 'archive-assigned')).toHaveLength(2);
    expect(kinds).toContain('archive-streaming');
    expect(kinds).not.toContain('archive-gap');
    for (const args of [['backup'], ['backup', 'verify'], ['restore', '--as', 'past']]) {
      expect(await cluster.cli(...args)).toMatchObject({
        code: 2,
        stderr: expect.stringContaining(
          'no repository was named, and the manifest of cluster quorum names none for main',
        ),
      });
    }
    await expect.poll(archivers).toEqual([]);
    for (const name of ['n1', 'n2'])
      await expect
        .poll(() =>
          askMember(
            cluster,
            "select count(*) from pg_replication_slots where slot_name = 'pgorbit__archive'",
            name,
          ),
        )
        .toBe('0');
    expect((await cluster.group()).archive).toBe(null);
    for (const host of ['h1', 'h2', 'h3'])
      await expect
        .poll(() => existsSync(join(archivesDir(cluster.home, cluster.name, host), 'main')))
        .toBe(false);
  });
});
