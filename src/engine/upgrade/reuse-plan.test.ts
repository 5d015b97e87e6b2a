import { expect, test } from 'vitest';
import { planFetch } from './reuse-plan.ts';

const MB = 2 ** 20;
const CARRIED = { 'base/5': { '16384': 8192, '16384_vm': 0 } };

test('reads everything but carried relations, unlogged rows and files of the running server', () => {
  const wanted = [
    'PG_VERSION',
    'base/5/1259',
    'base/5/163840',
    'base/5/16400_init',
    'base/6/16384',
  ];
  const others = [
    ...['16384', '16384.1', '16384_fsm', '16400', '16400_vm', 't3_1'].map((one) => `base/5/${one}`),
    'global/pg_control',
    'postmaster.pid',
    'pg_replslot/pgorbit_n2/state',
  ];
  const files = [...wanted, ...others].map((path) => [path, 1] as const);
  const plan = planFetch(new Map([['base/5', null], ...files]), CARRIED, 0);
  expect(plan.copies.map(({ path }) => path)).toEqual(wanted);
  expect(plan.folders).toEqual(['base/5']);
});

test('leaves it to a base backup if much is new, compared with what can be reused', () => {
  expect(() => planFetch(new Map(), CARRIED, 300 * MB)).toThrow('a base backup is faster');
  expect(planFetch(new Map(), { 'base/5': { '16384': 2000 * MB } }, 300 * MB).bytes).toBe(0);
});

test('refuses a record that names other files', () => {
  expect(() => planFetch(new Map(), { '../5': { '16384': 0 } }, 0)).toThrow('is no relation');
  expect(() => planFetch(new Map(), { 'base/5': { '../1': 0 } }, 0)).toThrow('is no relation');
});
