import { expect, it } from 'vitest';
import type { ReportRequest } from '../../contract/reports.ts';
import { reportOn, Scene } from '../../decide/group/testing/build.ts';
import { CLOCK } from '../../system/clock.ts';
import { Decider, type DeciderOptions } from './decider.ts';

/** A decider that has led term 1 for 40 s, without a report on n1. */
function leading() {
  const { spec, record } = new Scene();
  let now = 0;
  const decider = new Decider({
    view: {
      cluster: { document: { spec: { hosts: { h1: { name: 'h1' } }, groups: { main: spec } } } },
      groups: new Map([['main', { record }]]),
    },
    usage: () => null,
    site: () => null,
    clock: { ...CLOCK, now: () => now },
  } as unknown as DeciderOptions);
  const lead = (term: number, self: boolean, ms: number): void => {
    decider.forget({ self, term });
    now += ms;
  };
  lead(1, true, 40_000);
  return { decider, lead, context: () => decider.contextOf('main')! };
}

it("goes on counting a member's absence after a lapse of the mandate, but not its silence", () => {
  const { lead, context } = leading();
  for (let lapses = 0; lapses < 2; lapses++) {
    lead(1, false, 5_000);
    lead(1, true, 15_000);
  }
  expect(context().absence('n1')).toBe(70_000);
  expect(context().silence('n1')).toBe(15_000);
});

it('begins the count again in a new term, before which another agent may have led', () => {
  const { lead, context } = leading();
  lead(1, false, 5);
  lead(2, true, 1_000);
  expect(context().absence('n1')).toBe(1_000);
});

it('begins the count again when the host reports', () => {
  const { decider, lead, context } = leading();
  lead(1, false, 5);
  lead(1, true, 1_000);
  decider.take({
    host: 'h1',
    pid: 1,
    started: 1,
    number: 1,
    reports: [reportOn('n1')],
  } as ReportRequest);
  expect(context().absence('n1')).toBe(0);
  lead(1, false, 5);
  lead(1, true, 1_000);
  expect(context().absence('n1')).toBe(1_000);
});
