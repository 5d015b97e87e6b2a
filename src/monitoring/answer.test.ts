import { describe, expect, it } from 'vitest';
import { groupStatus, memberStatus } from '../decide/cluster/testing/specs.ts';
import { down, memberSpec, reportOn, Scene } from '../decide/group/testing/build.ts';
import type { MemberReport } from '../model/report.ts';
import type { MemberSpec } from '../model/spec.ts';
import { STALL_PROBLEMS } from '../model/stall.ts';
import type { ProblemCode } from '../system/event-kinds.ts';
import { answer, type Answer } from './answer.ts';
import { CHECKS } from './checks/checks.ts';
import type { View } from './checks/view.ts';

function viewOf(
  name: string,
  patch: Partial<View> = {},
  report: Partial<MemberReport> = {},
  wanted: Partial<MemberSpec> = {},
): View {
  const { spec, record } = new Scene();
  spec.members[name] = memberSpec(name, { healthPort: 8009, ...wanted });
  return {
    cluster: 'shop',
    name,
    spec,
    record,
    status: groupStatus('main', [
      memberStatus('n1', { role: 'primary', state: 'running', lsn: '0/500' }),
      memberStatus('n2', { lsn: '0/100', receivedLsn: '0/200' }),
    ]),
    report: reportOn(name, report),
    leased: name === 'n1',
    ranMs: 100,
    heardMs: 100,
    now: 1_000_000_100,
    ...patch,
  };
}

const ask = (view: View | null, url: string, method = 'GET') =>
  answer(method, url, { view, metrics: async () => 'up 1\n' }) as Answer;
const passes = (view: View, url: string) => ask(view, url).status === 200;
const passed = (view: View) => [...CHECKS.keys()].filter((path) => passes(view, path)).join(' ');
const document = (view: View, path: string) => JSON.parse(ask(view, path).body);
const READ_ONLY = '/read-only /read-only-sync /read-only-synchronous /read-only-quorum';

describe('the checks that pass', () => {
  const { record } = new Scene();

  it('on the primary', () => {
    expect(passed(viewOf('n1'))).toBe(
      `/ /primary /master /read-write /leader ${READ_ONLY} /health /liveness /readiness`,
    );
  });

  it('on a server that accepts writes without the lease', () => {
    const view = viewOf('n1', { leased: false });
    expect(passed(view)).toBe('/health /liveness');
    expect(document(view, '/patroni').role).toBe('demoted');
  });

  it('on a replica without and with a vote', () => {
    expect(passed(viewOf('n2'))).toBe(
      '/replica /read-only /async /asynchronous /health /liveness /readiness',
    );
    expect(passed(viewOf('n2', { record: { ...record!, voters: ['n1', 'n2'] } }))).toBe(
      '/replica /read-only /quorum /read-only-quorum /health /liveness /readiness',
    );
  });

  it('on the leading member of a standby site', () => {
    const site = { ...record!, primary: 'n2', standbySite: true as const };
    expect(passed(viewOf('n2', { record: site, leased: true }))).toBe(
      `/leader /standby-leader /standby_leader ${READ_ONLY} /health /liveness /readiness`,
    );
  });

  it('on a logger, a stopped member, and one that is not created yet', () => {
    expect(passed(viewOf('n2', {}, {}, { role: 'logger' }))).toBe('/liveness');
    expect(passed(viewOf('n2', {}, down(true)))).toBe('/liveness');
    expect(passed(viewOf('n2', { record: null, report: null, status: null }))).toBe('/liveness');
  });

  it('on a replica that can miss rows', () => {
    const status = groupStatus('main', [memberStatus('n2', { missesRows: true })]);
    expect(passed(viewOf('n2', { status }))).not.toContain('/replica');
  });

  it('on a replica that is to get no reads, or is about to get new data', () => {
    expect(passed(viewOf('n2', {}, {}, { reads: false }))).toBe('/health /liveness /readiness');
    expect(passes(viewOf('n2', {}, { incarnation: 0 }), '/replica')).toBe(false);
    const draining = viewOf('n2');
    draining.record!.members['n2']!.goal = { kind: 'drain', patient: true };
    expect(passes(draining, '/replica')).toBe(false);
    const moving = viewOf('n2');
    const reclone = { kind: 'reclone', step: 'drain', cut: false, moving: true } as const;
    moving.record!.operation = { ...reclone, id: 'r', left: [], current: 'n2', drainMs: 0 };
    expect(passes(moving, '/replica')).toBe(false);
  });

  it('on a server that leaves new clients waiting, and on one that is only full', () => {
    const hangs = { ...STALL_PROBLEMS.postmaster, since: '' };
    expect(passed(viewOf('n2', {}, { problems: [hangs] }))).toBe('/liveness');
    const { unanswered: _, ...ofEarlierRelease } = hangs;
    for (const problem of [ofEarlierRelease, { ...hangs, message: 'other words' }])
      expect(passed(viewOf('n2', {}, { problems: [problem] }))).toBe('/liveness');
    const full = {
      ...ofEarlierRelease,
      message: "new clients can't connect: all connections are in use",
    };
    expect(passed(viewOf('n2', {}, { problems: [full] }))).toBe(passed(viewOf('n2')));
  });

  it('on a primary on which no client can write, and on one that admits none', () => {
    const code = 'of-a-later-release' as ProblemCode;
    const problem = { code, level: 'warning', message: '', hint: '', since: '' } as const;
    const view = viewOf('n1', {}, { problems: [{ ...problem, stops: 'writes' }] });
    expect(passed(view)).toBe(`${READ_ONLY} /health /liveness /readiness`);
    expect(document(view, '/patroni').role).toBe('primary');
    for (const name of ['n1', 'n2'])
      expect(passed(viewOf(name, {}, { problems: [{ ...problem, stops: 'logins' }] }))).not.toMatch(
        /primary|leader|replica|read-only|health/,
      );
  });

  it('while the agent hangs', () => {
    expect(passed(viewOf('n2', { ranMs: 10_000 }))).toBe('');
  });
});

describe('parameters', () => {
  it.each([
    ['/replica?lag=1024', true],
    ['/replica?lag=1023', false],
    ['/replica?lag=1kB', true],
    ['/replica?lag=0.5kb', false],
    ['/replica?lag=0.5K', false],
    ['/replica/?lag=0', false],
    ['/replica?lag=much', true],
    ['/read-only?lag=0', false],
    ['/readiness?lag=800', false],
    ['/readiness?lag=800&mode=write', true],
    ['/replica?replication_state=streaming', true],
    ['/replica?replication_state=in+archive+recovery', false],
    ['/replica?tag_zone=east&tag_spare=True', true],
    ['/replica?tag_zone=East', false],
    ['/replica?tag_other=undefined', false],
    ['/replica?tag_constructor=null', false],
  ])('%s passes: %s', (url, expected) => {
    const tags = { zone: 'east', spare: 'true' };
    expect(passes(viewOf('n2', {}, { received: '0/200' }, { tags }), url)).toBe(expected);
  });

  it('ignore tags for the primary, except in /read-only', () => {
    expect(passes(viewOf('n1'), '/primary?tag_zone=east')).toBe(true);
    expect(passes(viewOf('n1'), '/read-only?tag_zone=east')).toBe(false);
  });

  it('do not take an unknown lag for none', () => {
    const cutOff = viewOf('n2', { heardMs: 60_000 }, { streamingFrom: null });
    expect([passes(cutOff, '/replica'), passes(cutOff, '/replica?lag=1TB')]).toEqual([true, false]);
    expect(passes(viewOf('n2', { heardMs: 60_000 }), '/replica?lag=0')).toBe(true);
  });
});

describe('documents', () => {
  it('/patroni has integers for positions and versions', () => {
    const server = {
      startedAt: '2026-01-02T03:04:05+00:00',
      replayedAt: null,
      replayPaused: false,
    };
    const release = { runs: '18.4', installed: '18.4' };
    expect(
      document(
        viewOf(
          'n2',
          {},
          { server, release },
          { promote: false, tags: { rack: '1', fast: 'true', zone: '01' } },
        ),
        '/patroni',
      ),
    ).toEqual({
      state: 'running',
      role: 'replica',
      postmaster_start_time: '2026-01-02 03:04:05+00:00',
      server_version: 180004,
      xlog: {
        received_location: 256,
        replayed_location: 256,
        replayed_timestamp: null,
        paused: false,
      },
      timeline: 1,
      replication_state: 'streaming',
      dcs_last_seen: 1_000_000,
      tags: { nofailover: true, rack: 1, fast: true, zone: '01' },
      database_system_identifier: '7',
      patroni: { version: '4.1.0', scope: 'shop/main', name: 'n2' },
    });
  });

  it('/cluster has texts for positions, and names no leader while the host is cut off', () => {
    const { members } = document(viewOf('n2'), '/cluster');
    expect(members).toMatchObject([
      { name: 'n1', role: 'leader', state: 'running', host: '127.0.0.1', port: 5432 },
      {
        role: 'replica',
        state: 'streaming',
        api_url: 'http://127.0.0.1:8009/patroni',
        lsn: '0/100',
        lag: 1024,
        receive_lag: 768,
      },
      { name: 'n3', state: 'unknown', lsn: 'unknown', lag: 'unknown' },
    ]);
    expect(ask(viewOf('n2', { heardMs: 60_000 }), '/cluster').body).not.toContain('leader');
    expect(document(viewOf('n2', { heardMs: 60_000 }), '/patroni').cluster_unlocked).toBe(true);
  });

  it("show none of PostgreSQL's settings", () => {
    const view = viewOf('n1');
    view.spec.settings['archive_command'] = 'secret';
    for (const path of ['/patroni', '/cluster', '/config', '/history'])
      expect(ask(view, path)).toMatchObject({
        status: 200,
        body: expect.not.stringContaining('secret'),
      });
  });
});

it('refuses everything else', async () => {
  const view = viewOf('n1');
  const status = (...request: [string, string?]) => ask(view, ...request).status;
  expect([status('/other'), status('/primary/x'), status('/v1/status')]).toEqual([503, 503, 503]);
  expect([status('/../primary'), status('/%2e%2E/x'), status('*')]).toEqual([400, 400, 400]);
  expect([status('/switchover', 'POST'), status('/config', 'PATCH')]).toEqual([405, 405]);
  expect(ask(null, '/primary').status).toBe(404);
  expect(await ask(null, '/metrics')).toMatchObject({ status: 200, body: 'up 1\n' });
});
