/**
 * A member of a quorum group gets an earlier copy of its files, as when a virtual machine is
 * restored from a snapshot.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { memberDir } from '../src/system/home.ts';
import { identify, isAlive, withDescendants } from '../src/system/proc.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { processesOf, signal } from './support/host.ts';
import { quorumManifest } from './support/manifest.ts';
import { longTest, onVersion } from './support/versions.ts';

const SOON = { timeout: 90_000 };

describe.each(onVersion(18))('a disk that goes back in time, PostgreSQL %i', (version) => {
  let cluster: TestCluster;

  beforeAll(async () => {
    cluster = await TestCluster.open();
    await cluster.up(
      quorumManifest({
        cluster: 'reverted',
        version,
        firstPort: cluster.firstPort,
        settings: { shared_buffers: '32MB' },
      }),
    );
  });
  afterAll(() => cluster?.destroy());

  const hostOf = (member: string): string => member.replace('n', 'h');
  const filesOf = (member: string): string =>
    memberDir(cluster.home, cluster.name, hostOf(member), 'main', member);

  /**
   * Copies the member's files, while its server is suspended if it runs.
   * @returns a function that puts the copy in their place
   */
  function snapshot(member: string, pid: number | null): () => void {
    const copy = join(cluster.folder, 'snapshot');
    const family = pid === null ? [] : withDescendants([pid]);
    signal(family, 'SIGSTOP');
    try {
      execFileSync('cp', ['-a', filesOf(member), copy]);
    } finally {
      signal(family, 'SIGCONT');
    }
    return () => {
      rmSync(filesOf(member), { recursive: true });
      renameSync(copy, filesOf(member));
    };
  }

  async function powerOff(...hosts: string[]): Promise<void> {
    const pids = (await Promise.all(hosts.map((host) => processesOf(cluster, host)))).flat();
    const ids = pids.flatMap((pid) => identify(pid) ?? []);
    signal(pids, 'SIGSTOP');
    signal(pids, 'SIGKILL');
    await expect.poll(() => ids.some((id) => isAlive(id)), SOON).toBe(false);
  }

  const fill = (table: string): Promise<unknown> =>
    askMember(cluster, `insert into ${table} select generate_series(1, 100)`);

  async function expectRows(table: string, rows: number): Promise<void> {
    await cluster.waitHealthy({ members: 3 });
    for (const name of ['n1', 'n2'])
      await expect
        .poll(() => askMember(cluster, `select count(*) from ${table}`, name).catch(String), SOON)
        .toBe(String(rows));
  }

  const told = async (kind: string): Promise<(string | null | undefined)[]> =>
    (await cluster.events()).filter((event) => event.kind === kind).map(({ member }) => member);

  test('loses no commit when all machines start again after a power failure', async () => {
    await askMember(cluster, 'create table orders (id int)');
    const putBack = snapshot('n1', (await cluster.primary()).pid);
    await fill('orders');
    await powerOff('h1', 'h2', 'h3');
    putBack();
    await cluster.must('up');
    await expectRows('orders', 100);
    expect((await cluster.group()).primary).toBe('n2');
    expect(await told('primary-behind')).toEqual(['n1']);
  });

  test('loses no commit between `down` and `up`, which otherwise change nothing', async () => {
    await askMember(
      cluster,
      'create table notes (id int); create unlogged table cache as select 1',
    );
    const { name, timeline } = await cluster.primary();
    await cluster.must('down');
    const putBack = snapshot(name, null);
    await cluster.must('up');
    expect(await cluster.primary()).toMatchObject({ name, timeline });
    expect(await askMember(cluster, 'select count(*) from cache')).toBe('1');
    await fill('notes');
    await cluster.must('down');
    putBack();
    await cluster.must('up');
    await expectRows('notes', 100);
  });

  longTest(
    'and an absent voter lose commits: its return reports this, and its WAL is kept',
    async () => {
      await cluster.waitHealthy({ members: 3 });
      await askMember(cluster, 'create table lost (id int)');
      const { name, pid } = await cluster.primary();
      await powerOff(hostOf(name === 'n1' ? 'n2' : 'n1'));
      const putBack = snapshot(name, pid);
      await fill('lost');
      await powerOff(hostOf(name), 'h3');
      putBack();
      for (const host of ['h1', 'h2'])
        cluster.start(['agent', '--cluster', cluster.name, '--host', host], { timeoutMs: 600_000 });
      await expect
        .poll(() => askMember(cluster, 'select count(*) from lost').catch(String), SOON)
        .toBe('0');
      await cluster.must('agent', '--background');
      await expect
        .poll(() => cluster.member('n3'), SOON)
        .toMatchObject({ state: 'streaming', problems: [{ code: 'wal-lost', level: 'warning' }] });
      expect(await cluster.group()).toMatchObject({ state: 'degraded' });
      expect(await told('wal-lost')).toEqual(['n3']);
      const kept = join(filesOf('n3'), 'storage.aside-kept-1');
      expect(existsSync(join(kept, 'data', 'wal'))).toBe(true);
      rmSync(kept, { recursive: true });
      await expectRows('lost', 0);
    },
  );
});
