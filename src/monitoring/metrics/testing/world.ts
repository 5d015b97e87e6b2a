/**
 * A healthy cluster for the tests of metrics and alerts: the primary n1, the replica n2 and the
 * logger n3, on h1, h2 and h3. Tests change its fields, and then ask for the facts of each host.
 */
import { statusOf } from '../../../agent/status/status.ts';
import { memberRecord, memberSpec, reportOn, Scene } from '../../../decide/group/testing/build.ts';
import { ROUTER } from '../../../manifest/defaults.ts';
import type { StatusDocument } from '../../../model/api.ts';
import type { BackupStatus } from '../../../model/backups.ts';
import type { ChangesOfPrimary } from '../../../model/live.ts';
import type { GroupRecord } from '../../../model/record.ts';
import type { ArchiveReport, MemberReport, RouterReport } from '../../../model/report.ts';
import type { ClusterSpec, GroupSpec } from '../../../model/spec.ts';
import type { MetricFacts, Prepared, RouterTables, Space } from '../facts.ts';
import { slotOf } from '../../../decide/group/testing/slots.ts';

const HOSTS = ['h1', 'h2', 'h3'];
const NAMES = ['n1', 'n2', 'n3'] as const;
const GB = 1024 ** 3;

/** The clock of `promtool test rules` begins in 1970. */
export const minute = (number: number): string => new Date(number * 60_000).toISOString();

const placed = (name: string) => ({
  host: name.replace('n', 'h'),
  role: name === 'n3' ? ('logger' as const) : ('replica' as const),
});

const server: Partial<MemberReport> = {
  release: { runs: '18.4', installed: '18.4' },
  activity: {
    writes: 5,
    commits: 70,
    rollbacks: 1,
    maxConnections: 100,
    backends: 4,
    waiting: 0,
    transactionMs: 0,
    xidAge: 900,
    multixactAge: 0,
  },
  server: { startedAt: minute(1), replayedAt: minute(2), replayPaused: false },
  sessions: 3,
};

export class World {
  spec: GroupSpec = {
    ...new Scene().spec,
    commit: 'quorum',
    archive: { to: '/backups', source: null, flushMs: 1_000, hosts: null },
    router: { ...ROUTER, hosts: ['h1'], ports: { rw: 6432, ro: 6433, split: 6434 } },
    members: Object.fromEntries(NAMES.map((name) => [name, memberSpec(name, placed(name))])),
  };
  record: GroupRecord = {
    ...new Scene().record!,
    voters: [...NAMES],
    archive: { epoch: 1, host: 'h3', to: '/backups', begun: true, attempts: 0, sources: [] },
    members: Object.fromEntries(NAMES.map((name) => [name, memberRecord(name, placed(name))])),
  };
  reports: Record<(typeof NAMES)[number], MemberReport> = {
    n1: reportOn('n1', {
      ...server,
      retained: { pgorbit_n2: 64 },
      overlay: { snapshot: 's', bytes: GB },
      userSlots: [slotOf('feed')],
      disk: {
        freeBytes: 50 * GB,
        totalBytes: 100 * GB,
        full: false,
        usage: { tables: 9 * GB, wal: GB, temporary: 0, logs: 0, aside: 0 },
      },
      followers: ['n2', 'n3'].map((name) => ({
        name,
        term: 1,
        replay: '0/100',
        flush: '0/100',
        synchronous: true,
      })),
    }),
    n2: reportOn('n2', { ...server, host: 'h2', lagMs: 0 }),
    n3: reportOn('n3', { host: 'h3', lsn: null, sessions: null }),
  };
  /** The member that holds the lease of the primary's check. */
  holder: string | null = 'n1';
  changes: ChangesOfPrimary = { counts: { failover: 0, switchover: 0 }, latest: [] };
  backups: BackupStatus = {
    last: { label: 'b', kind: 'full', stoppedAt: minute(3), bytes: GB },
    restorableFrom: minute(3),
    next: { kind: 'full', at: minute(1_440) },
    test: { backup: 'b', startedAt: minute(4), tookMs: 2_500, failure: null },
    nextTest: minute(1_440),
    ageMs: 0,
    running: null,
    overdue: false,
    errors: [],
  };
  archive: ArchiveReport = {
    group: 'main',
    host: 'h3',
    epoch: 1,
    pid: 7,
    state: 'streaming',
    source: 'n3',
    timeline: 1,
    lsn: '0/100',
    segment: null,
    gap: null,
    behindMs: 0,
    error: null,
  };
  router: RouterReport = { group: 'main', pid: 8, error: null };
  tables: RouterTables | null = {
    pools: [
      {
        database: 'shop',
        user: 'app',
        cl_active: '4',
        cl_waiting: '0',
        sv_active: '1',
        sv_idle: '2',
        sv_used: '0',
        sv_tested: '0',
        sv_login: '0',
        maxwait: '0',
        maxwait_us: '0',
      },
    ],
    stats: [
      {
        database: 'shop',
        xact_count: '10',
        query_count: '30',
        bytes_received: '100',
        bytes_sent: '200',
        xact_time: '3000000',
        query_time: '2000000',
        wait_time: '500000',
      },
    ],
  };
  volume: Space | null = { total: 100 * GB, free: 50 * GB };
  disk: Space = { total: 100 * GB, free: 50 * GB };
  prepared: Prepared = { count: 0, oldestSeconds: 0 };
  expires = Date.parse(minute(365 * 1_440));
  site: StatusDocument['site'] | null = null;
  /** The hosts that the leading agent, which is on h1, does not hear from. */
  cutOff: string[] = [];
  hasLeader = true;

  facts(host: string): MetricFacts {
    const { spec, record, changes, expires } = this;
    const inTouch = this.hasLeader && !this.cutOff.includes(host);
    return {
      cluster: 'test',
      host,
      agent: {
        release: '0.2.0',
        leads: inTouch && host === 'h1',
        votes: true,
        heardAt: 60_000,
        startedAt: 0,
        cpuSeconds: 1.5,
        residentBytes: 80e6,
        longestStallMs: 12,
      },
      status: inTouch ? this.#status() : null,
      groups: [{ spec, record, changes }],
      members: Object.values(this.reports)
        .filter((report) => report.host === host)
        .map((report) => ({
          report,
          holds: report.member === this.holder,
          space: report.member === 'n2' ? this.disk : null,
          prepared: report.inRecovery === false ? this.prepared : null,
        })),
      routers: host === 'h1' ? [{ report: this.router, tables: this.tables }] : [],
      archives: host === 'h3' ? [{ ...this.archive, backups: this.backups }] : [],
      volumes: host === 'h3' ? [] : [{ name: 'main', space: this.volume }],
      certificates: host === 'h1' ? [{ kind: 'agent', expires }] : [],
    };
  }

  /** The facts of all hosts. */
  all(): MetricFacts[] {
    return HOSTS.map((host) => this.facts(host));
  }

  #status(): StatusDocument {
    const heard = HOSTS.filter((host) => !this.cutOff.includes(host));
    const spec: ClusterSpec = {
      cluster: 'test',
      engine: { kind: 'postgres', version: 18, bin: null },
      hosts: Object.fromEntries(HOSTS.map((name) => [name, { name, address: name, port: 1 }])),
      volumes: {},
      groups: { main: this.spec },
    };
    const seen = Object.values(this.reports).filter(({ host }) => heard.includes(host));
    return statusOf({
      cluster: 'test',
      document: { id: 'id', manifest: '', spec, stopped: false },
      records: new Map([['main', this.record]]),
      site: this.site ?? null,
      seen: () => Object.fromEntries(seen.map((report) => [report.member, { report, at: 0 }])),
      archive: () => this.archive,
      router: () => this.router,
      agents: HOSTS.map((host) => ({ host, address: host, port: 1 })),
      heard: new Map(heard.map((host) => [host, { at: 0, pid: 1 }])),
      leader: { host: 'h1', pid: 1 },
      voters: HOSTS,
      release: () => '0.2.0',
      settled: () => true,
      volumes: [
        {
          name: 'main',
          driver: 'btrfs',
          why: '',
          path: '/volume',
          bytes: { total: 100 * GB, free: 50 * GB, shared: GB, logical: 2 * GB },
          members: [],
          images: [{ name: 'pool/shop.main', group: 'main', total: GB, free: GB, snapshots: [] }],
          warning: null,
        },
      ],
      engine: null,
      now: 0,
    });
  }
}

/** Makes the cluster the primary one of two sites. */
export function linkSites(world: World, answers: boolean, lagBytes: number): void {
  world.site = {
    role: 'primary',
    epoch: 1,
    peer: { cluster: 'b', role: 'standby', epoch: 1, contactMs: 0, answers, writable: false },
    handOver: null,
    note: null,
    groups: [{ name: 'main', lagBytes, position: null, timeline: null }],
  };
}

/** Adds a failover to n1 that has ended in this minute. */
export function failOver(world: World, at: number): void {
  const term = (world.changes.counts.failover += 1) + 1;
  world.changes.latest.push({
    group: 'main',
    kind: 'failover',
    term,
    from: 'n2',
    to: 'n1',
    time: minute(at),
    waitedMs: 1_250,
    cause: 'down',
    operation: null,
    keepsCommits: true,
    began: minute(at),
    phases: [],
  });
}
