import { expect, test, vi } from 'vitest';
import { finishTransactions, forgetOutcomes } from '../../sharding/index.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import { lookAfterShards, type Distributed } from './distributed.ts';

vi.mock('../../sharding/index.ts', () => ({
  finishTransactions: vi.fn<() => void>(),
  forgetOutcomes: vi.fn<() => void>(),
}));

test('no outcome is forgotten until each restored datanode has started', async () => {
  const record = { primary: 'm', members: { m: { host: 'h1' } }, systemIdentifier: '1' };
  const groups = new Map(['gtm', 'dn1'].map((name) => [name, { record }]));
  const gtm = { name: 'gtm', sharding: { engine: 'postgres', datanodes: ['dn1', 'dn2'] } };
  const view = { cluster: { document: { spec: { groups: { gtm } } } }, secrets: {}, groups };
  const tasks: (() => Promise<unknown>)[] = [];
  const life = {
    run: (_: string, work: (signal: AbortSignal) => unknown) => work(new AbortController().signal),
    every: (_: number, name: string, task: () => Promise<unknown>) =>
      name.endsWith('distributed transactions') && tasks.push(task),
  };
  const agent = () => ({ view, host: 'h1' }) as unknown as Distributed;
  lookAfterShards(life as unknown as Lifecycle, new Bell(), () => undefined, agent);

  for (const task of tasks) await task();
  expect(finishTransactions).toHaveBeenCalledOnce();
  expect(forgetOutcomes).not.toHaveBeenCalled();
  groups.set('dn2', { record });
  for (const task of tasks) await task();
  expect(forgetOutcomes).toHaveBeenCalledOnce();
});
