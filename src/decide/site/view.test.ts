import { describe, expect, test } from 'vitest';
import { Scene, down } from '../group/testing/build.ts';
import { groupAnswer } from './answer.ts';
import type { SiteDocument } from '../../model/site.ts';
import { factsOf } from './facts.ts';
import { siteStatus } from './status.ts';
import { siteView, type Heard } from './view.ts';
import { answer, site } from './testing/build.ts';

const answerOf = (scene: Scene): ReturnType<typeof groupAnswer> =>
  groupAnswer(scene.record!, scene.input().seen, scene.now);
const heard = (scene: Scene, role: 'primary' | 'standby', at: number): Heard => ({
  at,
  answer: answer({ role }, answerOf(scene)),
});

describe('what a site tells the other site about a group', () => {
  test('names the leader and says whether it accepts writes', () => {
    expect(answerOf(new Scene())).toMatchObject({
      systemIdentifier: '7',
      leader: { member: 'n1', address: '127.0.0.1', port: 5432 },
      writable: true,
      streaming: false,
      position: { timeline: 1, lsn: '0/100' },
      newest: 1,
    });
    expect(answerOf(new Scene().report('n1', down(false)))).toMatchObject({
      writable: false,
      position: null,
    });
    expect(answerOf(new Scene().quiet('n1'))).toMatchObject({ writable: true });
    const promoting = new Scene().report('n1', down(false));
    promoting.decide();
    expect(answerOf(promoting)).toMatchObject({ leader: null, writable: false });
  });

  test('contains, on a standby site, the WAL that the leader has received', () => {
    const scene = new Scene().report('n1', {
      inRecovery: true,
      received: '0/180',
      streamingFrom: '10.0.0.1:5432',
    });
    scene.record = { ...scene.record!, standbySite: true };
    expect(answerOf(scene)).toMatchObject({
      writable: false,
      streaming: true,
      position: { timeline: 1, lsn: '0/180' },
    });
  });
});

describe('the state of a group during a hand-over', () => {
  const facts = (scene: Scene) => factsOf(scene.record!, scene.input().seen, scene.now);

  test('is ready, then checkpointed, then stopped at a known WAL position', () => {
    const scene = new Scene();
    expect(facts(scene).state).toBe('ready');
    scene.record!.members['n1']!.goal = { kind: 'checkpoint' };
    expect(facts(scene).state).toBe('ready');
    expect(facts(scene.report('n1', { reached: 'checkpoint' })).state).toBe('checkpointed');
    scene.record!.members['n1']!.goal = { kind: 'stop' };
    const end = { timeline: 1, lsn: '0/200' };
    expect(facts(scene.report('n1', { ...down(true), reached: 'stop' })).state).toBe('unknown');
    expect(facts(scene.report('n1', { stoppedAt: end }))).toMatchObject({ state: 'stopped', end });
  });

  const stopped = {
    ...down(true),
    reached: 'stop',
    stoppedAt: { timeline: 1, lsn: '0/1' },
  } as const;
  test.each([
    ['it is not known yet how the primary went down', { ...down(false), cleanStop: null }],
    ['the primary stopped in an earlier term', { ...stopped, goalTerm: 0 }],
    ['the primary stopped without a request', stopped],
    ['the data belong to another incarnation', { incarnation: 0 }],
  ])('is unknown if %s', (_why, report) => {
    expect(facts(new Scene().report('n1', report)).state).toBe('unknown');
  });

  test('is failed after a crash of the primary, and unknown during the promotion', () => {
    const scene = new Scene().report('n1', down(false));
    expect(facts(scene).state).toBe('failed');
    scene.decide();
    expect(facts(scene).state).toBe('unknown');
  });
});

describe("siteView(), the input about sites for a group's decision", () => {
  const scene = new Scene();

  test('the upstream is writable only if the other site is the primary site and has answered recently', () => {
    const of = (role: 'primary' | 'standby', at: number) =>
      siteView('main', 'shop', site('standby'), heard(scene, role, at), 10_000);
    expect(of('primary', 9_000)).toMatchObject({
      role: 'standby',
      side: 0,
      handOver: null,
      handedOver: false,
      peerSlot: null,
      name: 'site:shop',
      slot: 'pgorbit_site_shop',
      end: null,
      upstream: { endpoint: { member: 'n1', site: 'shop-b' }, writable: true, newest: 1 },
    });
    expect(of('primary', 5_000).upstream).toMatchObject({
      writable: false,
      endpoint: { member: 'n1' },
    });
    expect(of('standby', 9_000).upstream).toMatchObject({ writable: false });
    expect(
      siteView('side', 'shop', site('standby'), heard(scene, 'primary', 9_000), 10_000).upstream,
    ).toBeNull();
    expect(siteView('main', 'shop', site('standby'), null, 10_000).upstream).toBeNull();
  });

  test('a site keeps a slot for the other site as long as that site may need its WAL', () => {
    const viewOf = (own: SiteDocument) => siteView('main', 'shop', own, null, 0);
    const ends = { main: { timeline: 1, lsn: '0/1' } };
    const handOver = { epoch: 2, to: 'id-b', step: 'stop' as const, ends: {} };
    expect(viewOf(site('primary', { handOver }))).toMatchObject({
      handOver: 'stop',
      handedOver: false,
      peerSlot: 'pgorbit_site_shop_b',
    });
    expect(
      viewOf(site('standby', { handOver: { ...handOver, step: 'done', ends } })),
    ).toMatchObject({ handOver: null, handedOver: true, peerSlot: 'pgorbit_site_shop_b' });
    expect(viewOf(site('primary', { ends }))).toMatchObject({
      end: { lsn: '0/1' },
      peerSlot: 'pgorbit_site_shop_b',
    });
  });
});

test('the status shows the lag of the standby site on both sites', () => {
  const behind = new Scene().report('n1', { lsn: '0/80' });
  const ahead = new Scene();
  const of = (own: SiteDocument, here: Scene, there: Scene, role: 'primary' | 'standby') =>
    siteStatus({
      site: own,
      heard: heard(there, role, here.now),
      records: new Map([['main', here.record!]]),
      seen: () => here.input().seen,
      now: here.now,
    });
  expect(of(site('primary'), ahead, behind, 'standby').groups).toMatchObject([
    { name: 'main', lagBytes: 0x80 },
  ]);
  expect(of(site('standby'), behind, ahead, 'primary')).toMatchObject({
    role: 'standby',
    epoch: 1,
    peer: { cluster: 'shop-b', role: 'primary', answers: true, writable: true },
    groups: [{ lagBytes: 0x80 }],
  });
});
