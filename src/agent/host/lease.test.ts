import { expect, it } from 'vitest';
import { reportOn, Scene } from '../../decide/group/testing/build.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { CLOCK } from '../../system/clock.ts';
import { grantsFor, Leases } from './lease.ts';

function host() {
  const scene = new Scene();
  scene.spec.storage = 'local';
  const document = { spec: { groups: { main: scene.spec } } } as unknown as ClusterDocument;
  const view = {
    cluster: { revision: 1, document },
    groups: new Map([['main', { revision: 1, record: scene.record! }]]),
  };
  const state = { now: 0, catchUp: async () => true };
  const clock = { ...CLOCK, now: () => state.now };
  const leases = new Leases({ host: 'h1', view, clock, catchUp: () => state.catchUp() });
  const failOver = () => Object.assign(scene.record!, { term: 2, primary: 'n2' });
  return { view, state, leases, failOver, lease: leases.of('main', 'n1') };
}
const reports = [reportOn('n1')];

it('counts a lease from when the report was sent', async () => {
  const { view, state, leases, lease } = host();
  expect(lease.isAwaited()).toBe(false);
  state.now = 1_500;
  await leases.answered({ at: 1_000, reports }, grantsFor(view, reports));
  expect(lease.leftIn(1)).toBe(3_500);
  expect(lease.grant()).toMatchObject({ member: 'n1', term: 1, writes: true });
  state.now = 5_000;
  expect([lease.leftIn(1), lease.grant()]).toEqual([0, null]);
});

it('renews no lease of a term that is over', async () => {
  const { view, state, leases, lease, failOver } = host();
  await leases.answered({ at: 0, reports }, grantsFor(view, reports));
  failOver();
  state.now = 3_000;
  await leases.answered({ at: 3_000, reports }, grantsFor(view, reports));
  expect(lease.leftIn(1)).toBe(1_000);
  expect(lease.grant()).toMatchObject({ term: 2, writes: false });
});

it('takes an answer without grants only together with the newest record', async () => {
  const { state, leases, lease, failOver } = host();
  state.catchUp = async () => false;
  await leases.answered({ at: 0, reports }, undefined);
  expect(lease.grant()).toBeNull();
  state.catchUp = async () => (failOver(), true);
  await leases.answered({ at: 0, reports }, undefined);
  expect(lease.leftIn(1)).toBe(-Infinity);
  expect(lease.leftIn(2)).toBe(4_000);
});
