import { afterEach, expect, it, vi } from 'vitest';
import { CLOCK } from '../../system/clock.ts';
import { Lifecycle } from '../../system/lifecycle.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import { Reporter } from './reporter.ts';
import { RELEASE } from '../../contract/release.ts';
import type { ReportRequest } from '../../contract/reports.ts';

let life: Lifecycle;
afterEach(() => life.stop());

interface Fixture {
  reporter: Reporter;
  sent: { id: number; request: ReportRequest }[];
  warned: string[];
  now: number;
  /** Whether a member on this host needs the lease. */
  leases: boolean;
}

function reporting(): Fixture {
  const fixture: Fixture = {
    sent: [],
    warned: [],
    now: 0,
    leases: false,
    reporter: undefined as never,
  };
  fixture.reporter = new Reporter({
    host: 'h1',
    reports: () => [],
    leases: () => fixture.leases,
    send: (id, request) => void fixture.sent.push({ id, request }),
    clock: { ...CLOCK, now: () => fixture.now },
    log: {
      ...silentLog(),
      warn: (_fields, message) => void fixture.warned.push(message),
      info: (_fields, message) => void fixture.warned.push(message),
    },
  });
  life = new Lifecycle((error) => {
    throw error;
  });
  fixture.reporter.start(life);
  return fixture;
}

const until = (what: () => void): Promise<void> =>
  vi.waitFor(what, { timeout: 60_000, interval: 5 });
const next = async (fixture: Fixture): Promise<number> => {
  const before = fixture.sent.length;
  fixture.reporter.soon();
  await until(() => expect(fixture.sent.length).toBe(before + 1));
  return fixture.sent.at(-1)!.id;
};

it('measures the age of an acknowledged report from the time when it was sent', async () => {
  const fixture = reporting();
  expect(fixture.sent).toEqual([
    {
      id: 1,
      request: {
        host: 'h1',
        release: RELEASE,
        pid: process.pid,
        started: expect.any(Number),
        number: 1,
        reports: [],
      },
    },
  ]);
  expect(fixture.reporter.acknowledgedMsAgo()).toBe(Infinity);
  fixture.now = 100;
  const second = await next(fixture);
  fixture.now = 150;
  await next(fixture);
  fixture.now = 400;
  fixture.reporter.answered(second, { known: true });
  expect(fixture.reporter.acknowledgedMsAgo()).toBe(300);
  // Unexpected and late answers are ignored.
  fixture.reporter.answered(99, { known: true });
  fixture.reporter.answered(1, { known: true });
  expect(fixture.reporter.acknowledgedMsAgo()).toBe(300);
});

it('sends another report after one was not accepted', async () => {
  const fixture = reporting();
  fixture.reporter.answered(1, { known: false });
  await until(() => expect(fixture.sent).toHaveLength(2));
  expect(fixture.reporter.acknowledgedMsAgo()).toBe(Infinity);
});

it('logs once when reports stop being accepted, and once when they are accepted again', async () => {
  const fixture = reporting();
  fixture.now = 1_000;
  await next(fixture);
  expect(fixture.warned).toEqual([]);
  fixture.now = 2_500;
  await next(fixture);
  fixture.now = 9_000;
  const last = await next(fixture);
  expect(fixture.warned).toEqual(['the leading agent does not accept reports, or there is none']);
  fixture.reporter.answered(last, { known: true });
  expect(fixture.warned[1]).toBe('the leading agent answers again');
});

it('piggybacks a report that is nearly due on other messages, unless a member needs the lease', () => {
  const fixture = reporting();
  fixture.now = 600;
  fixture.reporter.along();
  expect(fixture.sent).toHaveLength(1);
  fixture.now = 800;
  fixture.leases = true;
  fixture.reporter.along();
  expect(fixture.sent).toHaveLength(1);
  fixture.leases = false;
  fixture.reporter.along();
  fixture.reporter.along();
  expect(fixture.sent.map(({ id }) => id)).toEqual([1, 2]);
});
