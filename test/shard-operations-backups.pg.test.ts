/** The backups of a sharded cluster, which have a part for each node. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { TestCluster } from './support/cluster.ts';
import { EMBEDDED_18 } from './support/scenes.ts';
import { underLoad, upWithBank } from './support/sharded-bank.ts';
import { audit } from './support/transfers.ts';

describeEngines([EMBEDDED_18], (engine, version) => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await TestCluster.open();
    const uris = await upWithBank(cluster, { engine, version, datanodes: 2, coordinators: 1 });
    // The audit of the copy needs some transfers.
    await underLoad(uris, async () => undefined);
  });
  afterAll(() => cluster?.destroy());

  // Incremental backups need PostgreSQL 17.
  test('backups of all nodes are taken, pruned, verified and restored together', async () => {
    const repository = join(cluster.folder, 'more-backups');
    const from = ['--from', repository];
    for (const group of version < 17 ? [] : ['gtm', 'dn1', 'dn2'])
      await cluster.must('set', group, 'summarize_wal=on');
    for (const kind of [[], [], version < 17 ? [] : ['--incremental']])
      await cluster.must('backup', '--to', repository, ...kind);
    await cluster.must('backup', 'rm', '--keep', '1', ...from);
    expect(await cluster.must('backup', 'ls', ...from)).toHaveProperty(
      'backups.length',
      version < 17 ? 3 : 6,
    );
    expect(await cluster.must('backup', 'verify', ...from)).toMatchObject({ sound: true });
    const copy = await TestCluster.open();
    onTestFinished(() => copy.destroy());
    await copy.must('restore', ...from, '--as', 'test');
    await audit(await copy.uri(), []);
    const part = (await readdir(repository)).find((name) => name.includes('-dn2-'))!;
    await rm(join(repository, part), { recursive: true });
    expect((await copy.cli('restore', ...from, '--as', 'half')).stderr).toContain(
      'lacks the part of datanode dn2',
    );
  });
});
