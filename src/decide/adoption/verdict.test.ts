import { describe, expect, test } from 'vitest';
import type { Origin, SourceAnswer, SourceState } from '../../model/adoption.ts';
import { type Evidence, refusalOfFinish } from './verdict.ts';
import { GAP_MS, type Watch, withSight } from './watch.ts';

const origin: Origin = {
  where: 'db0:5432',
  systemIdentifier: '7',
  slot: 'pgorbit_adopt_shop',
  dataDirectory: '/data',
  patroni: null,
  startFile: null,
};
const REPLICA = [{ name: 'db1', address: '10.0.0.2' }];

/** A state, an answer of the source, or a pause in ms. */
type Happening = SourceState | Partial<SourceAnswer> | number;

function watched(story: readonly Happening[]): Watch {
  let watch: Watch | null = null;
  let now = 0;
  for (const one of story) {
    now += typeof one === 'number' ? one : 250;
    if (typeof one === 'string') watch = withSight(watch, { state: one }, now);
    if (typeof one !== 'object') continue;
    const answer: SourceAnswer = {
      isStandby: false,
      position: { timeline: 1, lsn: '0/80' },
      timelines: [],
      upstream: null,
      standbys: [],
      waitsForUs: false,
      logicalSlots: [],
      patroni: 'none',
      ...one,
    };
    watch = withSight(watch, { state: answer.isStandby ? 'standby' : 'primary', answer }, now);
  }
  return watch!;
}

const verdict = (story: readonly Happening[], patch: Partial<Evidence> = {}): string | undefined =>
  refusalOfFinish({
    origin,
    watch: watched(story),
    claims: {},
    end: { timeline: 1, lsn: '0/178' },
    checkpoint: '0/100',
    promoted: [],
    ...patch,
  })?.message;

type Case = [name: string, story: Happening[], patch: Partial<Evidence>];
const PROVEN = { claims: { stoppedAt: '0/100' } };
const at = (timeline: number, lsn: string): Happening => ({ position: { timeline, lsn } });

describe('a finish', () => {
  test.each<Case>([
    ['a clean stop', [{}, 'busy', 'stopped'], {}],
    ['a stop of an idle server', [at(1, '0/100'), 'stopped'], {}],
    ['a connection that was reset during the stop', [{}, 'silent', 'stopped'], {}],
    ['a restart, and a stop', [{}, 'stopped', 'busy', {}, 'stopped'], {}],
    ["a gap, with the source's pg_control", [{}, GAP_MS, 'stopped'], PROVEN],
    ["a machine that is off, with the source's pg_control", ['silent'], PROVEN],
    ['the stop of a paused Patroni', [{ patroni: 'paused', standbys: REPLICA }, 'stopped'], {}],
    ["the stop of Patroni's last node", [{ patroni: 'active' }, 'stopped'], {}],
    [
      'the stop of an active Patroni, if a person answers for it',
      [{ patroni: 'active', standbys: REPLICA }, 'stopped'],
      { claims: { acceptStandbys: true } },
    ],
  ])('goes ahead after %s', (_, story, patch) => {
    expect(verdict(story, patch)).toBeUndefined();
  });

  test.each<[...Case, RegExp]>([
    ['a server that is up again', [{}, 'stopped', {}], PROVEN, /is running/],
    ['a server that is starting', [{}, 'stopped', 'busy'], PROVEN, /is running/],
    ['a server that refuses the account', [{}, 'unusable'], PROVEN, /is running/],
    ['a crash', [{}, 'stopped'], { ...PROVEN, checkpoint: null }, /without a shutdown/],
    ['a cut connection', [{}, 'silent'], {}, /may still be running/],
    ['an earlier stop', [at(1, '0/178'), 'stopped'], PROVEN, /earlier stop/],
    ['a later timeline', [at(2, '0/80'), 'stopped'], {}, /earlier stop/],
    [
      'another checkpoint in pg_control',
      [{}, 'stopped'],
      { claims: { stoppedAt: '0/200' } },
      /0\/200/,
    ],
    ['a gap in the watch', [{}, 'stopped', GAP_MS, 'stopped', 'stopped'], {}, /out of sight/],
    [
      'a long silence',
      [{}, GAP_MS / 2, 'silent', GAP_MS / 2, 'silent', 'stopped'],
      {},
      /out of sight/,
    ],
    ['a start that was hardly seen', [{}, 'stopped', 'busy', 'stopped'], {}, /out of sight/],
    ['a time in which the account was refused', [{}, 'unusable', 'stopped'], {}, /out of sight/],
    ['a change of the leading agent', ['stopped', 'stopped'], {}, /out of sight/],
    ['a switchover there', [{}, 'stopped', { isStandby: true }, 'stopped'], PROVEN, /a standby/],
    ['a failover there', [{}, 'stopped'], { promoted: ['db1:5432'] }, /has been promoted/],
    [
      'the stop of an active Patroni',
      [{ patroni: 'active', standbys: REPLICA }, 'stopped'],
      {},
      /db1/,
    ],
    [
      'the unseen stop of a Patroni',
      ['stopped'],
      { ...PROVEN, origin: { ...origin, patroni: 'old' } },
      /another node/,
    ],
  ])('is refused after %s', (_, story, patch, why) => {
    expect(verdict(story, patch)).toMatch(why);
  });
});

test('a standby that has disconnected is remembered', () => {
  expect(watched([{ standbys: REPLICA }, { standbys: REPLICA }, {}]).standbys).toEqual(REPLICA);
});
