/** `--before` with restores and branches, and mistakes that are found in another repository. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { TestCluster } from './support/cluster.ts';
import { targetsOf } from './support/connect.ts';
import { ask, cluster, dropped, ending, listed, make, undo, upPair } from './support/mistakes.ts';
import { queryAt } from './support/old-servers.ts';

beforeAll(async () => {
  await upPair({ withBackup: true });
  // The mistakes are then on a later timeline than the backup.
  await cluster.must('switchover', 'n2');
  await cluster.waitHealthy();
});

afterAll(() => cluster.destroy());

test('an encrypted archive of `backup archive` serves, also without the cluster', async () => {
  const key = join(cluster.folder, 'key');
  const named = ['--repo', join(cluster.folder, 'second'), '--key-file', key];
  await cluster.must('backup', 'keygen', key);
  const archiving = cluster.start(['backup', 'archive', ...named]);
  onTestFinished(async () => void (await archiving.stop('SIGINT')));
  await expect
    .poll(() => ask("select active from pg_replication_slots where slot_name ~ '^backup_'"))
    .toBe('true');
  await cluster.must('backup', ...named);
  const mistake = await dropped('secret');
  await expect.poll(() => listed(...named)).toEqual([mistake]);
  await undo(mistake, ...named);
  expect(await ask('table secret')).toBe('7');

  const empty = await TestCluster.open();
  onTestFinished(() => empty.destroy());
  expect(await empty.must('undo', 'ls', ...named)).toMatchObject({ mistakes: [mistake] });
  await empty.must('restore', '--as', 'copy', '--before', mistake.id, ...named);
  expect(await empty.must('sql', '-c', 'table secret')).toMatchObject({
    results: [{ rows: [['7']] }],
  });
});

test('--before rolls a prepared mistake back, which can then no longer be undone', async () => {
  const { id } = await make(
    'create table twice as select 7 n',
    "begin; drop table twice; prepare transaction 'it''s'",
    "commit prepared 'it''s'",
  );
  await cluster.must(
    'branch',
    'create',
    'b',
    '--before',
    id,
    '--port',
    String(cluster.firstPort + 30),
  );
  const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', 'b');
  expect(await queryAt(targetsOf(uri)[0]!, 'table twice')).toEqual([{ n: 7 }]);
  await cluster.must('branch', 'rm', 'b');
  await cluster.must('restore', '--in-place', '--before', id, '--yes');
  expect(await ask('select count(*) from pg_prepared_xacts')).toBe('0');
  expect(await ask('table twice')).toBe('7');
  expect(await cluster.cli('undo', id, '--yes')).toMatchObject(ending(3, 'abandoned'));
});
