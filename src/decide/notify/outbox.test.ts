/** What is told about a status that changes over time. */
import { expect, it } from 'vitest';
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { BackupStatus } from '../../model/backups.ts';
import { reason, type Reason } from '../../model/health.ts';
import type { ChangeOfPrimary } from '../../model/live.ts';
import type { NotifyDocument } from '../../model/notify.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import { Scene } from '../group/testing/build.ts';
import { conditionsOf, unknownSources } from './conditions.ts';
import { crashesIn } from './crashes.ts';
import { decideNotifications, NO_TIMERS } from './outbox.ts';

const problem = (code: ProblemCode, level: 'info' | 'warning'): Partial<MemberStatus> => ({
  problems: [{ code, level, message: code, hint: 'free space', since: '' }],
});

class Cluster {
  member: Partial<MemberStatus> = {};
  group: Partial<GroupStatus> = {};
  notices: Reason[] = [];
  isLost = false;
  changes: Partial<ChangeOfPrimary>[] = [];
  targets = ['a'];
  delivered: string[] = [];
  timers = NO_TIMERS;
  document: NotifyDocument | null = null;
  readonly record = new Scene().record!;
  #now = 0;
  #ids = 0;

  /** @returns each new notification, as `STATE CODE` of its alerts */
  pass(seconds: number): string[] {
    const member = {
      name: 'n1',
      host: 'h1',
      role: 'replica',
      state: 'streaming',
      problems: [],
      error: null,
      ...(this.isLost ? { state: 'unknown' } : this.member),
    };
    const status = {
      agents: [{ host: 'h1', state: this.isLost ? 'unreachable' : 'follower' }],
      reasons: this.notices,
      groups: [
        {
          name: 'main',
          state: 'healthy',
          reasons: [],
          archive: null,
          members: [member],
          ...this.group,
        },
      ],
    } as unknown as StatusDocument;
    const told: string[] = [];
    for (let i = 0; i < seconds; i += 1)
      ({ document: this.document, timers: this.timers } = decideNotifications({
        document: this.document,
        timers: this.timers,
        targets: this.targets,
        conditions: conditionsOf(status, () => true),
        unknown: unknownSources(status),
        groups: [{ record: this.record, changes: this.changes as ChangeOfPrimary[] }],
        crashes: crashesIn(status),
        isDone: (target, id) => this.delivered.includes(`${target} ${id}`),
        now: (this.#now += 1_000),
        compose: (alerts) => {
          told.push(alerts.map(({ state, code }) => `${state} ${code}`).join(', '));
          return { id: String((this.#ids += 1)), time: '', alerts };
        },
      }));
    return told;
  }
}

it('tells of a failover and its lost host at once, in one notification', () => {
  const cluster = new Cluster();
  const failover = { group: 'main', kind: 'failover', from: 'n1', to: 'n2', waitedMs: 1 } as const;
  cluster.changes = [{ ...failover, term: 2 }];
  expect(cluster.pass(5), 'it was before `notify`').toEqual([]);
  cluster.changes.push({ ...failover, kind: 'switchover', term: 3 });
  cluster.isLost = true;
  expect(cluster.pass(3)).toEqual([]);
  cluster.changes.push({ ...failover, term: 4 });
  cluster.record.slots = { term: 4, names: [], lost: ['feed'], inherited: [] };
  expect(cluster.pass(1)).toEqual(['event failover, event slot-lost, firing host-unreachable']);
  cluster.timers = NO_TIMERS;
  expect(cluster.pass(3_600), 'under the next leading agent').toEqual([]);
  cluster.isLost = false;
  expect(cluster.pass(60)).toEqual(['resolved host-unreachable']);
});

it('tells again when a disk gets worse, and not of its end while the host is lost', () => {
  const cluster = new Cluster();
  cluster.member = problem('disk-low', 'info');
  expect(cluster.pass(60)).toEqual(['firing disk-low']);
  cluster.member = problem('disk-full', 'warning');
  expect(cluster.pass(60)).toEqual(['firing disk-full']);
  cluster.isLost = true;
  expect(cluster.pass(60)).toEqual(['firing host-unreachable']);
  cluster.isLost = false;
  cluster.member = {};
  expect(cluster.pass(60)).toEqual([
    'resolved disk-full, resolved disk-low, resolved host-unreachable',
  ]);
});

it('makes a few notifications of a condition that comes and goes for an hour', () => {
  const cluster = new Cluster();
  const told = Array.from({ length: 120 }, (_, i) => {
    cluster.isLost = i % 2 === 0;
    return cluster.pass(30);
  });
  expect(told.flat()).toHaveLength(3);
  expect(cluster.pass(60)).toEqual(['resolved host-unreachable']);
});

it('tells once of a shared volume that is full, and promises no failover', () => {
  const cluster = new Cluster();
  const full = { state: 'failed', error: null, ...problem('disk-full', 'warning') };
  const members = ['n1', 'n2', 'n3'].map((name) => ({ name, ...full }) as MemberStatus);
  cluster.group = { storage: 'shared', members };
  expect(cluster.pass(120)).toEqual(['firing disk-full']);
  expect(JSON.stringify(cluster.document)).not.toContain('replaces');
});

it('keeps a notification for each target until it is delivered, and tells a new one', () => {
  const cluster = new Cluster();
  cluster.targets = ['a', 'b'];
  cluster.notices = [reason('certificate-expiring', 'h1', { certificate: 'it', expires: 'soon' })];
  expect(cluster.pass(60)).toEqual(['firing certificate-expiring']);
  cluster.delivered = ['a 1'];
  cluster.targets = ['a', 'b', 'c'];
  expect(cluster.pass(60)).toEqual(['firing certificate-expiring']);
  expect(cluster.document!.outbox).toMatchObject([
    { notification: { id: '1' }, to: ['b'] },
    { notification: { id: '2' }, to: ['c'] },
  ]);
  cluster.delivered.push('b 1', 'c 2');
  cluster.pass(1);
  expect(cluster.document!.outbox).toEqual([]);
});

it('tells of each crash once, after the recovery, unless a failover has followed', () => {
  const cluster = new Cluster();
  const crashed = (time: string, state = 'running') =>
    (cluster.member = { state, crash: { time, term: 1 } });
  crashed('before `notify`');
  expect(cluster.pass(5)).toEqual([]);
  crashed('first', 'starting');
  expect(cluster.pass(5)).toEqual([]);
  crashed('first');
  expect(cluster.pass(5)).toEqual(['event server-crashed']);
  crashed('second');
  expect(cluster.pass(30)).toEqual([]);
  expect(cluster.pass(30)).toEqual(['event server-crashed']);
  cluster.timers = NO_TIMERS;
  expect(cluster.pass(120), 'under the next leading agent').toEqual([]);
  crashed('third');
  cluster.changes = [{ group: 'main', kind: 'failover', from: 'n1', term: 2, waitedMs: 1 }];
  expect(cluster.pass(120)).toEqual(['event failover']);
});

const QUERY = 'select card from customers';
const error = { code: 'postgres-failed', message: `STATEMENT: ${QUERY}` } as const;
const backups = (patch: object): Partial<GroupStatus> => ({
  archive: { state: 'streaming', error: null } as GroupStatus['archive'],
  backups: {
    last: null,
    errors: [],
    test: null,
    running: null,
    ...patch,
  } as unknown as BackupStatus,
});

it.each<[string[], Partial<GroupStatus>, Partial<MemberStatus>?]>([
  [['firing group-down'], { reasons: [reason('primary-failed', 'n1', { detail: error.message })] }],
  [[], { reasons: [reason('primary-stopped', 'n1')] }],
  [['firing member-down'], {}, { state: 'failed', error }],
  [[], {}, { state: 'stopped', stoppedSince: 'noon' }],
  [[], {}, { state: 'attaching' }],
  [['firing test-restore-failed'], backups({ test: { failure: QUERY } })],
  [
    ['firing backup-failing'],
    backups({ errors: [{ task: 'backup', error: { message: 'full' } }] }),
  ],
  [
    ['firing archive-failing'],
    { archive: { error: { message: 'away' } } as GroupStatus['archive'] },
  ],
])('tells %j, and no query, of %j', (expected, group, member = {}) => {
  const cluster = Object.assign(new Cluster(), { group, member });
  expect(cluster.pass(120)).toEqual(expected);
  expect(JSON.stringify(cluster.document)).not.toContain(QUERY);
});

it('tells of each repository by itself', () => {
  const cluster = new Cluster();
  const failing = (...places: string[]): void => {
    const repositories = ['/a', '/b'].map((to) => ({
      archive: places.includes(to)
        ? { to, state: 'waiting', error }
        : { to, state: 'streaming', error: null },
    }));
    cluster.group = { ...repositories[0], repositories } as Partial<GroupStatus>;
  };
  failing('/b');
  expect(cluster.pass(120)).toEqual(['firing archive-failing']);
  expect(JSON.stringify(cluster.document)).toContain('repository /b: WAL is not archived');
  failing('/a', '/b');
  expect(cluster.pass(120)).toEqual(['firing archive-failing']);
  failing('/a');
  expect(cluster.pass(120)).toEqual(['resolved archive-failing']);
});
