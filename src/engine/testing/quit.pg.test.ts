import { expect, onTestFinished, test } from 'vitest';
import { identify, isAlive, sendSignal, withDescendants } from '../../system/proc.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { quit } from './quit.ts';

test('a suspended server ends with all its processes', async () => {
  const server = await TestPostgres.create(18);
  onTestFinished(() => server.destroy());
  const all = withDescendants([server.pid!]).flatMap((pid) => identify(pid) ?? []);
  expect(all.length).toBeGreaterThan(1);
  for (const { pid } of all) sendSignal(pid, 'SIGSTOP');
  await quit(identify(server.pid!));
  await expect.poll(() => all.filter(isAlive)).toEqual([]);
});
