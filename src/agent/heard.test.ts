import { expect, it } from 'vitest';
import { memberRecord, reportOn, Scene } from '../decide/group/testing/build.ts';
import type { MemberReport } from '../model/report.ts';
import { isAwaiting, reportsHeard, type Hearing } from './heard.ts';

const NOW = 100_000;
const RECORD = {
  ...new Scene().record!,
  members: { n1: memberRecord('n1', { host: 'h1' }), n2: memberRecord('n2', { host: 'h2' }) },
};
/** An agent that has just been started reports this before it has checked its member. */
const NOT_LOOKED: Partial<MemberReport> = { pid: null, incarnation: 0, state: 'starting' };

/** h1 leads; `patch` is the last report on n2 of h2, which arrived `ago` ms ago. */
function hearing(
  other: Partial<Hearing> & { ago?: number; since?: number; patch?: Partial<MemberReport> } = {},
): Hearing {
  const { ago = 0, since = 50_000, patch = {}, ...rest } = other;
  const process = { pid: 1, started: 1, number: 1 };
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
  new Map([[host, { pid: 1, started: 1, number: 1, at, since: 50_000 }]]);

it('waits for nothing while all agents report', () => {
  expect(isAwaiting(hearing())).toBe(false);
  expect(shown(hearing())).toEqual(['n1', 'n2']);
});

it('waits for the agents that a new leader has not heard yet, but not for a silent one', () => {
  const agents = only('h1', NOW);
  expect(isAwaiting(hearing({ agents, leaderFor: 100 }))).toBe(true);
  expect(isAwaiting(hearing({ agents, leaderFor: 5_000 }))).toBe(false);
  expect(isAwaiting(hearing({ agents, leaderFor: 100, connected: new Set(['h1']) }))).toBe(false);
});

it('waits for a connected agent whose last report has become too old', () => {
  const agents = new Map([...only('h1', NOW), ...only('h2', NOW - 3_100)]);
  expect(isAwaiting(hearing({ agents }))).toBe(true);
});

it('waits until an agent that has just been started has checked its member', () => {
  const since = NOW - 100;
  expect(isAwaiting(hearing({ since, patch: NOT_LOOKED }))).toBe(true);
  expect(isAwaiting(hearing({ since }))).toBe(false);
  expect(isAwaiting(hearing({ since: 1_000, patch: NOT_LOOKED }))).toBe(false);
});

it('does not show what an earlier process of the agent has reported', () => {
  const restarted = hearing({ since: NOW - 100, ago: 500 });
  expect(shown(restarted)).toEqual(['n1']);
  expect(isAwaiting(restarted)).toBe(true);
});

it('waits a second for an agent that has lost its connection, then shows it as silent', () => {
  const connected = new Set(['h1']);
  const lately = new Map([...only('h1', NOW), ...only('h2', NOW - 500)]);
  expect(isAwaiting(hearing({ connected, agents: lately }))).toBe(true);
  const before = new Map([...only('h1', NOW), ...only('h2', NOW - 1_500)]);
  expect(isAwaiting(hearing({ connected, agents: before }))).toBe(false);
  expect(shown(hearing({ connected, agents: before }))).toEqual(['n1']);
});
