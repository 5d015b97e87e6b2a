import { expect, it } from 'vitest';
import { checkLineage, generationAt } from './lineage.ts';
import type { BackupInfo } from '../../contract/backups.ts';

it('names a missing file by its location in the store, which need not be a folder', async () => {
  const store = { path: (key: string) => `s3://bucket/${key}`, get: async () => null };
  const error = await checkLineage([generationAt(store, 'one/data', {} as BackupInfo)]).catch(
    (thrown: unknown) => thrown,
  );
  expect(error).toMatchObject({
    code: 'backup-damaged',
    message: 's3://bucket/one/data/backup_manifest is missing',
  });
});
