import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { sleep } from '../../system/lifecycle.ts';
import { segmentName } from '../../system/lsn.ts';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import { FolderStore } from '../folder-store.ts';
import { SystemFolder } from '../repository.ts';
import type { Held } from '../store.ts';
import { OpenArchive } from './open.ts';
import { PENDING } from './pending.ts';

const SIZE = 1 << 20;
const name = (number: number): string => segmentName(1, BigInt(number * SIZE), SIZE);

it('a mark that was copied from a bucket to a folder hides no new WAL', async () => {
  const system = new SystemFolder(new FolderStore(join(temporaryFolder(), 'r')), 'shop-main-7');
  for (const one of [1, 2, 4])
    await system.store.put(system.key('wal', name(one)), Buffer.alloc(1));
  await system.store.put(system.key(PENDING, name(3)), Buffer.alloc(1));
  const held = { lost: new AbortController().signal, release: async () => {} } as Held;
  const archive = new OpenArchive({ cluster: 'shop', group: 'main', lock: async () => held });
  Object.assign(archive, { system, held });
  onTestFinished(() => archive.close());
  const writer = await archive.newWriter(SIZE, () => []);
  writer.begin({ timeline: 1, lsn: BigInt(30 * SIZE) });
  writer.write(writer.written, Buffer.alloc(SIZE));
  for (; writer.flushed < writer.written; writer.flush()) await sleep(2);
  expect(await system.archived()).toEqual([1, 2, 4, 30].map(name));
});
