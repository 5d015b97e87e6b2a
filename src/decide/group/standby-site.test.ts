import { describe, expect, test } from 'vitest';
import { BAD_DATA } from '../../model/repair.ts';
import { FRESH_MS } from './context.ts';
import { Scene, down, memberSpec } from './testing/build.ts';
import type { SiteUpstream, SiteView } from './site-view.ts';

const upstream = (patch: Partial<SiteUpstream> = {}): SiteUpstream => ({
  endpoint: { member: 'n1', address: '10.0.0.1', port: 5432, site: 'b' },
  writable: true,
  systemIdentifier: '7',
  timelines: [],
  newest: 1,
  ...patch,
});
const view = (patch: Partial<SiteView> = {}): SiteView => ({
  role: 'standby',
  side: 0,
  handOver: null,
  handedOver: false,
  peerSlot: null,
  name: 'site:a',
  slot: 'pgorbit_site_a',
  end: null,
  upstream: upstream(),
  ...patch,
});

/** A standby site on which all members stream. n1 is the leader: it follows the other site. */
function standby(patch: Partial<SiteView> = {}): Scene {
  const scene = new Scene();
  scene.site = view({ handedOver: true, ...patch });
  scene.report('n1', {
    inRecovery: true,
    state: 'streaming',
    received: '0/100',
    streamingFrom: '10.0.0.1:5432',
    reached: 'follow',
    goalTerm: 2,
  });
  scene.report('n2', { goalTerm: 2 }).report('n3', { goalTerm: 2 });
  scene.decide();
  return scene;
}

describe('a group on a standby site', () => {
  test.each(['n1', 'n2'])(
    'reinitializes %s on request, while the other site has a primary',
    (member) => {
      const request = { kind: 'reinit', group: 'main', member } as const;
      const alone = standby({ upstream: upstream({ writable: false }) });
      expect(() => alone.ask(request)).toThrow(/other site has no running primary/);
      const scene = standby();
      scene.cascades = { n2: 'n1', n3: 'n1' };
      const incarnation = scene.member(member).incarnation + 1;
      scene.ask(request);
      expect(scene.decide().members[member]).toMatchObject({
        incarnation,
        goal: { kind: 'follow' },
      });
      expect(scene.report(member, { incarnation }).decide().results).toMatchObject([{ ok: true }]);
    },
  );

  test('is never created with initdb, but copied once the group on the other site is known', () => {
    const scene = new Scene();
    scene.record = null;
    scene.reports = {};
    scene.site = view({ upstream: null });
    expect(() => scene.decide()).toThrow(/no record/);
    scene.record = null;
    scene.site = view();
    expect(scene.decide()).toMatchObject({
      systemIdentifier: '7',
      primary: 'n1',
      standbySite: true,
      term: 1,
    });
    expect(scene.member('n1').goal).toEqual({
      kind: 'follow',
      upstream: upstream().endpoint,
      slot: 'pgorbit_site_a',
      name: 'site:a',
    });
  });

  test('has one member that follows the other site, and others that follow that member', () => {
    const scene = standby();
    expect(scene.member('n1').goal).toMatchObject({
      kind: 'follow',
      upstream: { member: 'n1', site: 'b' },
      slots: ['pgorbit_n2', 'pgorbit_n3'],
    });
    expect(scene.member('n2').goal).toMatchObject({
      kind: 'follow',
      upstream: { member: 'n1', port: 5432 },
      slot: 'pgorbit_n2',
      name: 'n2@2',
      rewindFrom: upstream().endpoint,
    });
  });

  test('replaces a failed leader without promoting any member', () => {
    const scene = standby();
    scene.report('n1', { ...down(false), goalTerm: 2 });
    expect(scene.wait(2_000)).toMatchObject({ primary: 'n1', promotion: null });
    expect(scene.decide(2_000)).toMatchObject({
      primary: 'n2',
      promotion: null,
      term: 3,
      standbySite: true,
    });
    expect(scene.member('n2').goal).toMatchObject({ upstream: { site: 'b' }, name: 'site:a' });
  });

  test('replaces a leader with a silent agent only if no member streams from it', () => {
    const scene = standby();
    scene.quiet('n1');
    expect(scene.decide(6_000).primary).toBe('n1');
    scene.report('n2', { streamingFrom: null }).report('n3', { streamingFrom: null });
    expect(scene.decide(100).primary).toBe('n2');
  });

  test('waits for a leader whose data are being copied or rewound', () => {
    const scene = standby();
    scene.report('n1', { ...down(false), state: 'attaching', goalTerm: 2 });
    expect(scene.wait(60_000).primary).toBe('n1');
  });

  test('reinitializes a leader that has diverged for 30 s, but only while the other site has a primary', () => {
    const scene = standby();
    const error = { code: 'postgres-failed', message: 'x', ...BAD_DATA } as const;
    scene.report('n1', { streamingFrom: null, error });
    scene.site = view({ upstream: upstream({ writable: false }) });
    scene.wait(600_000);
    expect(scene.member('n1').incarnation).toBe(1);
    scene.site = view();
    scene.wait(29_000);
    expect(scene.member('n1').incarnation).toBe(1);
    scene.decide(2_000);
    expect(scene.member('n1')).toMatchObject({ incarnation: 2, reinitMethod: 'rewind' });
  });

  test.each([
    [{}, undefined],
    [{ lossyTimeline: 1 }, 1],
  ])('keeps commits after a fork only if they may have been acknowledged: %o', (loss, kept) => {
    const scene = standby();
    scene.report('n1', { streamingFrom: null, lsn: '0/300', received: '0/300' });
    const timelines = [{ timeline: 3, begin: '0/200' }];
    scene.site = view({ upstream: upstream({ timelines, newest: 3, ...loss }) });
    scene.decide();
    expect([scene.member('n1').incarnation, scene.member('n1').kept?.incarnation]).toEqual([
      2,
      kept,
    ]);
  });

  test('rewinds members with WAL from after a fork on the other site', () => {
    const scene = standby();
    scene.report('n1', { streamingFrom: null, lsn: '0/300', received: '0/300' });
    scene.site = view({
      upstream: upstream({ timelines: [{ timeline: 3, begin: '0/200' }], newest: 3 }),
    });
    expect(scene.decide().timelines).toEqual([{ timeline: 3, begin: '0/200' }]);
    expect(scene.member('n1')).toMatchObject({
      incarnation: 2,
      reinitMethod: 'rewind',
      joined: false,
    });
  });

  test('refuses a switchover and a promotion', () => {
    const scene = standby();
    for (const request of [
      { kind: 'switchover', group: 'main', to: null },
      { kind: 'promote', group: 'main', member: 'n2', force: true },
    ] as const) {
      expect(() => scene.ask(request)).toThrow(/standby site/);
    }
  });
});

describe('a group whose site becomes the standby site', () => {
  test('postpones a pending initdb until the site is the primary site again', () => {
    const scene = new Scene(['n1']);
    scene.record = { ...scene.record!, systemIdentifier: null, primary: null, term: 0 };
    scene.site = view({ upstream: null });
    scene.decide();
    expect(scene.member('n1').goal).toEqual({ kind: 'stop' });
    scene.site = view({ role: 'primary' });
    scene.report('n1', { reached: null });
    scene.decide();
    expect(scene.member('n1').goal).toEqual({ kind: 'create' });
  });

  test('follows without reinitialization after a hand-over', () => {
    const scene = new Scene();
    scene.site = view({
      handedOver: true,
      peerSlot: 'pgorbit_site_b',
      upstream: upstream({ writable: false }),
    });
    scene.report('n1', down(true));
    expect(scene.decide()).toMatchObject({ standbySite: true, primary: 'n1', term: 2, voters: [] });
    expect(scene.member('n1')).toMatchObject({
      incarnation: 1,
      joined: true,
      goal: { kind: 'follow', slots: ['pgorbit_n2', 'pgorbit_n3', 'pgorbit_site_b'] },
    });
  });

  test('stops its primary if there was no hand-over, and rewinds it once the other site has a primary', () => {
    const scene = new Scene();
    scene.site = view({ upstream: upstream({ writable: false }) });
    scene.decide();
    expect(scene.member('n1')).toMatchObject({
      incarnation: 2,
      reinitMethod: 'rewind',
      joined: false,
      goal: { kind: 'stop' },
    });
    expect(scene.member('n2')).toMatchObject({ incarnation: 1, joined: true });
    scene.site = view();
    scene.decide();
    expect(scene.member('n1').goal).toMatchObject({ kind: 'follow', upstream: { site: 'b' } });
  });

  test.each([
    [{ timeline: 1, lsn: '0/500' }, 2],
    [{ timeline: 4, lsn: '0/100' }, 2],
    [{ timeline: 1, lsn: '0/100' }, 1],
  ])("compares a logger's WAL up to %o with the other site's history", (end, incarnation) => {
    const scene = new Scene();
    scene.spec = { ...scene.spec, storage: 'local', volume: null };
    scene.spec.members['n3']!.role = scene.member('n3').role = 'logger';
    scene.site = view();
    scene.decide();
    scene.report('n3', { goalTerm: 2, promised: { term: 2, ...end } }).decide();
    expect(scene.member('n3').goal.kind === 'follow').toBe(end.timeline === 4);
    scene.site = view({ upstream: upstream({ timelines: [{ timeline: 3, begin: '0/100' }] }) });
    scene.decide();
    expect(scene.member('n3')).toMatchObject({ incarnation, goal: { kind: 'follow' } });
    expect(scene.member('n3').kept !== undefined).toBe(incarnation === 2);
  });

  test('abandons a promotion in progress', () => {
    const scene = new Scene();
    scene.spec = { ...scene.spec, storage: 'local', volume: null };
    scene.report('n1', down(false));
    expect(scene.decide().promotion).not.toBeNull();
    scene.site = view();
    expect(scene.decide()).toMatchObject({ promotion: null, standbySite: true });
    expect(
      Object.values(scene.record!.members).some(
        ({ goal }) => goal.kind === 'promote' || goal.kind === 'primary' || goal.kind === 'promise',
      ),
    ).toBe(false);
  });
});

describe('while a site hands over, a group', () => {
  const handingOver = (handOver: SiteView['handOver']): SiteView =>
    view({
      role: 'primary',
      side: 1,
      handOver,
      peerSlot: 'pgorbit_site_b',
      upstream: null,
    });

  test('runs a checkpoint and stops its primary, and does not fail over', () => {
    const scene = new Scene();
    scene.site = handingOver('checkpoint');
    scene.decide();
    expect(scene.member('n1').goal).toEqual({ kind: 'checkpoint' });
    scene.site = { ...scene.site, handOver: 'stop' };
    scene.decide();
    expect(scene.member('n1').goal).toEqual({ kind: 'stop' });
    scene.report('n1', { ...down(false) });
    expect(scene.wait(60_000)).toMatchObject({ primary: 'n1', promotion: null, term: 1 });
    scene.quiet('n1');
    expect(scene.decide(60_000)).toMatchObject({ primary: 'n1', promotion: null });
  });

  test('restarts the stopped primary, with a slot for the other site, if the hand-over is canceled', () => {
    const scene = new Scene();
    scene.site = handingOver('stop');
    scene.report('n1', { ...down(true), reached: 'stop' });
    scene.decide();
    scene.site = { ...scene.site, handOver: null };
    scene.decide();
    scene.decide();
    expect(scene.member('n1')).toMatchObject({
      restarts: 2,
      goal: { kind: 'primary', slots: ['pgorbit_n2', 'pgorbit_n3', 'pgorbit_site_b'] },
    });
  });
});

describe('a group whose site becomes the primary site', () => {
  const taking = (patch: Partial<SiteView> = {}): SiteView =>
    view({
      role: 'primary',
      end: { timeline: 1, lsn: '0/100' },
      peerSlot: 'pgorbit_site_b',
      ...patch,
    });

  test("promotes its leader on a timeline that is new to both sites and has this site's parity", () => {
    const scene = standby();
    scene.site = taking({ upstream: upstream({ newest: 5 }) });
    expect(scene.decide()).toMatchObject({
      term: 3,
      primary: null,
      promotion: { candidate: 'n1', phase: 'promote', timeline: 6, predecessors: [] },
    });
    expect(scene.record).not.toHaveProperty('standbySite');
    expect(scene.member('n1').goal).toMatchObject({
      kind: 'promote',
      timeline: 6,
      slots: ['pgorbit_n2', 'pgorbit_n3', 'pgorbit_site_b'],
    });
  });

  test('waits for a member that has all WAL that was handed over', () => {
    const scene = standby();
    scene.site = taking({ end: { timeline: 1, lsn: '0/140' } });
    expect(scene.decide(10_000)).toMatchObject({ promotion: null, standbySite: true });
    scene.report('n2', { lsn: '0/140', received: '0/140' }).decide();
    expect(scene.decide(FRESH_MS)).toMatchObject({ promotion: { candidate: 'n2' } });
  });

  test('promotes its leader even if a follower is the first to report the last WAL', () => {
    const scene = standby();
    const last = { lsn: '0/140', received: '0/140' };
    scene.site = taking({ end: { timeline: 1, lsn: '0/140' } });
    expect(scene.report('n2', last).decide().promotion).toBeNull();
    expect(scene.report('n1', last).decide(500).promotion).toMatchObject({ candidate: 'n1' });
  });

  test('does not wait for a leader that is down', () => {
    const scene = standby();
    scene.site = taking();
    expect(scene.report('n1', down(false)).decide().promotion).toMatchObject({ candidate: 'n2' });
  });

  test('promotes a member that has all WAL without an election; a later election also requires all WAL', () => {
    const scene = standby();
    scene.spec = { ...scene.spec, storage: 'local', volume: null };
    scene.site = taking();
    expect(scene.decide()).toMatchObject({
      promotion: { phase: 'promote', candidate: 'n1', atLeast: { timeline: 1, lsn: '0/100' } },
    });
    scene.report('n1', { goalTerm: 3, failures: 2 });
    expect(scene.decide()).toMatchObject({
      term: 4,
      promotion: { phase: 'promise', atLeast: null },
    });
    const promised = (lsn: string) => ({
      promised: { term: 4, timeline: 1, lsn },
      goalTerm: 4,
      failures: 0,
    });
    for (const name of ['n1', 'n2', 'n3']) scene.report(name, promised('0/80'));
    expect(scene.decide(30_000)).toMatchObject({ promotion: { phase: 'promise' } });
    scene.report('n3', promised('0/100'));
    expect(scene.decide()).toMatchObject({
      promotion: { phase: 'promote', candidate: 'n3', catchUp: null },
    });
  });

  test('starts with its streaming members as voters after a hand-over, but with none after a forced promotion', () => {
    for (const end of [{ timeline: 1, lsn: '0/100' }, null]) {
      const scene = standby();
      scene.spec = { ...scene.spec, storage: 'local', volume: null, commit: 'quorum' };
      Object.assign(scene.cascades, { n2: 'n1', n3: 'n1' });
      scene.report('n3', down(true));
      scene.site = taking({ end });
      expect(scene.decide().voters).toEqual(end === null ? [] : ['n1', 'n2']);
      if (end !== null)
        expect(scene.member('n1').goal).toMatchObject({ synchronousNames: 'ANY 1 ("n2@3")' });
    }
  });

  test('holds an election on local storage after a forced promotion', () => {
    const scene = standby();
    scene.spec = { ...scene.spec, storage: 'local', volume: null };
    scene.site = taking({ end: null });
    expect(scene.decide()).toMatchObject({ promotion: { phase: 'promise', atLeast: null } });
  });

  test('also promotes its leader when the site is detached', () => {
    const scene = standby();
    scene.site = null;
    expect(scene.decide()).toMatchObject({ promotion: { candidate: 'n1' } });
  });

  test("uses only timeline numbers with this site's parity for failovers, also on shared storage", () => {
    const scene = new Scene();
    scene.site = view({ role: 'primary', side: 1 });
    scene.report('n1', down(false));
    expect(scene.decide().promotion).toMatchObject({ phase: 'promote', timeline: 3 });
    scene.spec.members['n4'] = memberSpec('n4');
    scene.report('n2', { goalTerm: 2, failures: 2 });
    expect(scene.decide().promotion).toMatchObject({ candidate: 'n3', timeline: 5 });
  });
});

describe('a standby site on Ceph', () => {
  function onCeph(patch: Partial<SiteView> = {}): Scene {
    const scene = new Scene();
    scene.spec.isOnCeph = true;
    scene.site = view({ handedOver: true, ...patch });
    scene.decide();
    for (const name of ['n1', 'n2', 'n3'])
      scene.report(name, { goalTerm: 2, inRecovery: true, streamingFrom: null });
    return scene;
  }
  const afterLossOfLeader = (scene: Scene) => {
    scene.report('n1', {
      ...down(false),
      goalTerm: 2,
      error: { code: 'postgres-failed', message: 'no' },
    });
    scene.decide();
    return scene.wait(5_000);
  };

  test('passes the image of a failed leader on, and gives that a snapshot', () => {
    expect(afterLossOfLeader(onCeph())).toMatchObject({
      term: 3,
      primary: 'n2',
      members: {
        n1: { joined: false, reinitMethod: 'copy', goal: { upstream: { member: 'n2' } } },
        n2: { joined: true, goal: { upstream: { site: 'b' } } },
      },
    });
  });

  test('keeps its replicas running if the data in the image are at fault', () => {
    const scene = onCeph();
    const error = { code: 'postgres-failed', message: 'no', ...BAD_DATA } as const;
    scene.report('n1', { ...down(false), goalTerm: 2, error });
    expect(scene.wait(5_000).primary).toBe('n1');
  });

  test('gives up the repair of its leader when the other site is lost', () => {
    const scene = onCeph();
    scene.ask({ kind: 'reinit', group: 'main', member: 'n1' });
    scene.decide();
    scene.report('n1', { ...down(true), goalTerm: 2 });
    expect(scene.wait(40_000).members['n1']).toMatchObject({ joined: false });
    scene.site = view({ upstream: upstream({ writable: false }) });
    expect(scene.wait(40_000)).toMatchObject({
      term: 3,
      members: { n1: { joined: true } },
      results: [{ ok: false }],
    });
  });

  test('after a forced promotion, only its former primary may rewind the image', () => {
    expect(afterLossOfLeader(onCeph({ handedOver: false }))).toMatchObject({
      term: 2,
      primary: 'n1',
      members: {
        n1: { joined: false, reinitMethod: 'rewind', kept: { unlessRewound: true } },
        n2: { joined: false, reinitMethod: 'copy', goal: { kind: 'stop' } },
      },
    });
  });
});
