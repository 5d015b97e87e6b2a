/**
 * A sharded cluster is restored to times at which it had transfers, DDL, failovers and a new datanode.
 * RESTORES=N sets the number of random times.
 */
import { rm, symlink, truncate, writeFile, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, test } from 'vitest';
import { FolderStore } from '../src/backup/folder-store.ts';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { longTest, WITH_LONG } from '../src/system/testing/long-tests.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { TestCluster } from './support/cluster.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { audit, BANK, runAt, Transfers } from './support/transfers.ts';

const RESTORES = Number(process.env['RESTORES'] ?? 1);
const WAIT = { timeout: 180_000, interval: 500 };
const GRACE_MS = 15_000;
const UNTOLD = 'could not be told of the damaged segment';

const manifestOf = (firstPort: number, folder: string, engine: string, version: number) => `
cluster: test
engine: { kind: postgres, version: ${version} }
hosts:
${[1, 2, 3].map((n) => `  h${n}: { address: 127.0.0.1, port: ${firstPort + n} }`).join('\n')}
groups:
  gtm:
    storage: local
    commit: quorum
    settings: { citus.shard_count: 6 }
    backup: [{ to: ${join(folder, 'backups')}, full: daily 02:30 }, { to: ${join(folder, 'far')}, full: daily 03:30 }]
    sharding:
      engine: ${engine}
      datanodes: [dn1, dn2]
      coordinators: { co1: { host: h1, port: ${firstPort + 10} }, co2: { host: h2, port: ${firstPort + 11} } }
    members: { g1: { host: h1, role: primary }, g2: { host: h2 }, g3: { host: h3, role: logger } }
  dn1:
    storage: local
    commit: quorum
    members: { a1: { host: h2, role: primary }, a2: { host: h3 }, a3: { host: h1, role: logger } }
  dn2:
    storage: local
    members: { b1: { host: h3, role: primary }, b2: { host: h1 } }
`;

describeEngines([EMBEDDED_18], (engine, version) => {
  let cluster: TestCluster;
  let load: Transfers | undefined;
  let uri = '';
  let [first, last] = [0, 0];
  /** The times in which a group was down, or a new datanode had no backup yet. */
  const gaps: { from: number; to: number }[] = [];

  const groupOf = async (name: string) =>
    (await cluster.call('GET /v1/status', {})).groups.find((one) => one.name === name)!;
  const marks = async (repository = 0) =>
    (await groupOf('gtm')).repositories?.[repository]?.backups?.marks;
  /** The backups of all groups take minutes on a slow machine, so only their standstill ends the wait. */
  const untilRangeBegins = async (after: number, repository = 0) => {
    const state = async () => {
      const { backups } = (await groupOf('gtm')).repositories?.[repository] ?? {};
      return (
        Date.parse(backups?.marks?.from ?? '') > after || JSON.stringify(backups?.running ?? null)
      );
    };
    for (let seen = await state(); seen !== true; seen = await state())
      await expect.poll(state, WAIT).not.toBe(seen);
  };
  const untilRestorable = async (time = Date.now()) => {
    const until = async (repository: number) => {
      const { from = null, until: end = null } = (await marks(repository)) ?? {};
      return from !== null && end !== null && end > from ? Date.parse(end) : 0;
    };
    for (const one of [0, 1]) await expect.poll(() => until(one), WAIT).toBeGreaterThan(time);
  };
  const markTimes = async () => {
    const near = join(cluster.folder, 'backups');
    const files = (await readdir(near, { recursive: true })).filter((one) =>
      /marks\/\d+\.json$/.test(one),
    );
    const texts = await Promise.all(files.map((file) => readFile(join(near, file), 'utf8')));
    return texts.flatMap((text) => JSON.parse(text).marks.map(({ at }: { at: number }) => at));
  };
  const withGap = async (work: () => Promise<unknown>) => {
    const from = Date.now();
    await work();
    await load!.progress();
    gaps.push({ from, to: Date.now() });
  };

  beforeAll(async () => {
    cluster = await TestCluster.open();
  });
  afterAll(() => cluster?.destroy());

  test('moments are marked, and a new datanode gets a backup', { timeout: 900_000 }, async () => {
    onTestFailed(async () => console.log(await cluster.story()));
    await cluster.up(manifestOf(cluster.firstPort, cluster.folder, engine, version));
    const uris = await Promise.all(['co1', 'co2'].map((one) => cluster.uri('--endpoint', one)));
    uri = uris[0]!;
    const numbered = BANK.map((one) => one.replace('payee int, id int', '$&, n bigserial'));
    await runAt(uri, ...numbered);
    load = new Transfers(uris, 100);
    onTestFinished(() => void load!.stop());
    for (const repository of [0, 1]) await untilRangeBegins(0, repository);
    await untilRestorable();
    first = Date.now();
    // The range begins with a mark, and ends before the first transfer that its last mark lacks.
    const range = (await marks())!;
    const [times, end] = [await markTimes(), Date.parse(range.until!)];
    expect(times).toContain(Date.parse(range.from!));
    const newest = Math.max(...times.filter((time) => time <= end));
    expect([...load.times.values()].filter((one) => one.began > newest && one.ended < end)).toEqual(
      [],
    );
    await runAt(uri, 'create table notes (id int)', 'alter table ledger add note text');
    await runAt(uri, 'insert into notes select generate_series(1, 9)');
    // On a busy machine, a barrier may get no mark, and only warn.
    const marked = 'select true from pgxc_mark where barrier is not null';
    await expect
      .poll(() => runAt(uri, "create barrier 'before the delete'", marked), WAIT)
      .toEqual([[true]]);
    await runAt(uri, 'delete from notes');
    for (const name of ['dn1', 'gtm'])
      await withGap(async () => {
        const { primary, members } = await groupOf(name);
        process.kill(members.find((one) => one.name === primary)!.pid!, 'SIGKILL');
        await expect.poll(async () => (await groupOf(name)).term, WAIT).toBe(2);
      });
    await sleep(GRACE_MS);
    for (const isAgain of WITH_LONG ? [false, true] : [false]) {
      if (isAgain) await cluster.must('remove', 'dn3', '--yes');
      const before = Date.now();
      await withGap(async () => {
        await cluster.must('add', 'datanode', '--name', 'dn3');
        await cluster.must('rebalance');
        const { reasons = [] } = await groupOf('gtm');
        expect(JSON.stringify(reasons)).not.toContain('no backup can be restored');
        // A backup begins by itself. That of a former datanode of the same name does not count.
        for (const one of [0, 1]) await untilRangeBegins(before, one);
      });
    }
    await load.progress();
    await load.stop();
    expect(load.wrong).toEqual([]);
    last = Date.now();
    await untilRestorable();
    expect(await marks()).not.toHaveProperty('lossyFailover');
    // dn2 has no quorum, but nothing is written by now.
    await cluster.must('pause');
    process.kill((await groupOf('dn2')).members[0]!.pid!, 'SIGKILL');
    await expect.poll(async () => (await groupOf('dn2')).state, WAIT).toBe('down');
    await cluster.must('promote', 'b2', '--force');
    await cluster.must('resume');
    await expect.poll(async () => (await marks())?.lossyFailover?.group, WAIT).toBe('dn2');
    await cluster.must('verify', '--accept-loss');
    await runAt(uri, 'insert into notes values (10)');
    await untilRestorable();
  });

  async function restore(...args: string[]) {
    const copy = await TestCluster.open();
    onTestFinished(() => copy.destroy());
    const repository = join(cluster.folder, 'backups');
    const run = await copy.cli('restore', '--repo', repository, '--as', 'test', ...args);
    expect(run.code, run.stderr).toBe(0);
    await copy.must('verify');
    return { said: run.stderr, at: await copy.uri() };
  }

  const random = seeded(SEED);
  const shares = Array.from({ length: RESTORES }, () => random(1_000) / 1_000);
  test.for(shares)('a restore to %f of its life has whole transfers up to then', async (share) => {
    const target = Math.round(first + share * (last - first));
    const { said, at } = await restore('--at', new Date(target).toISOString());
    expect(said).toContain('the last consistent moment is');
    let due = target - GRACE_MS;
    for (const { from, to } of gaps.toReversed())
      if (from < target && to > due) due = Math.min(due, from - GRACE_MS);
    const times = [...load!.times];
    await audit(
      at,
      times.flatMap(([id, { ended }]) => (ended < due ? id : [])),
    );
    const ids = new Set((await runAt(at, 'select id from ledger')).flat());
    expect(times.filter(([id, { began }]) => began > target && ids.has(id))).toEqual([]);
    const [[most] = []] = await runAt(at, 'select max(n) from ledger');
    const [[next] = []] = await runAt(at, "select nextval('ledger_n_seq')");
    expect(Number(next)).toBeGreaterThan(Number(most));
  });

  test('a restore without a target has every transfer, and `status` shows the range', async () => {
    const { said, at } = await restore();
    expect(said).toMatch(/the failover of dn2 .* can hold partial transactions/);
    await audit(at, load!.acknowledged);
    expect(await runAt(at, "select count(*) from pgxc_node where node_type = 'D'")).toEqual([
      ['3'],
    ]);
    expect((await cluster.cli('status')).stdout).toMatch(
      /Restorable: from .* to .*partial transactions/,
    );
  });

  test('a manifest is restored to a barrier, from the repository that has it', async () => {
    const near = join(cluster.folder, 'backups');
    const files = await readdir(near, { recursive: true });
    await rm(
      join(
        near,
        files.find((file) => /marks\/\d+-/.test(file))!,
      ),
    );
    const copy = await TestCluster.open();
    onTestFinished(() => copy.destroy());
    const file = join(copy.folder, 'restored.yaml');
    await writeFile(file, manifestOf(copy.firstPort, cluster.folder, engine, version));
    const unknown = await copy.cli('restore', '--manifest', file, '--at', 'no such thing');
    expect(unknown.stderr).toContain('has no barrier "no such thing"');
    const run = await copy.cli('restore', '--manifest', file, '--at', 'before the delete');
    expect(run.code, run.stderr).toBe(0);
    expect(run.stderr).toContain(`the repository is ${join(cluster.folder, 'far')}`);
    const at = await copy.uri();
    expect(await runAt(at, 'select count(*) from notes')).toEqual([['9']]);
    await audit(at, []);
  });

  longTest(
    '`--at end` gives the moment of the backup, and a time before all marks is refused',
    async () => {
      const refused = await cluster.cli('restore', '--as', 'early', '--at', '1 hour ago');
      expect(refused.stderr).toContain('no consistent moment was marked before');
      const { said, at } = await restore('--at', 'end');
      expect(said).not.toContain('the last consistent moment');
      await audit(at, []);
    },
  );

  /** A dangling link lets the records of damage be listed, but not written, as on a full disk. */
  const truncateUnrecorded = async (segment: string) => {
    const records = join(segment, '../../damaged');
    await rm(records, { recursive: true, force: true });
    await symlink('nowhere/damaged', records);
    await truncate(segment);
  };
  const restoreWarns = async (spare: TestCluster, repository: string) => {
    const args = ['restore', '--repo', repository, '--as', 'test', '--at', 'latest'];
    const stderr = expect.stringContaining('dn1 has a gap');
    expect(await spare.cli(...args)).toMatchObject({ code: 3, stderr });
    expect(await spare.cli(...args, '--accept-loss')).toMatchObject({ code: 0, stderr });
  };
  const verifyWarns = async (spare: TestCluster, repository: string) => {
    const run = await spare.cli('backup', 'verify', '--repo', repository);
    expect(run).toMatchObject({ code: 3, stderr: expect.stringContaining(UNTOLD) });
  };
  const damages = [
    ...(WITH_LONG
      ? ([
          ['missing', rm, restoreWarns],
          ['empty', truncate, verifyWarns],
        ] as const)
      : []),
    ['empty, even if that cannot be recorded', truncateUnrecorded, verifyWarns],
  ] as const;
  test.for(damages)(
    "the range ends once a datanode's segment is found %s",
    async ([, damage, onSpare]) => {
      const near = join(cluster.folder, 'backups');
      const wal = join(
        near,
        (await readdir(near)).find((name) => name.includes('-dn1-'))!,
        'wal',
      );
      const switchWal = async () => {
        const sql =
          "select pg_walfile_name(pg_logical_emit_message(true, 'x', '')), pg_switch_wal()";
        const { results } = await cluster.must<{ results: { rows: string[][] }[] }>(
          'sql',
          '--group',
          'dn1',
          '-c',
          sql,
        );
        const segment = results[0]!.rows[0]![0]!;
        await expect.poll(() => readdir(wal), WAIT).toContain(segment);
        return segment;
      };
      const [, lost] = [await switchWal(), await switchWal(), await switchWal()];
      // A mark follows the segment.
      await runAt(uri, 'insert into notes values (11)');
      await untilRestorable();
      // This keeps the next backup from beginning.
      const gtm = (await readdir(near)).find((name) => name.includes('-gtm-'))!;
      const held = await new FolderStore(near).lock(`${gtm}/schedule.lock`, 'a test');
      const before = Date.now();
      await damage(join(wal, lost));
      const spare = await TestCluster.open();
      onTestFinished(() => spare.destroy());
      await onSpare(spare, near);
      const verified = await cluster.cli('backup', 'verify', '--repo', near);
      expect(verified).toMatchObject({ code: 3, stderr: expect.not.stringContaining(UNTOLD) });
      // The agent's own next reading would come too late for this.
      await expect
        .poll(() => groupOf('gtm'), WAIT)
        .toMatchObject({
          state: 'degraded',
          repositories: [
            { restorable: false, backups: { restorableFrom: null, marks: { from: null } } },
            { restorable: true },
          ],
        });
      await held.release();
      await untilRangeBegins(before);
      const from = async () => Date.parse((await groupOf('gtm')).backups?.restorableFrom ?? '');
      await expect.poll(from).toBeGreaterThan(before);
    },
  );
});
