/**
 * A cluster lives through a seeded history. Then every restore has to give the rows that were
 * acknowledged at its moment; it may refuse only what retention has given up.
 *
 * MINUTES=60 goes on for that long, and RELEASE=COMMIT tries the pgorbit of that commit.
 */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { cleanUpIn, smallDisk } from '../src/system/testing/fixtures.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { askMember } from './support/ask.ts';
import { TestCluster } from './support/cluster.ts';
import { quorumManifest } from './support/manifest.ts';
import { buildRelease, install } from './support/releases.ts';
import { archivedIn, restoredRows } from './support/restored.ts';

const { MINUTES = '0', RELEASE } = process.env;
const IS_ROOT = process.getuid?.() === 0;
const DISK_MB = 256;
const KEEP = 2;

interface Moment {
  time: string;
  rows: string[];
}

class Life {
  readonly story: string[] = [];
  readonly moments: Moment[] = [];
  /** When each backup was reported as done. */
  readonly backups: string[] = [];
  /** Every moment since then has to be restorable. */
  promised = '';
  rows: string[] = [];
  readonly random = seeded(SEED);
  readonly source: TestCluster;
  readonly spare: TestCluster;
  readonly disk: string;
  #written = 0;

  constructor(source: TestCluster, spare: TestCluster, disk: string) {
    [this.source, this.spare, this.disk] = [source, spare, disk];
  }

  get repository(): string {
    return join(this.disk, 'backups');
  }

  pick(moments: Moment[]): Moment {
    return moments[this.random(moments.length)]!;
  }

  async now(): Promise<string> {
    const format = `'YYYY-MM-DD HH24:MI:SS.US"+00"'`;
    return (await askMember(
      this.source,
      `select to_char(clock_timestamp() at time zone 'UTC', ${format})`,
    ))!;
  }

  async commit(): Promise<void> {
    for (let left = 1 + this.random(3); left > 0; left--) {
      const note = `row ${(this.#written += 1)}`;
      await askMember(this.source, `insert into t (note) values ('${note}')`);
      this.rows = [...this.rows, note];
      this.moments.push({ time: await this.now(), rows: this.rows });
    }
  }
}

async function check(life: Life, moment: Moment | null): Promise<void> {
  await archivedIn(life.source);
  const found = await restoredRows(life.source, ...(moment ? ['--to', moment.time] : []));
  const isGivenUp = moment !== null && moment.time < life.promised && !Array.isArray(found);
  life.story.push(`restore to ${moment?.time ?? 'latest'}${isGivenUp ? ', refused' : ''}`);
  const refusal = { code: 'target-unreachable' };
  expect(isGivenUp ? { code: found.code } : found, life.story.join('\n')).toEqual(
    isGivenUp ? refusal : (moment?.rows ?? life.rows),
  );
}

/** Commits while the store takes nothing, which the status has to show. */
async function whileBroken(
  life: Life,
  breaks: () => Promise<unknown>,
  mends: () => Promise<unknown>,
): Promise<void> {
  await breaks();
  await life.commit();
  await askMember(
    life.source,
    'select pg_logical_emit_message(true, $$$$, string_agg(md5(i::text), $$$$)), pg_switch_wal() from generate_series(1, 5000) i',
  );
  await expect.poll(async () => (await life.source.group()).state).toBe('degraded');
  await mends();
  await life.source.waitHealthy();
}

async function fill(file: string): Promise<void> {
  await expect(writeFile(file, Buffer.alloc(DISK_MB << 20))).rejects.toThrow('ENOSPC');
}

const STEPS: Record<string, (life: Life) => Promise<unknown>> = {
  async backup(life) {
    await life.source.must('backup');
    life.backups.push(await life.now());
  },
  async failover({ source }) {
    const { name, timeline } = await source.primary();
    await source.killWithAgent(name);
    await expect
      .poll(async () => (await source.primary().catch(() => null))?.timeline)
      .toBeGreaterThan(timeline!);
    await source.must('up', '--cluster', 'test');
  },
  async 'restore in place'(life) {
    const moment = life.pick(life.moments.filter(({ time }) => time >= life.promised));
    life.story.push(`to ${moment.time}`);
    await life.source.must('restore', '--in-place', '--yes', '--to', moment.time);
    await life.source.must('restore', '--discard', '--yes');
    await life.source.waitHealthy();
    life.rows = moment.rows;
  },
  async 'backup of a copy'(life) {
    const { spare, repository } = life;
    const port = String(spare.firstPort + 20);
    await spare.must('restore', '--from', repository, '--as', 'test', '--port', port);
    await askMember(spare, "insert into t (note) values ('of the copy')");
    // Whether this is refused is not the question.
    await spare.cli('backup', '--compress', 'zstd', '--to', repository);
    await spare.must('destroy', '--yes');
    await life.commit();
    await check(life, null);
  },
  'store is away': (life) =>
    whileBroken(
      life,
      () => rename(life.repository, `${life.repository}.away`),
      () => rename(`${life.repository}.away`, life.repository),
    ),
  async retention(life) {
    await life.source.must('backup', 'rm', '--keep', String(KEEP));
    life.promised = life.backups.slice(-KEEP)[0]!;
  },
  ...(IS_ROOT && {
    'store is full': (life) =>
      whileBroken(
        life,
        () => fill(join(life.disk, 'other')),
        () => rm(join(life.disk, 'other')),
      ),
  }),
};

test(
  `restores give the rows of their moment${IS_ROOT ? '' : ' (without a full store, which needs root)'}`,
  async () => {
    const [source, spare] = [await TestCluster.open(), await TestCluster.open()];
    const life = new Life(source, spare, IS_ROOT ? smallDisk(DISK_MB) : source.folder);
    cleanUpIn(onTestFinished).push(
      () => source.destroy(),
      () => spare.destroy(),
    );
    if (RELEASE !== undefined)
      for (const one of [source, spare]) await install(one, await buildRelease(RELEASE));
    // Earlier releases take no backups without `full`.
    const byHand = RELEASE === undefined ? ', full: never' : '';
    const backup = `{ to: ${life.repository}, compression: zstd${byHand} }`;
    await source.up(quorumManifest({ firstPort: source.firstPort, backup }));
    await askMember(source, 'create table t (n serial, note text)');
    await life.commit();
    await STEPS['backup']!(life);
    life.promised = life.backups[0]!;
    const end = performance.now() + Number(MINUTES) * 60_000;
    do {
      for (const steps = ['backup', ...Object.keys(STEPS)]; steps.length > 0;) {
        const step = steps.splice(life.random(steps.length), 1)[0]!;
        await life.commit();
        life.story.push(step);
        await STEPS[step]!(life);
      }
      await life.commit();
      for (let i = 0; i < 4; i++) await check(life, life.pick(life.moments.slice(-40)));
      await check(life, null);
    } while (performance.now() < end);
    console.log(
      `SEED=${SEED}: ${life.story.filter((line) => line.startsWith('restore to')).length} restores of ${life.moments.length} moments were right`,
    );
  },
  (Number(MINUTES) + 20) * 60_000,
);
