import { expect, it } from 'vitest';
import { memberRecord, reportOn, Scene } from '../../decide/group/testing/build.ts';
import type { MemberReport } from '../../model/report.ts';
import { isAwaiting, reportsHeard, type Hearing } from './heard.ts';

const NOW = 100_000;
const RECORD = {
  ...new Scene().record!,
  members: { n1: memberRecord('n1', { host: 'h1' }), n2: memberRecord('n2', { host: 'h2' }) },
};
/** An agent that has just been started reports this before it has checked its member. */
const NOT_LOOKED: Partial<MemberReport> = { pid: null, incarnation: 0, state: 'starting' };

/**
 * What the leading agent h1 knows. h2 has been reporting since the time `since`. Its last report on
 * n2 arrived `ago` milliseconds ago, and has the fields in `patch`.
 */
function hearing(
  other: Partial<Hearing> & { ago?: number; since?: number; patch?: Partial<MemberReport> } = {},
): Hearing {
  const { ago = 0, since = 50_000, patch = {}, ...rest } = other;
  const process = { pid: 1, started: 1, number: 1, release: '0.2.0' };
  return {
    connected: new Set(['h1', 'h2']),
    agents: new Map([
      ['h1', { ...process, at: NOW, since: 50_000 }],
      ['h2', { ...process, at: NOW, since }],
    ]),
    records: [RECORD],
    seen: () => ({
      n1: { report: reportOn('n1', { host: 'h1' }), at: NOW },
      n2: { report: reportOn('n2', { host: 'h2', ...patch }), at: NOW - ago },
    }),
    leaderFor: 50_000,
    now: NOW,
    ...rest,
  };
}
const shown = (of: Hearing): string[] => Object.keys(reportsHeard(of, 'main'));
const only = (host: string, at: number): Hearing['agents'] =>
  new Map([[host, { pid: 1, started: 1, number: 1, release: '0.2.0', at, since: 50_000 }]]);

it('does not delay the status while all agents report', () => {
  expect(isAwaiting(hearing())).toBe(false);
  expect(shown(hearing())).toEqual(['n1', 'n2']);
});

it('delays the status briefly for a connected agent that has not reported to a new leader yet', () => {
  const agents = only('h1', NOW);
  expect(isAwaiting(hearing({ agents, leaderFor: 100 }))).toBe(true);
  expect(isAwaiting(hearing({ agents, leaderFor: 5_000 }))).toBe(false);
  expect(isAwaiting(hearing({ agents, leaderFor: 100, connected: new Set(['h1']) }))).toBe(false);
});

it('delays the status for a connected agent whose last report is too old', () => {
  const agents = new Map([...only('h1', NOW), ...only('h2', NOW - 3_100)]);
  expect(isAwaiting(hearing({ agents }))).toBe(true);
});

it('delays the status until a newly started agent has checked its member', () => {
  const since = NOW - 100;
  expect(isAwaiting(hearing({ since, patch: NOT_LOOKED }))).toBe(true);
  expect(isAwaiting(hearing({ since }))).toBe(false);
  expect(isAwaiting(hearing({ since: 1_000, patch: NOT_LOOKED }))).toBe(false);
});

it('omits reports that an agent sent before it was restarted', () => {
  const restarted = hearing({ since: NOW - 100, ago: 500 });
  expect(shown(restarted)).toEqual(['n1']);
  expect(isAwaiting(restarted)).toBe(true);
});

it('waits a second for a disconnected agent, then omits its reports', () => {
  const connected = new Set(['h1']);
  const lately = new Map([...only('h1', NOW), ...only('h2', NOW - 500)]);
  expect(isAwaiting(hearing({ connected, agents: lately }))).toBe(true);
  const before = new Map([...only('h1', NOW), ...only('h2', NOW - 1_500)]);
  expect(isAwaiting(hearing({ connected, agents: before }))).toBe(false);
  expect(shown(hearing({ connected, agents: before }))).toEqual(['n1']);
});
