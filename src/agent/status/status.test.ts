import { describe, expect, it } from 'vitest';
import { memberRecord, memberSpec, Scene } from '../../decide/group/testing/build.ts';
import { sharingReasons } from '../../decide/group/sharing.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { ROUTER } from '../../manifest/defaults.ts';
import type { ArchiveReport, RouterReport } from '../../model/report.ts';
import { tenureOf } from '../../members/router/tenure.ts';
import { statusOf } from './status.ts';
import type { StatusInput } from './input.ts';
import { clusterSpec } from '../../decide/cluster/testing/specs.ts';

/** The cluster status that the leading agent h1 computes for the scene. */
function statusAt(
  scene: Scene,
  patch: Partial<StatusInput> = {},
  stopped = false,
  groups: ClusterDocument['spec']['groups'] = { main: scene.spec },
): ReturnType<typeof statusOf> {
  const { seen } = scene.input();
  const spec = { ...clusterSpec(['h1', 'h2'], []), volumes: {}, groups };
  const document: ClusterDocument = { id: 'id', manifest: '', stopped, spec };
  return statusOf({
    cluster: 'shop',
    document,
    records: new Map(scene.record === null ? [] : [['main', scene.record]]),
    seen: () => seen,
    agents: [
      { host: 'h1', address: '127.0.0.1', port: 7400 },
      { host: 'h2', address: '127.0.0.1', port: 7401 },
    ],
    site: null,
    heard: new Map([['h2', { at: scene.now, pid: 22 }]]),
    leader: { host: 'h1', pid: 11 },
    voters: ['h1', 'h2'],
    release: () => '0.1.0',
    settled: () => true,
    volumes: [],
    engine: { version: '18.4', source: 'embedded' },
    now: scene.now,
    ...patch,
  });
}
const group = (status: ReturnType<typeof statusOf>) => status.groups[0]!;

describe('the status of a group', () => {
  it('is healthy while all members stream, and shows their current roles', () => {
    const status = statusAt(new Scene());
    expect(group(status)).toMatchObject({ state: 'healthy', reason: '', primary: 'n1', term: 1 });
    expect(group(status).members.map(({ name, role, state }) => [name, role, state])).toEqual([
      ['n1', 'primary', 'running'],
      ['n2', 'replica', 'streaming'],
      ['n3', 'replica', 'streaming'],
    ]);
    expect(status.agents).toMatchObject([
      { host: 'h1', state: 'leader', pid: 11 },
      { host: 'h2', state: 'follower', pid: 22, release: '0.1.0' },
    ]);
  });

  it('is not healthy before a login through its routers has passed', () => {
    const scene = new Scene();
    const main = {
      ...scene.spec,
      router: { ...ROUTER, ports: { rw: 6432, ro: null, split: null } },
    };
    const heard = new Map(['h1', 'h2'].map((host) => [host, { at: scene.now, pid: 11 }]));
    const withRouters = (more: Partial<RouterReport>) => {
      const router = () => ({ group: 'main', pid: 5, error: null, ...more });
      return group(statusAt(scene, { router, heard }, false, { main }));
    };
    expect(withRouters({}).state).toBe('healthy');
    const { state, reasons } = withRouters({ unchecked: true });
    expect([state, reasons![0]!.message]).toEqual([
      'degraded',
      'nothing is known about the router on h1: the agent of h1 has not reported on it yet',
    ]);

    const before = tenureOf(withRouters({}));
    expect(withRouters({ tenure: before }).state).toBe('healthy');
    scene.report('n1', { pid: 4711 });
    for (const error of [null, { code: 'timed-out', message: 'no answer' } as const])
      expect(withRouters({ tenure: before, error }).reasons![0]!.code).toBe('router-unknown');
    expect(withRouters({ tenure: tenureOf(withRouters({})) }).state).toBe('healthy');
  });

  it('drops the complaint about a former upstream', () => {
    const errors = ['n1', 'n3'].map((name) => {
      const message = `${name} does not listen at 127.0.0.1:5432`;
      const scene = new Scene().report('n2', { error: { code: 'host-unreachable', message } });
      return group(statusAt(scene)).members[1]!.error?.code;
    });
    expect(errors).toEqual(['host-unreachable', undefined]);
  });

  it('stays healthy during an automatic reclone, unless that fails', () => {
    const scene = new Scene();
    scene.shares = { n2: 0.9 };
    scene.wait(61_000);
    scene.decide(2_000);
    scene.report('n2', { state: 'attaching', pid: null, streamingFrom: null }).decide();
    expect(group(statusAt(scene))).toMatchObject({
      state: 'healthy',
      operation: 'reclone: n2 (attach)',
    });
    scene.report('n2', { error: { code: 'volume-full', message: 'no room' } });
    expect(group(statusAt(scene)).state).toBe('degraded');
  });

  it('says why a replica that has drifted is not recloned', () => {
    const scene = new Scene().report('n2', { hasGuests: true });
    scene.shares = { n2: 0.9 };
    const message =
      'n2 has 90 % of its data to itself, and is not recloned, because a backup or a foreign WAL receiver reads from it';
    const status = statusAt(scene, { sharing: () => sharingReasons(scene.context()) });
    expect(group(status)).toMatchObject({
      state: 'healthy',
      reasons: [{ code: 'sharing-lost', message }],
    });
  });

  it('has endpoints, which are also those of the cluster if there is only one group', () => {
    const scene = new Scene();
    expect(statusAt(scene).endpoints).toEqual(group(statusAt(scene)).endpoints);
    const both = { main: scene.spec, other: { ...scene.spec, name: 'other', members: {} } };
    const status = statusAt(scene, {}, false, both);
    expect(status.endpoints).toEqual({ rw: null, ro: null, split: null });
    expect(status.groups.map(({ endpoints }) => endpoints.rw)).toEqual([
      'postgresql://127.0.0.1:5432,127.0.0.1:5433,127.0.0.1:5434/postgres?target_session_attrs=read-write&connect_timeout=5',
      null,
    ]);
  });

  it('shows a pause, and the hosts that have not confirmed it', () => {
    const scene = new Scene().maintain({ kind: 'pause', group: 'main', at: 'noon' });
    scene.report('n1', { pausedSince: 'noon' }).report('n2', { pausedSince: 'noon' });
    scene.report('n3', { pausedSince: 'yesterday' });
    expect(statusAt(scene).paused).toEqual({ since: 'noon', unconfirmed: ['h1'] });
    expect(statusAt(scene.report('n3', { pausedSince: 'noon' })).paused?.unconfirmed).toEqual([]);
    expect(group(statusAt(scene)).state).toBe('healthy');
  });

  it('names the stopped member that an election waits for', () => {
    const scene = new Scene();
    Object.assign(scene.spec, { storage: 'local', volume: null });
    scene.maintain({ kind: 'stop', group: 'main', member: 'n3', force: false, at: 'noon' });
    expect(group(statusAt(scene))).toMatchObject({
      state: 'degraded',
      reason: 'n3 is stopped on request',
    });
    scene.report('n1', { pid: null, ready: false, cleanStop: false }).decide();
    scene.record!.promotion!.source = 'n3';
    expect(group(statusAt(scene)).reason).toMatch(/n3 has the most WAL.*`pgorbit start n3`/);
  });

  it('is degraded while a replica does not stream, and says which', () => {
    const scene = new Scene().report('n2', { state: 'catching-up', streamingFrom: null });
    expect(group(statusAt(scene))).toMatchObject({
      state: 'degraded',
      reason: 'n2 is catching-up (it connects when it has replayed its WAL, and is at 0/100)',
    });
  });

  it('is degraded by a problem that a user must fix, but not by one that may be intended', () => {
    const problem = {
      code: 'replay-paused' as const,
      level: 'warning' as const,
      message: 'replay is paused',
      hint: 'resume it',
      since: '2026-01-01T00:00:00.000Z',
    };
    const scene = new Scene().report('n2', { problems: [{ ...problem, level: 'info' }] });
    expect(group(statusAt(scene))).toMatchObject({ state: 'healthy', reason: '' });
    scene.report('n2', { problems: [problem] });
    expect(group(statusAt(scene))).toMatchObject({
      state: 'degraded',
      reason: 'n2: replay is paused',
    });
    expect(group(statusAt(scene)).members[1]).toMatchObject({ problems: [problem] });
  });

  it('shows a replica without an upstream connection as catching up', () => {
    const scene = new Scene().report('n2', { streamingFrom: null });
    expect(group(statusAt(scene)).members[1]).toMatchObject({ name: 'n2', state: 'catching-up' });
  });

  it('shows the upstream of a standby, and the WAL that its slot retains', () => {
    const scene = new Scene();
    scene.spec.members['n3'] = memberSpec('n3', { role: 'standby', source: 'n2' });
    scene.record!.members['n3'] = memberRecord('n3', { role: 'standby', joined: false });
    scene.report('n3', { streamingFrom: null });
    scene.decide();
    scene.cascades['n3'] = 'n2';
    scene.report('n3', { streamingFrom: 'x:1' }).report('n2', { retained: { pgorbit_n3: 4096 } });
    scene.decide();
    const members = group(statusAt(scene)).members.map(
      ({ name, state, upstream, retainedBytes }) => ({ name, state, upstream, retainedBytes }),
    );
    expect(members).toEqual([
      { name: 'n1', state: 'running', upstream: null, retainedBytes: null },
      { name: 'n2', state: 'streaming', upstream: 'n1', retainedBytes: null },
      { name: 'n3', state: 'streaming', upstream: 'n2', retainedBytes: 4096 },
    ]);
  });

  it('says that nothing is known about a member, and is down only when its host counts as lost', () => {
    const scene = new Scene(['n1']);
    const after = (ms: number) => group(statusAt(scene, { silentMs: () => ms }));
    scene.report('n1', { state: 'starting', pid: null, ready: false, incarnation: 0 });
    expect(after(0)).toMatchObject({ state: 'degraded', members: [{ state: 'unknown' }] });
    delete scene.reports['n1'];
    const reason = 'nothing is known about the primary n1: the agent of h1 does not report';
    expect(after(3_500)).toMatchObject({ state: 'degraded', reason });
    expect(after(60_000)).toMatchObject({ state: 'down', reason });
  });

  it('shows the progress of archiving, and is degraded while archiving fails', () => {
    const scene = new Scene();
    expect(group(statusAt(scene)).archive).toBe(null);
    scene.spec.archive = { to: '/srv/wal', source: null, flushMs: 1000, hosts: null };
    expect(group(statusAt(scene)).archive).toMatchObject({
      to: '/srv/wal',
      host: null,
      state: 'unknown',
      lsn: null,
    });
    scene.decide();
    const said: ArchiveReport = {
      group: 'main',
      host: 'h1',
      epoch: 1,
      pid: 9,
      state: 'streaming',
      source: 'n1',
      timeline: 1,
      lsn: '0/80',
      segment: 'S',
      behindMs: 700,
      error: null,
      gap: null,
    };
    const shown = (patch: Partial<ArchiveReport> = {}) =>
      group(statusAt(scene, { archive: () => ({ ...said, ...patch }) }));
    expect(shown()).toMatchObject({
      state: 'healthy',
      archive: { host: 'h1', pid: 9, state: 'streaming', lsn: '0/80', lagBytes: 0x80, lagMs: 700 },
    });
    expect(shown({ lsn: '0/100' }).archive).toMatchObject({ lagBytes: 0, lagMs: 0 });
    expect(
      shown({ state: 'waiting', error: { code: 'volume-full', message: 'no room' } }),
    ).toMatchObject({ state: 'degraded', reason: 'WAL is not archived: no room' });
    // A report from an earlier epoch is ignored.
    expect(shown({ epoch: 0 }).archive).toMatchObject({ host: 'h1', state: 'unknown', lsn: null });

    // After one host has failed, the next one has to succeed first.
    scene.record!.archive!.attempts = 1;
    for (const patch of [{ epoch: 0 }, { state: 'stopped' as const }])
      expect(shown(patch)).toMatchObject({
        state: 'degraded',
        reason: 'WAL is not archived: the last host could not use /srv/wal, and h1 is trying now',
      });
    expect(shown().state).toBe('healthy');
  });

  it('is healthy on a standby site while the group follows the other site', () => {
    const scene = new Scene();
    const endpoint = { member: 'p1', address: '10.0.0.1', port: 5432, site: 'other' };
    const upstream = { endpoint, writable: true, systemIdentifier: '7', timelines: [], newest: 1 };
    scene.site = {
      role: 'standby',
      side: 0,
      handOver: null,
      handedOver: true,
      peerSlot: null,
      name: 'site:shop',
      slot: 'pgorbit_site_shop',
      end: null,
      upstream,
    };
    scene.report('n1', {
      inRecovery: true,
      state: 'streaming',
      received: '0/100',
      streamingFrom: '10.0.0.1:5432',
    });
    scene.decide();
    Object.assign(scene.cascades, { n2: 'n1', n3: 'n1' });
    const peer = {
      cluster: 'other',
      role: 'primary' as const,
      epoch: 2,
      contactMs: 5,
      answers: true,
      writable: true,
    };
    const site = {
      role: 'standby' as const,
      epoch: 2,
      peer,
      handOver: null,
      note: null,
      groups: [],
    };
    const status = statusAt(scene, { site });
    expect(status.site).toEqual(site);
    expect(group(status)).toMatchObject({ state: 'healthy', primary: null, reason: '' });
    expect(group(status).members).toMatchObject([
      { name: 'n1', role: 'replica', state: 'streaming', upstream: 'other/p1', lagBytes: null },
      { name: 'n2', upstream: 'n1' },
      { name: 'n3', upstream: 'n1' },
    ]);
    expect(
      group(statusAt(scene, { site: { ...site, peer: { ...peer, answers: false } } })),
    ).toMatchObject({ state: 'degraded', reason: 'other does not answer' });
    scene.report('n1', { pid: null, state: 'stopped' });
    expect(group(statusAt(scene, { site }))).toMatchObject({
      state: 'down',
      reason: 'n1, which follows other, is stopped',
    });
  });

  it('is down if the primary is down, and says why', () => {
    const scene = new Scene().report('n1', {
      state: 'failed',
      pid: null,
      ready: false,
      error: { code: 'port-in-use', message: 'port 5432 is taken' },
    });
    expect(group(statusAt(scene))).toMatchObject({
      state: 'down',
      reason: 'the primary n1 does not accept writes: port 5432 is taken',
    });
  });

  it("is not down when only the primary's agent is gone", () => {
    const scene = new Scene();
    const { n1: _, ...others } = scene.input().seen;
    expect(group(statusAt(scene, { seen: () => others }))).toMatchObject({
      state: 'degraded',
      reason: expect.stringContaining('its primary n1 is still running'),
    });
  });

  it('is degraded until a changed manifest is processed, and down after `pgorbit down`', () => {
    expect(group(statusAt(new Scene(), { settled: () => false }))).toMatchObject({
      state: 'degraded',
      reason: 'the manifest has just been changed',
    });
    expect(group(statusAt(new Scene(), {}, true))).toMatchObject({
      state: 'down',
      reason: expect.stringContaining('pgorbit down'),
    });
  });

  describe('with commit: quorum', () => {
    /** n1 and n2 hold data, n3 is a logger, n4 a standby; n1 is the primary of term 7. */
    function quorum(): Scene {
      const scene = new Scene(['n1', 'n2', 'n3', 'n4']);
      scene.spec = { ...scene.spec, commit: 'quorum', storage: 'local', volume: null };
      for (const [name, role] of [
        ['n3', 'logger'],
        ['n4', 'standby'],
      ] as const) {
        scene.spec.members[name]!.role = role;
        scene.record!.members[name]!.role = role;
      }
      Object.assign(scene.record!, { term: 7, voters: ['n1', 'n2', 'n3'] });
      const followers = ['n2', 'n3', 'n4'].map((name) => ({
        name,
        term: 7,
        replay: name === 'n3' ? null : '0/100',
        flush: '0/200',
        synchronous: name !== 'n4',
      }));
      scene
        .report('n1', { lsn: '0/300', followers })
        .report('n3', { lsn: null, received: '0/200' });
      return scene;
    }
    /** The group's status from the reports as they are. statusAt() would add followers to them. */
    const statusOfScene = (scene: Scene) =>
      group(
        statusAt(scene, {
          seen: () =>
            Object.fromEntries(
              Object.entries(scene.reports).map(([name, report]) => [
                name,
                { report, at: scene.now },
              ]),
            ),
        }),
      );
    const promise = (scene: Scene) => {
      Object.assign(scene.record!, {
        term: 8,
        primary: null,
        promotion: {
          phase: 'promise',
          candidate: 'n2',
          timeline: 2,
          catchUp: null,
          atLeast: null,
          predecessors: [{ member: 'n1', host: 'h1' }],
          planned: false,
          attempts: 0,
          operation: null,
        },
      });
      delete scene.reports['n1'];
      return scene.report('n2', { promised: { term: 8, timeline: 1, lsn: '0/200' } });
    };

    it('shows the voters, which of them acknowledge, and the position of a logger', () => {
      const status = statusOfScene(quorum());
      expect(status).toMatchObject({ state: 'healthy', reason: '' });
      expect(
        status.members.map((member) => [
          member.name,
          member.role,
          member.voter,
          member.synchronous,
          member.lsn,
          member.lagBytes,
        ]),
      ).toEqual([
        ['n1', 'primary', true, false, '0/300', 0],
        ['n2', 'replica', true, true, '0/100', 0x200],
        ['n3', 'logger', true, true, '0/200', 0x100],
        ['n4', 'standby', false, false, '0/100', 0x200],
      ]);
    });

    it('names a host without which the voters are no majority', () => {
      const scene = quorum();
      scene.spec.members['n2']!.host = 'h2';
      expect(statusOfScene(scene).reasons).toMatchObject([
        { code: 'voters-together', message: expect.stringContaining('if h1 is lost') },
      ]);
    });

    it('says that nobody votes on a standby site', () => {
      const scene = quorum();
      scene.record!.standbySite = true;
      expect(statusOfScene(scene).members.map((member) => member.voter)).toEqual([
        false,
        false,
        false,
        false,
      ]);
    });

    it('is degraded while a member does not vote yet, or the voters change', () => {
      const scene = quorum();
      scene.record!.voters = ['n1', 'n2'];
      expect(statusOfScene(scene)).toMatchObject({
        state: 'degraded',
        reason: 'n3 does not vote yet: it lacks 256 bytes of WAL',
      });
      scene.record!.voterChange = { number: 1, to: ['n1', 'n2', 'n3'], lsn: null };
      expect(statusOfScene(scene).reason).toContain('the voters change to n1, n2, n3');
      scene.record!.voters = [];
      scene.record!.voterChange = null;
      scene.spec = { ...scene.spec, members: { n1: scene.spec.members['n1']! } };
      scene.record!.members = { n1: scene.record!.members['n1']! };
      expect(statusOfScene(scene)).toMatchObject({
        state: 'degraded',
        reason: expect.stringContaining('commits do not wait for a quorum yet'),
      });
    });

    it('is degraded with one of three voters gone, and down when no commit can be acknowledged', () => {
      const scene = quorum();
      const [n2, , n4] = scene.reports['n1']!.followers;
      scene.report('n1', { followers: [n2!, n4!] }).report('n3', { state: 'failed', pid: null });
      expect(statusOfScene(scene)).toMatchObject({ state: 'degraded', reason: 'n3 is failed' });
      scene.report('n1', { followers: [{ ...n2!, term: 6 }] });
      expect(statusOfScene(scene)).toMatchObject({
        state: 'down',
        reason:
          'no commit is acknowledged: n1 waits for 1 of n2, n3, and none streams; reads still work; n3 is failed',
      });
    });

    it('shows the progress of an election, and which promises are missing', () => {
      const scene = promise(quorum());
      expect(statusOfScene(scene)).toMatchObject({
        state: 'down',
        reason:
          'a primary is being elected in term 8: 2 of the voters n1, n2, n3 must promise (so far: n2); n1 does not answer, and n3 has not promised yet; without a majority nobody may be promoted',
      });
      delete scene.reports['n3'];
      expect(statusOfScene(scene).reason).toContain(
        '; n1 does not answer, and n3 does not answer; without a majority nobody may be promoted',
      );
      Object.assign(scene.record!.promotion!, { phase: 'promote' });
      expect(statusOfScene(scene).reason).toBe('n2 is being promoted in term 8');
      Object.assign(scene.record!.promotion!, { attempts: 2 });
      expect(statusOfScene(scene).reason).toBe(
        'n2 is being promoted in term 8; 2 tries have failed, as `pgorbit events` tells',
      );
    });

    it('leaves loggers and standbys out of the endpoints', () => {
      expect(statusAt(quorum()).endpoints.rw).toBe(
        'postgresql://127.0.0.1:5432,127.0.0.1:5433/postgres?target_session_attrs=read-write&connect_timeout=5',
      );
    });
  });

  it("computes the lag of a replica relative to the primary's WAL position", () => {
    const scene = new Scene().report('n1', { lsn: '0/300' }).report('n2', { lsn: '0/100' });
    expect(group(statusAt(scene)).members[1]?.lagBytes).toBe(0x200);
  });

  it('does not count the idle time before a write as lag', () => {
    const sender = { sent: '0/300', written: '0/300', writeMs: 1, flushMs: 1, replayMs: 12_999.5 };
    const scene = new Scene()
      .report('n1', {
        lsn: '0/300',
        received: null,
        followers: [{ name: 'n2', term: 1, flush: '0/300', replay: '0/100', synchronous: false }],
        activity: {
          writes: 0,
          commits: 0,
          rollbacks: 0,
          maxConnections: 9,
          senders: { n2: sender },
        },
      })
      .report('n2', { lagMs: 72_000 });
    expect(group(statusAt(scene)).members[1]?.lagMs).toBe(13_000);
  });

  it('does not give a lag of 0 ms to a replica that gets no WAL', () => {
    const scene = new Scene()
      .report('n2', { lagMs: 0, streamingFrom: null })
      .report('n3', { lagMs: 0 });
    expect(group(statusAt(scene)).members.map(({ lagMs }) => lagMs)).toEqual([0, null, 0]);
  });
});
