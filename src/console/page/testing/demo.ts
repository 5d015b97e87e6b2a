/** Documents for the tests of the page's pure functions. */
import type {
  ArchiveStatus,
  GroupStatus,
  MemberStatus,
  RouterStatus,
  StatusDocument,
} from '../../../model/api.ts';
import type { BackupStatus, MarksStatus } from '../../../model/backups.ts';
import type { ChangeInProgress, ChangeOfPrimary, Live } from '../../../model/live.ts';
import { language } from '../texts.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const NO_ENDPOINTS = { rw: null, ro: null, split: null };

/** The member `n1` on `h1` is the primary, and the others follow it. */
export function demoMember(n: number, more: Partial<MemberStatus> = {}): MemberStatus {
  return {
    name: `n${n}`,
    role: n === 1 ? 'primary' : 'replica',
    host: `h${n}`,
    address: '10.0.0.1',
    port: 5432,
    pid: 100 + n,
    state: n === 1 ? 'running' : 'streaming',
    step: null,
    timeline: 1,
    lsn: '0/1',
    lagBytes: 0,
    lagMs: n === 1 ? 0 : 2 * n,
    upstream: n === 1 ? null : 'n1',
    retainedBytes: null,
    voter: false,
    synchronous: false,
    pendingRestart: [],
    release: null,
    problems: [],
    error: null,
    ...more,
  };
}

export function demoRouter(host: string, pid: number | null = 7): RouterStatus {
  return {
    host,
    address: '10.0.0.1',
    ports: { rw: 6432, ro: 6433, split: 6434 },
    pid,
    error: null,
  };
}

export function demoGroup(more: Partial<GroupStatus> = {}): GroupStatus {
  return {
    name: 'main',
    storage: 'shared',
    commit: 'async',
    term: 1,
    primary: 'n1',
    state: 'healthy',
    reason: '',
    engine: null,
    operation: null,
    results: [],
    archive: null,
    routers: [],
    endpoints: NO_ENDPOINTS,
    members: [1, 2, 3].map((n) => demoMember(n)),
    ...more,
  };
}

export function demoLive(
  groups = [demoGroup()],
  status: Partial<StatusDocument> = {},
  silent: string[] = [],
): Live {
  const agents = HOSTS.map((host, at): StatusDocument['agents'][number] => ({
    host,
    address: '10.0.0.1',
    port: 7000,
    pid: 1,
    voter: true,
    release: null,
    state: silent.includes(host) ? 'unreachable' : at === 0 ? 'leader' : 'follower',
  }));
  return {
    status: { cluster: 'shop', agents, groups, volumes: [], endpoints: NO_ENDPOINTS, ...status },
    changes: {},
    changing: {},
    outlook: {},
    measures: {},
  };
}

const FAILOVER = {
  group: 'main',
  kind: 'failover',
  cause: 'down',
  term: 2,
  from: 'n1',
  to: 'n2',
  operation: null,
  keepsCommits: true,
  began: '2026-12-17T06:11:07.000Z',
} as const;

export function demoChanging(more: Partial<ChangeInProgress> = {}): ChangeInProgress {
  return { ...FAILOVER, phases: [], phase: { name: 'replay', ms: 2700 }, waitingMs: 3100, ...more };
}

export function demoChange(more: Partial<ChangeOfPrimary> = {}): ChangeOfPrimary {
  return { ...FAILOVER, phases: [], time: '2026-12-17T06:11:08.080Z', waitedMs: 1080, ...more };
}

/** The result in English, and in Chinese. */
export function inBoth<T>(make: () => T): [T, T] {
  const english = make();
  language.value = 'zh';
  try {
    return [english, make()];
  } finally {
    language.value = 'en';
  }
}

/** The groups `gtm` and `dn1`, with a backup at 10:30:00 and marks from 10:30:04 to 10:39:40 UTC. */
export function demoSharded(
  marks: Partial<MarksStatus> = {},
  datanode: Partial<ArchiveStatus> = {},
): GroupStatus[] {
  const archive = { to: '/b', state: 'streaming', gap: null, error: null, lagMs: 0 };
  const range = { from: '2026-11-21T10:30:03.200Z', until: '2026-11-21T10:39:40.000Z' };
  const backups = {
    last: {},
    restorableFrom: '2026-11-21T10:30:00.000Z',
    marks: { ...range, problem: null, ...marks },
    errors: [],
  };
  return [
    demoGroup({
      name: 'gtm',
      sharding: { datanodes: ['dn1'] },
      archive: archive as ArchiveStatus,
      backups: backups as unknown as BackupStatus,
    }),
    demoGroup({ name: 'dn1', archive: { ...archive, ...datanode } as ArchiveStatus }),
  ];
}
