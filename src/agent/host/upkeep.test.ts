import { expect, test } from 'vitest';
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
