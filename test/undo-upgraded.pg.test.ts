/** Merges the private tables that release 0.4.0 has made. */
import { expect, onTestFinished, test } from 'vitest';
import type { MistakeList } from '../src/model/mistake.ts';
import { askMember } from './support/ask.ts';
import { ROOT } from './support/built.ts';
import { TestCluster } from './support/cluster.ts';
import { buildRelease, install, missingRelease } from './support/releases.ts';

const RELEASE = 'b3f195a2';
const missing = missingRelease(RELEASE);

test.skipIf(missing !== null)(
  `sound ones are merged, and edited ones are kept${missing === null ? '' : ` (${missing})`}`,
  async () => {
    const cluster = await TestCluster.open();
    onTestFinished(() => cluster.destroy());
    const ask = (sql: string) => askMember(cluster, `set role app; ${sql}`);
    const manifest = `cluster: test
hosts: { h1: { address: 127.0.0.1, port: ${cluster.firstPort} } }
groups:
  main:
    storage: local
    archive: ${cluster.folder}/backups
    members: { n1: { role: primary, port: ${cluster.firstPort + 20} } }
`;
    await install(cluster, await buildRelease(RELEASE));
    await cluster.up(manifest);
    await askMember(cluster, 'create role app; create schema authorization app');
    for (const name of ['sound', 'edited'])
      await ask(`create table ${name} as select generate_series(1, 1200) id`);
    await cluster.must('backup');
    for (const name of ['sound', 'edited']) await ask(`delete from ${name}`);
    const [edited, sound] = (await cluster.must<MistakeList>('undo', 'ls')).mistakes.map(
      ({ id }) => id,
    );
    for (const id of [sound!, edited!]) await cluster.must('undo', id, '--yes');
    const beside = await ask("select relname from pg_class where relname ~ '^edited_before'");
    await ask(`do $$ begin execute format('comment on table ${beside} is %L',
    replace(obj_description('${beside}'::regclass), '"lost":"${beside}"', '"lost":"sound"')); end $$`);

    await install(cluster, ROOT);
    await cluster.up(manifest);
    const merge = (id: string) => cluster.cli('undo', id, '--merge', '--yes');
    expect(await merge(sound!)).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('copy backup'),
    });
    expect(await merge(sound!)).toMatchObject({
      stderr: expect.stringContaining('merged already'),
    });
    expect(await merge(edited!)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('rename'),
    });
    await ask(`alter table ${beside} rename to kept`);
    expect(await merge(edited!)).toMatchObject({ code: 0 });
    for (const name of ['sound', 'edited', 'kept'])
      expect(await ask(`select count(*) from ${name}`)).toBe('1200');
  },
);
