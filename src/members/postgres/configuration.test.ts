import { describe, expect, it } from 'vitest';
import type { Goal } from '../../model/record.ts';
import { configurationOf, type ConfigurationInput } from './configuration.ts';
import { GOAL } from '../testing/build.ts';
import { settingsIn } from '../../engine/config.ts';

const follow: Goal = {
  kind: 'follow',
  upstream: { member: 'n1', address: '10.0.0.1', port: 5432 },
  slot: 'pgorbit_n2',
  name: 'n2@7',
};
const promote: Goal = GOAL.promote;
const primary: Goal = { kind: 'primary', slots: [], synchronousNames: 'ANY 1 (n2)', change: 0 };

const input = (patch: Partial<ConfigurationInput> = {}): ConfigurationInput => ({
  major: 18,
  member: 'n2',
  driver: 'reflink',
  settings: {},
  goal: follow,
  replication: { user: 'rep', password: "it's\\" },
  files: {
    nodeCertificate: '/home/node.crt',
    nodeKey: '/home/node.key',
    sourceAuthorities: '/home/source.crt',
    sourceIdentity: '/home/source.key',
    siteAuthorities: '/home/site.crt',
    routerAuthority: '/home/routers.crt',
    address: '/home/pgorbit-address.conf',
    passfile: '/home/replication.pass',
    authorities: '/home/root.crt',
    certificate: '/home/server.crt',
    key: '/home/server.key',
  },
  tls: null,
  restoreCommand: '/home/restore.sh',
  quorum: false,
  runsLogical: false,
  awaitedSlots: ['pgorbit_n2'],
  limits: null,
  ...patch,
});

/** The value of a setting in the member's configuration; null if it has none. */
const setting = (name: string, patch: Partial<ConfigurationInput> = {}): string | null =>
  settingsIn(configurationOf(input(patch))).get(name) ?? null;

describe('configurationOf', () => {
  it.each([
    [8, 'pgaudit', '0'],
    [0, 'pg_cron, pgaudit', null],
  ])('holds the workers of a standby whose primary has %i', (workers, preloaded, subscribers) => {
    const held = {
      holdsWorkers: true,
      settings: { max_worker_processes: '0', shared_preload_libraries: 'pg_cron, pgaudit' },
      limits: { maxWorkerProcesses: workers } as ConfigurationInput['limits'],
    };
    expect(setting('shared_preload_libraries', held)).toBe(preloaded);
    expect(setting('max_logical_replication_workers', held)).toBe(subscribers);
  });

  it('gives a follower its upstream and its slot', () => {
    expect(setting('primary_conninfo')).toMatch(
      /host='10.0.0.1' port='5432'.*application_name='n2@7'/,
    );
    expect(setting('primary_slot_name')).toBe('pgorbit_n2');
    expect(setting('cluster_name')).toBe('n2');
  });

  it('keeps the password out of primary_conninfo, which other roles may read', () => {
    const conninfo = setting('primary_conninfo');
    expect(conninfo).toContain("passfile='/home/replication.pass'");
    expect(conninfo).not.toContain('password');
    expect(conninfo).toContain("require_auth='scram-sha-256'");
    expect(setting('primary_conninfo', { major: 15 }), 'an error to libpq before 16').not.toContain(
      'require_auth',
    );
  });

  it('uses TLS between machines, unless the user has turned it off', () => {
    const tls = { serves: true };
    const sslmode = (patch: Partial<ConfigurationInput>): string | undefined =>
      /sslmode='([a-z-]+)'/.exec(setting('primary_conninfo', { tls, ...patch })!)?.[1];
    const near: Goal = { ...follow, upstream: { member: 'n1', address: '127.0.0.1', port: 1 } };
    expect(sslmode({})).toBe('verify-full');
    expect(sslmode({ settings: { ssl_cert_file: 'mine.crt' } })).toBe('require');
    expect(sslmode({ settings: { ssl_cert_file: '/mine.crt' }, verifies: true })).toBe(
      'verify-full',
    );
    expect(sslmode({ settings: { ssl: 'off' } })).toBeUndefined();
    expect(sslmode({ goal: near })).toBeUndefined();
    expect(sslmode({ goal: near, major: 15 }), 'in place of require_auth').toBe('verify-full');
    expect(sslmode({ tls: null })).toBeUndefined();
    const file = (settings: Record<string, string>): string | null =>
      setting('ssl_cert_file', { tls, settings });
    expect(file({})).toBe('/home/server.crt');
    expect(file({ ssl_cert_file: 'mine.crt' })).toBe('mine.crt');
    expect(setting('ssl', { tls, settings: { ssl: 'off' } })).toBe('off');
  });

  it('blocks commits on members of a quorum group that are not the primary', () => {
    const names = (goal: Goal) => setting('synchronous_standby_names', { quorum: true, goal });
    for (const goal of [follow, { kind: 'promise' } as const])
      expect(names(goal)).toBe('ANY 1 ("nobody@0")');
    expect(names({ kind: 'create' }), 'the first server makes its accounts alone').toBe('');
    expect(names(primary)).toBe('ANY 1 (n2)');
    expect(setting('synchronous_standby_names')).toBe('');
  });

  it('configures the likely winner of an election as for its promotion', () => {
    const names = { synchronousNames: 'ANY 1 ("n1@2")', slots: ['pgorbit_n1'] };
    const text = (goal: Goal): string =>
      configurationOf(input({ quorum: true, settings: { wal_level: 'logical' }, goal }));
    expect(text({ kind: 'promise', ...names })).toBe(
      text({ ...GOAL.promote, ...names, predecessors: [], timeline: 2 }),
    );
  });

  it('synchronizes logical slots to standbys with wal_level = logical, from PostgreSQL 17 on', () => {
    const logical = { settings: { wal_level: 'logical' }, runsLogical: true };
    expect(setting('sync_replication_slots')).toBeNull();
    expect(setting('sync_replication_slots', { ...logical, major: 16 })).toBeNull();
    const standby = { ...logical, major: 17 };
    expect(setting('sync_replication_slots', standby)).toBe('on');
    expect(setting('primary_conninfo', standby)).toContain("dbname='postgres'");
    expect(setting('synchronized_standby_slots', { ...logical, goal: primary })).toBe('pgorbit_n2');
  });

  it('keeps logical slots under the default level from PostgreSQL 19 on', () => {
    const major = 19;
    expect(setting('synchronized_standby_slots', { major, goal: primary })).toBe('pgorbit_n2');
    expect(setting('primary_conninfo', { major })).toContain("dbname='postgres'");
    expect(setting('sync_replication_slots', { major })).toBeNull();
    expect(setting('sync_replication_slots', { major, runsLogical: true })).toBe('on');
  });

  it('synchronizes no slots until the server has been restarted with that level', () => {
    for (const settings of [{ wal_level: 'logical' }, { sync_replication_slots: 'on' }])
      expect(setting('sync_replication_slots', { settings, major: 17 })).toBeNull();
  });

  it("gives short timeouts only to the members' own replication", () => {
    expect(setting('wal_sender_timeout', { goal: primary })).toBeNull();
    expect(setting('wal_receiver_timeout', { goal: primary })).toBeNull();
    expect(setting('wal_receiver_timeout')).toBe('15s');
    expect(setting('primary_conninfo')).toContain("options='-c wal_sender_timeout=10s'");
    expect(setting('primary_conninfo')).toContain("tcp_user_timeout='10000'");
    const settings = { wal_sender_timeout: '5min' };
    expect(setting('primary_conninfo', { settings })).not.toContain('tcp_user_timeout');
    expect(setting('primary_conninfo', { settings })).not.toContain('wal_sender_timeout');
  });

  it('gives a primary its synchronous names and no upstream', () => {
    expect(setting('synchronous_standby_names', { goal: primary })).toBe('ANY 1 (n2)');
    expect(setting('primary_conninfo', { goal: primary })).toBeNull();
  });

  it('always sets restore_command, because setting it at a promotion is too late', () => {
    for (const goal of [follow, promote, primary])
      expect(setting('restore_command', { goal })).toBe('/home/restore.sh');
  });

  it('sets the standby delay to 0 for a promotion, so that queries cannot delay it', () => {
    const settings = { max_standby_streaming_delay: '-1' };
    expect(setting('max_standby_streaming_delay', { settings, goal: promote })).toBe('0');
    expect(setting('max_standby_streaming_delay', { settings })).toBe('-1');
  });

  it("never sets a standby's limits below those in its pg_control", () => {
    const limits = {
      maxConnections: 300,
      maxWorkerProcesses: 8,
      maxWalSenders: 16,
      maxPreparedTransactions: 0,
      maxLocksPerTransaction: 64,
    };
    const allowed = (max_connections: string, least: ConfigurationInput['limits']) =>
      setting('max_connections', { settings: { max_connections }, limits: least });
    expect(allowed('100', limits)).toBe('300');
    expect(allowed('500', limits)).toBe('500');
    expect(allowed('100', null)).toBe('100');
  });
});

it('flushes data of many files with syncfs, unless the manifest says otherwise', () => {
  const name = 'recovery_init_sync_method';
  expect(setting(name)).toBeNull();
  expect(setting(name, { syncfs: true })).toBe('syncfs');
  expect(setting(name, { syncfs: true, settings: { [name]: 'fsync' } })).toBe('fsync');
});

it('reads no pages ahead of the replay on Ceph', () => {
  expect(setting('recovery_prefetch')).toBeNull();
  expect(setting('recovery_prefetch', { isOnCeph: true })).toBe('off');
});
