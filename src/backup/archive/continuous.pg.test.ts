import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from 'vitest';
import { cleanUpIn, temporaryFolder } from '../../system/testing/fixtures.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { standbyOf } from '../../wal/testing/logger.ts';
import { openRepository } from '../repository.ts';
import { archiveContinuously, BEGINNING, type Progress } from './continuous.ts';

const folder = temporaryFolder(afterAll);
const cleanup = cleanUpIn(afterEach);

test('the promotion of its source is no error, but the shutdown is', async () => {
  const primary = await TestPostgres.small(18, cleanup);
  const standby = await standbyOf(primary, primary.port, cleanup);
  const source = { member: 'n2', host: '127.0.0.1', port: standby.port, slot: null };
  const where = join(folder, 'repository');
  const told: Progress[] = [BEGINNING];
  const end = new AbortController();
  const archiving = archiveContinuously({
    cluster: 'shop',
    group: 'main',
    grant: { clusterId: 'id', epoch: 1 },
    where,
    open: () => openRepository(where, { make: true }),
    orders: () => ({ sources: [{ ...source, user: 'postgres', password: '' }], flushMs: 100 }),
    signal: end.signal,
    now: Date.now,
    onProgress: (progress) => void told.push(progress),
  });
  cleanup.push(() => {
    end.abort();
    return archiving;
  });
  await expect.poll(() => told.at(-1)).toMatchObject({ state: 'streaming', timeline: 1 });

  await standby.value('select pg_promote()');
  await expect.poll(() => told.at(-1)).toMatchObject({ state: 'streaming', timeline: 2 });
  expect(told.flatMap(({ error }) => error ?? [])).toEqual([]);

  await standby.stop();
  await expect.poll(() => told.at(-1)?.state).toBe('waiting');
  expect(told.find(({ error }) => error !== null)?.error).toMatchObject({
    code: 'host-unreachable',
    message: `127.0.0.1:${standby.port} is shutting down`,
  });
});
