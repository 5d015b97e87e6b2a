import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { startLoad } from '../../wal/testing/load.ts';
import { command, suiteVersions } from '../../wal/testing/postgres.ts';
import {
  caughtUp,
  conninfo,
  follow,
  makePair,
  promote,
  rewindTo,
  expectSame,
} from './testing/pair.ts';
import { work } from './testing/workload.ts';
import { sleep } from '../../system/lifecycle.ts';
import { differingFiles } from '../testing/data-files.ts';
import { fullBuild, needingBuilds } from '../testing/full-builds.ts';

describe.each(suiteVersions(15))('a rewound PostgreSQL %i', (version) => {
  it.each([
    { seed: 1, end: 'killed', checkpoints: true },
    { seed: 2, end: 'killed', checkpoints: false },
    { seed: 4, end: 'stopped', checkpoints: true },
  ])(
    'has the same contents as its new primary (seed $seed, $end, checkpoints after the fork: $checkpoints)',
    async ({ seed, end, checkpoints }) => {
      const { old, next } = await makePair(version);
      // The last part of the common history comes after the standby's last restartpoint.
      await work(old, seed, 25, { checkpoints: true });
      const load = await startLoad(old, 3);
      while (load.acknowledged() < 100) await sleep(10);
      await promote(next);
      await work(old, seed + 100, 25, { checkpoints });
      await work(next, seed + 200, 25, { checkpoints: seed % 2 === 0 });
      if (end === 'killed') await old.kill();
      else await old.stop();
      await load.ended;
      const again = await startLoad(next, 2, undefined, 10_000_000);
      const result = await rewindTo(old, next);
      again.stop();
      await again.ended;
      expect(result).toMatchObject({ how: 'rewound', from: 1, to: 2 });
      await follow(old, next);
      await expectSame(old, next);
      if (version < 18) {
        await old.stop();
        await command(join(old.bin, 'pg_checksums'), ['--check', '-D', old.data]);
        await old.start();
      }
      // The rewound server must also follow later changes, and it must be possible to promote it.
      await work(next, seed + 300, 10, { checkpoints: true });
      await caughtUp(next, old);
      await expectSame(old, next);
      await next.stop();
      await promote(old);
      await work(old, seed + 400, 5, { checkpoints: true });
    },
  );

  it('counts a commit whose rows precede the checkpoint and its ANALYZE, but no mere ANALYZE', async () => {
    const { old, next } = await makePair(version, { autovacuum: 'off' });
    await old.value('create table loaded as select 1 i');
    await old.value('create table other as select 1 i');
    const client = await old.connect();
    await client.query('begin; insert into loaded values (2)');
    await old.value('checkpoint');
    await caughtUp(old, next);
    await promote(next);
    await old.value('analyze other');
    await client.query('analyze loaded; commit');
    await client.end();
    await old.stop();
    expect((await rewindTo(old, next)).discarded).toMatchObject({ commits: 1 });
  });
});

for (const version of [15, 18]) {
  const { name, skip } = needingBuilds(`gives the files of pg_rewind ${version}`, version);
  it.skipIf(skip)(`${name}`, async () => {
    const { old, next } = await makePair(version);
    await work(old, 7, 25, { checkpoints: true });
    await caughtUp(old, next);
    await promote(next);
    await work(old, 107, 25, { checkpoints: true });
    await work(next, 207, 25, { checkpoints: true });
    await old.stop();
    const theirs = join(old.dir, 'theirs');
    await command('cp', ['-a', old.data, theirs]);
    // The source must write no page between the two rewinds.
    next.configure({ bgwriter_lru_maxpages: 0 });
    await next.stop();
    await next.start();
    await rewindTo(old, next);
    const beside = /^(pg_wal\/.+|backup_label|global\/pg_control)$/;
    expect(differingFiles(old.data, theirs, beside).length).toBeGreaterThan(20);
    const options = ['-D', theirs, '--source-server', conninfo(next), '--no-sync'];
    await command(join(fullBuild(version)!, 'pg_rewind'), options);
    expect(differingFiles(old.data, theirs, beside)).toEqual([]);
    // The source may have written a WAL record between the rewinds.
    const controlOf = async (dir: string) =>
      (await command(join(fullBuild(version)!, 'pg_controldata'), [dir])).replaceAll(
        /(last modified|recovery ending location):.*/g,
        '',
      );
    expect(await controlOf(old.data)).toBe(await controlOf(theirs));
    const labelOf = (dir: string) =>
      readFileSync(join(dir, 'backup_label'), 'utf8').replace(/START TIME.*/, '');
    expect(labelOf(old.data)).toBe(labelOf(theirs));
  });
}
