import { describe, expect, it } from 'vitest';
import type { Goal } from '../../model/record.ts';
import { configurationOf, type ConfigurationInput } from './configuration.ts';
import { GOAL } from '../testing/build.ts';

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
    passfile: '/home/replication.pass',
    authorities: '/home/root.crt',
    certificate: '/home/server.crt',
    key: '/home/server.key',
  },
  tls: null,
  restoreCommand: '/home/restore.sh',
  quorum: false,
  electable: ['pgorbit_n2'],
  limits: null,
  ...patch,
});

/** The last value of a setting in the file; null if it has none. */
function setting(text: string, name: string): string | null {
  return (
    text
      .split('\n')
      .findLast((line) => new RegExp(`^${name}\\s*=`).test(line))
      ?.replace(/^[^=]*=\s*/, '') ?? null
  );
}

describe('configurationOf', () => {
  it('gives a follower its upstream and its slot', () => {
    const text = configurationOf(input());
    expect(setting(text, 'primary_conninfo')).toMatch(
      /host=''10.0.0.1'' port=''5432''.*application_name=''n2@7''/,
    );
    expect(setting(text, 'primary_slot_name')).toBe("'pgorbit_n2'");
    expect(setting(text, 'cluster_name')).toBe("'n2'");
  });

  it('keeps the password out of the setting, which others may read', () => {
    const conninfo = setting(configurationOf(input()), 'primary_conninfo');
    expect(conninfo).toContain("passfile=''/home/replication.pass''");
    expect(conninfo).not.toContain('password');
    expect(conninfo).toContain("require_auth=''scram-sha-256''");
    expect(
      setting(configurationOf(input({ major: 15 })), 'primary_conninfo'),
      'an error to libpq before 16',
    ).not.toContain('require_auth');
  });

  it('uses TLS between machines, unless the user has turned it off', () => {
    const tls = { serves: true };
    const sslmode = (patch: Partial<ConfigurationInput>): string | undefined =>
      /sslmode=''([a-z-]+)''/.exec(
        setting(configurationOf(input({ tls, ...patch })), 'primary_conninfo')!,
      )?.[1];
    const near: Goal = { ...follow, upstream: { member: 'n1', address: '127.0.0.1', port: 1 } };
    expect(sslmode({})).toBe('verify-full');
    expect(sslmode({ settings: { ssl_cert_file: 'mine.crt' } })).toBe('require');
    expect(sslmode({ settings: { ssl: 'off' } })).toBeUndefined();
    expect(sslmode({ goal: near })).toBeUndefined();
    expect(sslmode({ goal: near, major: 15 }), 'in place of require_auth').toBe('verify-full');
    expect(sslmode({ tls: null })).toBeUndefined();
    const file = (settings: Record<string, string>): string | null =>
      setting(configurationOf(input({ tls, settings })), 'ssl_cert_file');
    expect(file({})).toBe("'/home/server.crt'");
    expect(file({ ssl_cert_file: 'mine.crt' })).toBe("'mine.crt'");
    expect(setting(configurationOf(input({ tls, settings: { ssl: 'off' } })), 'ssl')).toBe("'off'");
  });

  it('lets only the primary of a quorum group acknowledge commits', () => {
    for (const goal of [follow, { kind: 'promise' } as const])
      expect(
        setting(configurationOf(input({ quorum: true, goal })), 'synchronous_standby_names'),
      ).toBe(`'ANY 1 ("nobody@0")'`);
    expect(
      setting(
        configurationOf(input({ quorum: true, goal: { kind: 'create' } })),
        'synchronous_standby_names',
      ),
      'the first server makes its accounts alone',
    ).toBe("''");
    expect(
      setting(configurationOf(input({ quorum: true, goal: primary })), 'synchronous_standby_names'),
    ).toBe("'ANY 1 (n2)'");
    expect(setting(configurationOf(input()), 'synchronous_standby_names')).toBe("''");
  });

  it('already has the settings of a primary for the likely winner of an election', () => {
    const names = { synchronousNames: 'ANY 1 ("n1@2")', slots: ['pgorbit_n1'] };
    const text = (goal: Goal): string =>
      configurationOf(input({ quorum: true, settings: { wal_level: 'logical' }, goal }));
    expect(text({ kind: 'promise', ...names })).toBe(
      text({
        kind: 'promote',
        ...names,
        predecessors: [],
        acceptLoss: false,
        timeline: 2,
        catchUp: null,
        atLeast: null,
      }),
    );
  });

  it('synchronizes logical slots to standbys if such slots are possible', () => {
    const logical = { settings: { wal_level: 'logical' } };
    expect(setting(configurationOf(input()), 'sync_replication_slots')).toBeNull();
    expect(
      setting(configurationOf(input({ ...logical, major: 16 })), 'sync_replication_slots'),
    ).toBeNull();
    const standby = configurationOf(input({ ...logical, major: 17 }));
    expect(setting(standby, 'sync_replication_slots')).toBe("'on'");
    expect(setting(standby, 'primary_conninfo')).toContain("dbname=''postgres''");
    const awaited = configurationOf(
      input({ ...logical, goal: { ...primary, slots: ['pgorbit_n2', 'pgorbit_logger'] } }),
    );
    expect(
      setting(awaited, 'synchronized_standby_slots'),
      'no logger, whose slot never holds what a subscriber needs',
    ).toBe("'pgorbit_n2'");
  });

  it('gives a primary its synchronous names and no upstream', () => {
    const text = configurationOf(input({ goal: primary }));
    expect(setting(text, 'synchronous_standby_names')).toBe("'ANY 1 (n2)'");
    expect(setting(text, 'primary_conninfo')).toBeNull();
  });

  it('always sets restore_command, because setting it at a promotion is too late', () => {
    for (const goal of [follow, promote, primary])
      expect(setting(configurationOf(input({ goal })), 'restore_command')).toBe(
        "'/home/restore.sh'",
      );
  });

  it('lets no reader hold up a promotion', () => {
    const settings = { max_standby_streaming_delay: '-1' };
    expect(
      setting(configurationOf(input({ settings, goal: promote })), 'max_standby_streaming_delay'),
    ).toBe("'0'");
    expect(setting(configurationOf(input({ settings })), 'max_standby_streaming_delay')).toBe(
      "'-1'",
    );
  });

  it('keeps a standby at no less than the limits that its WAL asks for', () => {
    const limits = {
      maxConnections: 300,
      maxWorkerProcesses: 8,
      maxWalSenders: 16,
      maxPreparedTransactions: 0,
      maxLocksPerTransaction: 64,
    } as NonNullable<ConfigurationInput['limits']>;
    expect(
      setting(
        configurationOf(input({ settings: { max_connections: '100' }, limits })),
        'max_connections',
      ),
    ).toBe("'300'");
    expect(
      setting(
        configurationOf(input({ settings: { max_connections: '500' }, limits })),
        'max_connections',
      ),
    ).toBe("'500'");
    expect(
      setting(configurationOf(input({ settings: { max_connections: '100' } })), 'max_connections'),
    ).toBe("'100'");
  });
});
