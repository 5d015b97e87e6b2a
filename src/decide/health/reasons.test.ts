import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import type { GroupStatus, MemberStatus } from '../../model/api.ts';
import { healthOf, reason, REASONS } from '../../model/health.ts';
import { missing, overallState } from '../cluster/health.ts';
import { groupStatus, memberStatus, statusDocument, twoMembers } from '../cluster/testing/specs.ts';
import { groupReasons } from './compat.ts';
import { judged, memberProblems, stoppedMembers } from './reasons.ts';

const NAME = reason('name-problem', '', { detail: 'b' });

it.each(['reasons.md', 'reasons.zh-CN.md'])('%s has every code with its severity', (page) => {
  const text = readFileSync(new URL(`../../../docs/reference/${page}`, import.meta.url), 'utf8');
  expect([...text.matchAll(/^\| `(.+?)` \| (\w+) /gm)].map((row) => row.slice(1))).toEqual(
    Object.entries(REASONS).map(([code, [[severity]]]) => [code, severity]),
  );
});

it('takes the state from the worst reason, and shows the others too', () => {
  expect(healthOf([NAME])).toMatchObject({ state: 'degraded', reason: 'b' });
  expect(healthOf([reason('upgrading'), NAME])).toMatchObject({
    state: 'down',
    reason: 'a major upgrade is in progress; b',
  });
});

it('counts a paused cluster as healthy', () => {
  const paused = { since: '2026-12-17T06:00:00Z', unconfirmed: [] };
  const status = judged({ ...statusDocument([groupStatus('main', [])]), paused });
  expect(status.reasons).toMatchObject([{ code: 'paused', severity: 'notice' }]);
  expect(overallState(status)).toBe('healthy');
});

const troubled = (code: MemberStatus['problems'][number]['code']): MemberStatus[] => [
  memberStatus('n1', {
    role: 'primary',
    state: 'running',
    problems: [{ code, level: 'warning', message: 'one; two', hint: '', since: '' }],
  }),
  memberStatus('n2', { state: 'stopped', stoppedSince: 'then' }),
];

it.each([
  ['page-damaged', false, [], 0],
  ['replay-paused', false, [], 1],
  ['replay-paused', true, [], 0],
  ['replay-paused', true, [NAME], 1],
] as const)('waits alike with and without codes: %s, %s, %#', (code, despite, more, lacks) => {
  const members = troubled(code);
  const { reasons, ...old } = healthOf([
    ...stoppedMembers(members),
    ...memberProblems(members),
    ...more,
  ]);
  for (const health of [old, { ...old, reasons }]) {
    const status = statusDocument([groupStatus('main', members, health)]);
    expect(missing(status, twoMembers(), despite)).toHaveLength(lacks);
  }
});

it.each(['', 'n1: one; two', 'why; n2 is stopped on request'])(
  'keeps the state and the words of an agent without codes: %j',
  (words) => {
    const old: Partial<GroupStatus> = { state: 'down', reason: words };
    expect(
      healthOf(groupReasons(groupStatus('main', troubled('replay-paused'), old))),
    ).toMatchObject(old);
  },
);
