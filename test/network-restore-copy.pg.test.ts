/** A restore in place on a network volume that can't clone. */
import { afterAll, beforeAll, describe, test } from 'vitest';
import {
  cluster,
  expectWhole,
  LONG,
  restore,
  skipped,
  upWithBackup,
  whyNot,
} from './support/network-example.ts';

describe.skipIf(whyNot !== null)(`a network volume that can't clone${skipped}`, LONG, () => {
  beforeAll(() => upWithBackup({ 'size: 4GB': 'driver: copy' }));
  afterAll(() => cluster?.destroy());

  test('is restored, and copies the kept data to undo that', async () => {
    await restore('--in-place', '--to', 'a');
    await expectWhole('a');
    await restore('--undo');
    await expectWhole('a b');
  });
});
