import { expect, onTestFinished, test, vi } from 'vitest';
import type { MemberRunner } from '../../members/postgres/runner.ts';
import { showViews } from './upkeep.ts';

test('the database postgres gets the views after an adoption, in which its name led elsewhere', async () => {
  const secrets: { adoption?: object } = { adoption: {} };
  const installedIn: string[] = [];
  const query = async (text: string) => {
    if (text.includes('d.datallowconn')) return [{ oid: 5, name: 'postgres', open: true }];
    if (text.includes('create or replace view'))
      installedIn.push(secrets.adoption ? 'shop' : 'postgres');
    return [];
  };
  const member = {
    orders: { goal: { kind: 'primary' }, record: { incarnation: 1 }, spec: {} },
    observation: { inRecovery: false },
    environment: { secrets },
    sql: () => ({ query }),
  };
  const upkeep = showViews({ member } as unknown as MemberRunner, () => []);
  await upkeep();
  delete secrets.adoption;
  await upkeep();
  await upkeep();
  expect(installedIn).toEqual(['shop', 'postgres']);
});

test.each([
  ['55P03', [0, 0, 1, 1]],
  ['40P01', [0, 0, 1, 1]],
  ['53100', [1, 1, 1, 1]],
])('only a failure over a lock has a minute before it is reported (%s)', async (code, expected) => {
  vi.useFakeTimers({ toFake: ['performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const query = async (text: string) => {
    if (text.includes('d.datallowconn')) return [{ oid: 5, name: 'postgres', open: true }];
    throw Object.assign(new Error('failed'), { code });
  };
  const member = {
    orders: { goal: { kind: 'primary' }, record: { incarnation: 1 }, spec: {} },
    observation: { inRecovery: false },
    environment: { secrets: {} },
    sql: () => ({ query }),
    tell: vi.fn<() => void>(),
  };
  const upkeep = showViews({ member } as unknown as MemberRunner, () => []);
  const warnings = [];
  for (const ms of [0, 59_000, 1_000, 1_000]) {
    vi.advanceTimersByTime(ms);
    await upkeep();
    warnings.push(member.tell.mock.calls.length);
  }
  expect(warnings).toEqual(expected);
});

test('hundreds of databases without views cause only a few warnings', async () => {
  const databases = Array.from({ length: 300 }, (_, oid) => ({ oid, name: `t${oid}`, open: true }));
  const refuse = async () => Promise.reject(new Error('connection refused'));
  const member = {
    orders: { goal: { kind: 'primary' }, record: { incarnation: 1 }, spec: {} },
    observation: { inRecovery: false },
    environment: { secrets: {} },
    sql: () => ({ query: async () => databases }),
    connections: { toSelf: () => ({ query: refuse, close: async () => {} }) },
    tell: vi.fn<(event: { message: string }) => void>(),
  };
  const upkeep = showViews({ member } as unknown as MemberRunner, () => []);
  await upkeep();
  await upkeep();
  expect(member.tell).toHaveBeenCalledTimes(5);
  expect(member.tell.mock.lastCall![0].message).toContain('refused; 295 more databases');
});
