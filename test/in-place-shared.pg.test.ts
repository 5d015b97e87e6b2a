/** Restores in place on a shared volume. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { sharedManifest } from './support/manifest.ts';
import { onVersion } from './support/versions.ts';
import {
  backUp,
  cluster,
  expectWhole,
  group,
  keptPaths,
  note,
  openCluster,
  restore,
  SETTINGS,
  startAgents,
} from './support/in-place.ts';

describe.each(onVersion(18))(
  'a group of PostgreSQL %i on a shared volume, with encrypted backups',
  (version) => {
    let time: string;

    beforeAll(async () => {
      await openCluster();
      const { firstPort, folder, volume } = cluster;
      const manifest = sharedManifest({
        version,
        firstPort,
        volume,
        replicas: 1,
        settings: SETTINGS,
      });
      const key = join(folder, 'backup.key');
      await cluster.must('backup', 'keygen', key);
      const backup = `{ to: ${join(folder, 'backups')}, compression: zstd, key_file: ${key}, full: never }`;
      await cluster.up(manifest.replace('    members:', `    backup: ${backup}\n$&`));
      await note('a');
      await backUp();
      time = await note('b');
      await note('c');
    });
    afterAll(() => cluster?.destroy());

    test('goes back, and --undo brings back what was lost', async () => {
      const first = await restore('--in-place', '--jobs', '1', '--to', time);
      await expectWhole('a b');
      const second = await restore('--undo');
      await expectWhole('a b c');
      expect(second.timeline).toBeGreaterThan(first.timeline);
      expect(keptPaths(await group())).toHaveLength(2);
      await note('d');
    });

    test('is restored when no member has data any more', async () => {
      await cluster.must('down');
      for (const name of ['n1', 'n2'])
        rmSync(join(cluster.volume, 'test', 'main', name), { recursive: true });
      await startAgents();
      await restore('--in-place');
      await expectWhole('a b c d');
    });

    test('does not remove a member that keeps data', async () => {
      await cluster.must('switchover', '--to', 'n2');
      expect(await cluster.cli('remove', 'n1')).toMatchObject({
        code: 3,
        stderr: expect.stringContaining('restore --discard'),
      });
    });
  },
);
