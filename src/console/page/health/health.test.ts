import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../../model/api.ts';
import type { Live } from '../../../model/live.ts';
import type { SiteStatus } from '../../../model/site.ts';
import {
  demoChange,
  demoChanging,
  demoGroup,
  demoLive,
  demoMember,
  demoRouter,
  inBoth,
} from '../testing/demo.ts';
import { clusterHealth, outageHealth, type Outage } from './health.ts';

const NOW = Date.parse('2026-12-17T06:11:20Z');
const healthOf = (live: Live): ReturnType<typeof clusterHealth> =>
  clusterHealth({ live, silentMs: { h3: 12_000 }, now: NOW });

const ill = (
  state: GroupStatus['state'],
  changed: Record<number, Partial<MemberStatus>>,
  more: Partial<GroupStatus> = {},
): GroupStatus =>
  demoGroup({
    state,
    reason: 'the reason',
    members: [1, 2, 3].map((n) => demoMember(n, changed[n])),
    ...more,
  });

const UNKNOWN = { state: 'unknown', pid: null, lagMs: null };
const STOPPED = { state: 'stopped', pid: null };
const ERROR = { code: 'operation-failed', message: 'it has failed' } as const;
const PAUSED = { paused: { since: '2026-12-17T06:00:00Z', unconfirmed: [] } };
const CHANGE = {
  id: 'c',
  command: 'pgorbit add replica',
  state: 'running',
  phase: 'settle',
  step: 'wait for n4',
  detail: '',
  stuck: false,
  error: null,
  warnings: [],
  keyHolders: [],
} satisfies StatusDocument['change'];
const RESTORE = {
  id: 'r',
  member: 'n2',
  doing: 'replay WAL',
  detail: '',
  prepared: null,
  purpose: 'restore' as const,
};
const site = (role: SiteStatus['role'], answers: boolean): { site: SiteStatus } => ({
  site: {
    role,
    epoch: 1,
    handOver: null,
    note: null,
    groups: [],
    peer: { cluster: 'west', role: null, epoch: 1, contactMs: 0, answers, writable: false },
  },
});
const volume = (warning: string): Partial<StatusDocument> => ({
  volumes: [
    {
      name: 'main',
      driver: 'copy',
      why: '',
      path: '/v',
      bytes: { total: 9, free: 1, shared: 0, logical: 8 },
      members: [],
      warning,
    },
  ],
});

/** The document, the level, the head in both languages, and the command. */
const CASES: Record<string, [Live, string, string, string, string?]> = {
  healthy: [
    demoLive(),
    'ok',
    'Healthy: n1 takes the writes; n2 and n3 follow within 6 ms',
    '正常：n1 负责写入，n2 和 n3 的延迟不超过 6 ms',
  ],
  'a lag is not known': [
    demoLive([ill('healthy', { 3: { lagMs: null } })]),
    'ok',
    'Healthy: n1 takes the writes; n2 and n3 follow',
    '正常：n1 负责写入，n2 和 n3 正在跟随',
  ],
  'one idle replica': [
    demoLive([demoGroup({ members: [demoMember(1), demoMember(2, { lagMs: 0 })] })]),
    'ok',
    'Healthy: n1 takes the writes; n2 is up to date',
    '正常：n1 负责写入，n2 没有延迟',
  ],
  'several groups': [
    demoLive([demoGroup(), demoGroup({ name: 'dn1' })]),
    'ok',
    'Healthy: all 2 groups take writes',
    '正常：2 个组都可以写入',
  ],
  'a standby site': [
    demoLive([demoGroup({ primary: null, members: [demoMember(2)] })], site('standby', true)),
    'ok',
    'Healthy: this site follows west',
    '正常：本站点正在跟随 west',
  ],
  'a note on how a volume was measured': [
    demoLive([demoGroup({ members: [demoMember(1)] })], volume('sizes are estimates')),
    'ok',
    'Healthy: n1 takes the writes',
    '正常：n1 负责写入',
  ],
  'no group': [demoLive([]), 'work', 'The cluster is being created', '正在创建集群', 'pgorbit up'],
  stopped: [
    demoLive([ill('down', {}, { reason: 'the cluster was stopped by `pgorbit down`' })]),
    'warn',
    'The cluster is stopped',
    '集群已停止',
    'pgorbit up --cluster shop',
  ],
  paused: [
    demoLive(undefined, PAUSED),
    'warn',
    'The cluster is paused: nobody would take over',
    '集群已暂停：主库出事时无人接管',
    'pgorbit resume --cluster shop',
  ],
  'down while paused': [
    demoLive([ill('down', { 1: STOPPED })], PAUSED),
    'bad',
    'n1 takes no writes',
    'n1 不接受写入',
    'pgorbit resume --cluster shop',
  ],
  'the primary has failed': [
    demoLive([ill('down', { 1: { state: 'failed', error: ERROR } })]),
    'bad',
    'n1 takes no writes',
    'n1 不接受写入',
    'pgorbit logs n1 --cluster shop',
  ],
  failover: [
    {
      ...demoLive([ill('down', { 1: STOPPED }, { primary: null })]),
      changing: { main: demoChanging() },
    },
    'bad',
    'n2 takes over from n1',
    'n2 正在接替 n1',
  ],
  election: [
    { ...demoLive(), changing: { main: demoChanging({ phase: { name: 'elect', ms: 1 } }) } },
    'bad',
    'n1 is lost: its successor is being elected',
    'n1 已失效：正在选举新主库',
  ],
  switchover: [
    { ...demoLive(), changing: { main: demoChanging({ kind: 'switchover' }) } },
    'work',
    'n1 hands over to n2',
    'n1 正在把主库交给 n2',
  ],
  'just after a failover': [
    {
      ...demoLive([
        ill(
          'degraded',
          { 1: { role: 'replica', state: 'attaching' }, 2: { role: 'primary', state: 'running' } },
          { primary: 'n2', term: 2 },
        ),
      ]),
      changes: { main: { counts: { failover: 1, switchover: 0 }, latest: [demoChange()] } },
    },
    'warn',
    'n2 took over from n1; writes waited 1.08 s',
    'n2 已接替 n1；写入等待了 1.08 秒',
  ],
  'the former primary is stopped later': [
    {
      ...demoLive([
        ill(
          'degraded',
          {
            1: { role: 'replica', ...STOPPED, stoppedSince: 'then' },
            2: { role: 'primary', state: 'running' },
          },
          { primary: 'n2', term: 2 },
        ),
      ]),
      changes: { main: { counts: { failover: 1, switchover: 0 }, latest: [demoChange()] } },
    },
    'warn',
    'n1 is stopped on request; writes and reads go on',
    'n1 已按要求停止；读写照常',
    'pgorbit start n1 --cluster shop',
  ],
  'several members catch up by themselves': [
    demoLive([ill('degraded', { 2: { state: 'catching-up' }, 3: { state: 'starting' } })]),
    'work',
    'n2 and n3 are getting ready; writes and reads go on',
    'n2 和 n3 正在就绪；读写照常',
  ],
  'a router has not reached the new primary yet': [
    {
      ...demoLive([
        ill(
          'degraded',
          { 1: { role: 'replica', ...STOPPED }, 2: { role: 'primary', state: 'running' } },
          { primary: 'n2', term: 2, routers: [{ ...demoRouter('h1'), error: ERROR }] },
        ),
      ]),
      changes: {
        main: {
          counts: { failover: 1, switchover: 0 },
          latest: [{ ...demoChange(), time: new Date(NOW - 2_000).toISOString() }],
        },
      },
    },
    'work',
    'n2 took over from n1',
    'n2 已接替 n1',
  ],
  'a silent host': [
    demoLive([ill('degraded', { 3: UNKNOWN })], {}, ['h3']),
    'warn',
    'h3 has not answered for 12 s; writes and reads go on',
    'h3 已有 12 秒没有应答；读写照常',
    'pgorbit agent --background',
  ],
  "the primary's host is silent": [
    demoLive([ill('degraded', { 1: UNKNOWN })], {}, ['h1']),
    'warn',
    'h1 does not answer',
    'h1 没有应答',
    'pgorbit agent --background',
  ],
  'a silent host without members': [
    demoLive([demoGroup({ members: [demoMember(1)] })], {}, ['h2']),
    'warn',
    'h2 does not answer; writes and reads go on',
    'h2 没有应答；读写照常',
    'pgorbit agent --background',
  ],
  'a replica catches up': [
    demoLive([ill('degraded', { 2: { state: 'catching-up' } })]),
    'work',
    'n2 catches up; writes and reads go on',
    'n2 正在追赶；读写照常',
  ],
  'a member of another group is stopped': [
    demoLive([
      demoGroup(),
      ill('degraded', { 3: { ...STOPPED, stoppedSince: 'then' } }, { name: 'dn1' }),
    ]),
    'warn',
    'In dn1, n3 is stopped on request; writes and reads go on',
    '组 dn1：n3 已按要求停止；读写照常',
    'pgorbit start dn1/n3 --cluster shop',
  ],
  'a router is down': [
    demoLive([ill('degraded', {}, { routers: [demoRouter('h1'), demoRouter('h2', null)] })]),
    'warn',
    'The router on h2 accepts no clients; writes and reads go on',
    'h2 上的路由器不接受客户端；读写照常',
    'pgorbit logs router@h2 --cluster shop',
  ],
  'all routers are down': [
    demoLive([ill('degraded', {}, { routers: [demoRouter('h1', null)] })]),
    'bad',
    'No router accepts clients',
    '没有路由器接受客户端',
    'pgorbit logs router@h1 --cluster shop',
  ],
  'the other site is silent': [
    demoLive(undefined, site('primary', false)),
    'warn',
    'The other site, west, does not answer; writes and reads go on',
    '另一站点 west 没有应答；读写照常',
  ],
  'a full volume': [
    demoLive(undefined, volume('the volume is 89 % full')),
    'warn',
    'The volume main needs attention; writes and reads go on',
    '卷 main 需要注意；读写照常',
    'pgorbit volume du --cluster shop',
  ],
  'a change': [
    demoLive(undefined, { change: CHANGE }),
    'work',
    'A change is being made; writes and reads go on',
    '正在变更集群；读写照常',
  ],
  'a change is stuck': [
    demoLive(undefined, { change: { ...CHANGE, stuck: true } }),
    'warn',
    'A change is held up; writes and reads go on',
    '变更卡住了；读写照常',
    'pgorbit events --cluster shop',
  ],
  'a restore is prepared': [
    demoLive([demoGroup({ restore: { ...RESTORE, step: 'prepare' } })]),
    'work',
    'A restore is being prepared on n2; writes and reads go on',
    '正在 n2 上准备恢复；读写照常',
  ],
  'a restore switches': [
    demoLive([ill('down', {}, { restore: { ...RESTORE, step: 'switch' } })]),
    'work',
    'A restore is switching to the restored data',
    '正在切换到恢复出的数据',
  ],
};

describe("the cluster's health", () => {
  it.each(Object.entries(CASES))('%s', (_name, [live, level, english, chinese, command]) => {
    const [en, zh] = inBoth(() => healthOf(live));
    expect([en.level, en.head, zh.head, en.command]).toEqual([level, english, chinese, command]);
    if (level !== 'ok') expect(en.text).not.toEqual([]);
  });

  it('says of a failover what waits, what goes on, and what is lost', () => {
    const during = (keepsCommits: boolean): string[] =>
      healthOf({ ...demoLive(), changing: { main: demoChanging({ keepsCommits }) } }).text;
    expect(during(true)).toEqual([
      'Writes have waited for 3 s.',
      'Reads go on at n2 and n3.',
      'No acknowledged commit is lost.',
    ]);
    expect(during(false).at(-1)).toBe('Commits that no replica has received are lost.');
  });

  it("gives the cure of a member's problem, and not its log", () => {
    const problems: MemberStatus['problems'] = [
      { code: 'replay-paused', level: 'warning', message: 'm', hint: 'resume it', since: '' },
    ];
    const { text, command } = healthOf(demoLive([ill('degraded', { 2: { problems } })]));
    expect([text, command]).toEqual([['What helps: resume it'], undefined]);
  });

  it('does not take a router for dead because the primary or its own agent is', () => {
    const routers = [{ ...demoRouter('h1'), error: ERROR }];
    const failover = {
      ...demoLive([ill('down', {}, { routers })]),
      changing: { main: demoChanging() },
    };
    expect(healthOf(failover).text).toContain('Reads go on at n2 and n3.');
    const unwatched = demoLive([ill('degraded', {}, { routers: [demoRouter('h2', null)] })], {}, [
      'h2',
    ]);
    expect(healthOf(unwatched).head).toBe('h2 does not answer');
  });

  it('is ok only if every group is healthy and every agent answers, and promises no writes that are refused', async () => {
    const memberState = fc.constantFrom(
      'running',
      'streaming',
      'catching-up',
      'unknown',
      'failed',
      'stopped',
      'of-a-later-release',
    );
    const group = fc.record({
      state: fc.constantFrom('healthy', 'degraded', 'down'),
      primary: fc.constantFrom('n1', null),
      routers: fc.array(fc.constantFrom(demoRouter('h1'), demoRouter('h2', null)), {
        maxLength: 2,
      }),
      members: fc
        .array(fc.option(memberState, { freq: 2 }), { minLength: 1, maxLength: 3 })
        .map((states) => states.map((state, at) => demoMember(at + 1, state ? { state } : {}))),
    });
    await fc.assert(
      fc.property(
        fc.array(group, { minLength: 1, maxLength: 2 }),
        fc.subarray(['h1', 'h3']),
        fc.boolean(),
        (drawn, silent, paused) => {
          const groups = drawn.map((one, at) => demoGroup({ ...one, name: `g${at}` }));
          const health = healthOf(demoLive(groups, paused ? PAUSED : {}, silent));
          const isWell =
            groups.every(({ state }) => state === 'healthy') && silent.length === 0 && !paused;
          if (!isWell) expect(`${health.level} ${health.head}`).not.toMatch(/^ok|Healthy/);
          if (groups.some(({ state }) => state === 'down')) {
            expect(health.level).toBe('bad');
            expect(health.head).not.toContain('go on');
          }
        },
      ),
      { numRuns: 500 },
    );
  });
});

describe('without news', () => {
  const during = (outage: Partial<Outage>, live = demoLive()): ReturnType<typeof outageHealth> =>
    outageHealth({ lost: 'leader', host: 'h1', forMs: 12_000, ...outage }, live);

  it('nothing is said to be healthy', () => {
    expect(inBoth(() => during({ lost: 'news' }).head)).toEqual([
      "No news for 12 s: the cluster's state is not known",
      '已有 12 秒没有新数据：集群状态未知',
    ]);
    expect(during({ lost: 'host' })).toMatchObject({
      level: 'unknown',
      head: "No contact with h1 for 12 s: the cluster's state is not known",
    });
  });

  it('an election is no alarm, but a lost majority is one at once', () => {
    const without = (...silent: string[]): StatusDocument => demoLive([], {}, silent).status;
    expect(during({ forMs: 1000, local: without('h2') }).level).toBe('unknown');
    expect(during({ forMs: 1000, local: without('h2', 'h3') })).toMatchObject({
      level: 'bad',
      head: 'No agent leads: nobody would take over from n1',
      text: [
        'h2 and h3 do not answer, and the rest is no majority.',
        'Servers that run go on serving reads and writes.',
        'Start the agent on h2 and h3, by its systemd unit or else with:',
      ],
    });
  });

  it('a primary that is seen to have stopped is said to have', () => {
    const seen = (
      n1: Partial<MemberStatus>,
      primary: string | null,
      silent: string[],
    ): Outage['local'] =>
      demoLive([ill('down', { 1: n1, 2: UNKNOWN, 3: UNKNOWN }, { primary })], {}, silent).status;
    const said = (...what: Parameters<typeof seen>): ReturnType<typeof during> =>
      during({ local: seen(...what) ?? null });
    expect(said(STOPPED, null, ['h2', 'h3'])).toMatchObject({
      head: 'No agent leads: n1 has stopped, and takes no writes',
      text: expect.arrayContaining([
        'No replica is known to serve reads either.',
        'If h1 is only cut off from the others, they may have a new primary.',
      ]),
    });
    expect(said(STOPPED, null, ['h3']).text).toContain('Replicas that still run serve reads.');
    expect(said({ state: 'suspended' }, 'n1', ['h2', 'h3']).head).toBe(
      'No agent leads: n1 is suspended, and clients wait',
    );
    for (const other of [said({}, 'n1', []), said(UNKNOWN, null, []), said(STOPPED, 'n2', [])])
      expect(other.head).toBe('No agent leads: nobody would take over from n1');
  });

  it('a primary with a lease is not said to go on', () => {
    expect(during({}, demoLive([demoGroup({ storage: 'local' })])).text[1]).toContain(
      'is suspended when its lease runs out',
    );
  });
});
