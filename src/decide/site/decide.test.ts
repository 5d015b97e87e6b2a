import { describe, expect, test } from 'vitest';
import type { SiteAnswer, HandOver, SiteDocument } from '../../model/site.ts';
import { decideSite, type GroupFacts, type SiteInput } from './decide.ts';
import { nextEpoch } from './document.ts';
import { lossOf } from './facts.ts';
import { Scene } from '../group/testing/build.ts';
import { promoteSite, switchover, type Ask } from './request.ts';
import { NOTHING_RUNS } from '../operation/running.ts';
import { answer, site } from './testing/build.ts';

const facts = (
  state: GroupFacts['state'],
  lsn: string | null = '0/100',
  timeline = 1,
): GroupFacts => ({
  state,
  end: state === 'stopped' && lsn !== null ? { timeline, lsn } : null,
  position: lsn === null ? null : { timeline, lsn },
});
const decide = (
  own: SiteDocument,
  of: SiteAnswer | null,
  groups: Record<string, GroupFacts> = { main: facts('ready') },
  patch: Partial<SiteInput> = {},
): ReturnType<typeof decideSite> =>
  decideSite({ own, self: 'id-a', answer: of, groups, now: 0, timers: {}, ...patch });
const handOver = (patch: Partial<HandOver> = {}): HandOver => ({
  epoch: 2,
  to: 'id-b',
  step: 'stop',
  ends: {},
  ...patch,
});

test('the two sites never use the same epoch', () => {
  expect([
    nextEpoch(1, 0),
    nextEpoch(0, 1),
    nextEpoch(1, 1),
    nextEpoch(0, 3, 2),
    nextEpoch(1, 4),
  ]).toEqual([1, 2, 3, 4, 5]);
});

describe('the primary site', () => {
  test('becomes a standby when the other site is the primary one in a later epoch, and only then', () => {
    expect(decide(site('primary'), answer({ role: 'primary', epoch: 2 })).document).toMatchObject({
      role: 'standby',
      epoch: 2,
    });
    for (const of of [answer({ role: 'primary', epoch: 0 }), answer({ epoch: 2 }), null]) {
      const own = site('primary');
      expect(decide(own, of).document).toBe(own);
    }
  });

  test("hands over in steps, and records its standby role together with each group's end of WAL", () => {
    const begun = site('primary', { handOver: handOver({ step: 'checkpoint' }) });
    expect(decide(begun, null).document).toBe(begun);
    const stopping = decide(begun, null, { main: facts('checkpointed') }).document!;
    expect(stopping).toMatchObject({ role: 'primary', handOver: { step: 'stop', ends: {} } });
    const two = { main: facts('stopped', '0/180'), side: facts('checkpointed') };
    expect(decide(stopping, null, two).document).toBe(stopping);
    expect(
      decide(stopping, null, { ...two, side: facts('stopped', '0/200') }).document,
    ).toMatchObject({
      role: 'standby',
      epoch: 1,
      handOver: {
        epoch: 2,
        step: 'done',
        ends: { main: { timeline: 1, lsn: '0/180' }, side: { timeline: 1, lsn: '0/200' } },
      },
    });
  });

  test('cancels the hand-over if a primary crashes, is silent, or takes too long', () => {
    const own = site('primary', { handOver: handOver() });
    expect(decide(own, null, { main: facts('failed') }).document).toMatchObject({
      role: 'primary',
      epoch: 1,
      handOver: null,
      note: expect.stringMatching(/did not shut down cleanly/),
    });
    const unknown = { main: facts('unknown') };
    const first = decide(own, null, unknown);
    expect(first.document).toBe(own);
    expect(decide(own, null, unknown, { now: 6_000, timers: first.timers }).document).toMatchObject(
      { handOver: null, note: expect.stringMatching(/does not answer/) },
    );
    expect(
      decide(own, null, { main: facts('ready') }, { now: 61_000, timers: first.timers }).document,
    ).toMatchObject({ handOver: null, note: expect.stringMatching(/did not stop within 60 s/) });
  });

  test('calls a hand-over off for what the stopped primary has found, unless that is accepted', () => {
    const scene = new Scene().report('n1', {
      reached: 'stop',
      lateLosses: { unlogged: ['shop.public.carts'], slots: ['feed'] },
    });
    const groups = {
      main: {
        ...facts('stopped'),
        ...lossOf(scene.spec, scene.input().seen['n1']!.report, ['feed']),
      },
    };
    const after = (patch: Partial<HandOver>) =>
      decide({ ...site('primary'), handOver: handOver(patch) }, null, groups).document;
    expect(after({})).toMatchObject({
      role: 'primary',
      handOver: null,
      note: expect.stringMatching(/carts \(.*site switchover --accept-loss/),
    });
    expect(after({ acceptLoss: true })).toMatchObject({ role: 'standby' });
  });

  test('detaches itself when the other site has detached, which a standby site does not do', () => {
    expect(decide(site('primary'), answer(null)).document).toBeNull();
    const own = site('standby');
    expect(decide(own, answer(null)).document).toBe(own);
  });
});

describe('the standby site', () => {
  const ends = { main: { timeline: 1, lsn: '0/180' } };
  const offered = answer({ handOver: { epoch: 2, to: 'id-a', step: 'done', ends } });

  test('takes over once each of its groups has all WAL of the old primary site, on the same timeline', () => {
    const own = site('standby');
    for (const has of [
      facts('unknown', '0/178'),
      facts('unknown', '0/180', 2),
      facts('unknown', null),
    ])
      expect(decide(own, offered, { main: has }).document).toBe(own);
    expect(
      decide(own, offered, { main: facts('unknown', '0/180'), side: facts('unknown', '0/180') })
        .document,
    ).toBe(own);
    expect(decide(own, offered, { main: facts('unknown', '0/180') }).document).toMatchObject({
      role: 'primary',
      epoch: 2,
      ends,
    });
  });

  test('ignores a hand-over that is incomplete, meant for another cluster, or already declined', () => {
    const all = { main: facts('unknown', '0/200') };
    const done = handOver({ to: 'id-a', step: 'done', ends });
    for (const [own, of] of [
      [site('standby'), answer({ role: 'primary', handOver: { ...done, step: 'stop' } })],
      [site('standby'), answer({ handOver: { ...done, to: 'id-c' } })],
      [site('standby', { epoch: 2, declined: 2 }), offered],
    ] as const)
      expect(decide(own, of, all).document).toBe(own);
  });

  test('becomes the primary site again only if the other site has declined the pending hand-over', () => {
    const own = site('standby', { side: 1, handOver: handOver({ step: 'done', ends }) });
    for (const of of [
      answer({ epoch: 2 }),
      answer({ epoch: 4, declined: 4 }),
      answer({ epoch: 1 }),
    ])
      expect(decide(own, of).document).toBe(own);
    expect(decide(own, answer({ epoch: 2, declined: 2 })).document).toMatchObject({
      role: 'primary',
      epoch: 3,
      ends,
      handOver: null,
    });
  });
});

describe('a user', () => {
  const ask = (
    own: SiteDocument,
    of: SiteAnswer | null,
    group: GroupFacts & { busy?: string } = facts('ready'),
  ): Ask => ({
    own,
    self: { cluster: 'a', clusterId: 'id-a' },
    answer: of,
    running: NOTHING_RUNS,
    groups: { main: { busy: null, ...group } },
  });

  test('can request a switchover when both sites are healthy', () => {
    expect(switchover(ask(site('primary'), answer({})), 'shop-b')).toMatchObject({
      do: 'write',
      document: {
        role: 'primary',
        epoch: 1,
        handOver: { epoch: 2, to: 'id-b', step: 'checkpoint' },
      },
    });
    expect(switchover(ask(site('standby'), answer({ role: 'primary' })), 'a')).toEqual({
      do: 'ask-peer',
    });
  });

  test.each([
    ['does not answer', null, /does not answer/],
    ['does not know the present epoch yet', answer({ epoch: 0 }), /not a standby site/],
    ['is not a standby', answer({ role: 'primary', epoch: 0 }), /not a standby site/],
    ['has a group that does not stream', answer({}, { streaming: false }), /not known to stream/],
    ['lacks a group', { ...answer({}), groups: {} }, /has no group main/],
  ])('cannot switch over if the other site %s', (_why, of, message) => {
    expect(() => switchover(ask(site('primary'), of), 'shop-b')).toThrow(message);
  });

  test.each([
    ['is far ahead of the other site', facts('ready', '0/4000000'), /lags by 64 MB/],
    ['has no primary', facts('unknown'), /not known to have a running primary/],
  ])('cannot switch over if a group %s', (_why, group, message) => {
    expect(() => switchover(ask(site('primary'), answer({}), group), 'shop-b')).toThrow(message);
  });

  test('cancels a hand-over by a request to the site that would have taken over', () => {
    const offered = answer({ handOver: { epoch: 2, to: 'id-a', step: 'done', ends: {} } });
    expect(switchover(ask(site('standby'), offered), 'shop-b')).toMatchObject({
      do: 'write',
      document: { role: 'standby', epoch: 2, declined: 2 },
    });
  });

  test('needs --force to promote a site, and is refused while the other site answers', () => {
    const own = site('standby', { side: 0 });
    const options = { force: true, answers: false, peerEpoch: 3 };
    expect(() => promoteSite(ask(own, null), { ...options, answers: true })).toThrow(
      /both sites would accept writes/,
    );
    expect(() => promoteSite(ask(own, null), { ...options, force: false })).toThrow(
      /may still be running/,
    );
    expect(() => promoteSite(ask(own, null, facts('unknown', null)), options)).toThrow(
      /no running copy/,
    );
    expect(promoteSite(ask(own, null), options)).toMatchObject({
      role: 'primary',
      epoch: 4,
      ends: null,
    });
    expect(promoteSite(ask(site('primary'), null), options)).toBeNull();
  });
});
