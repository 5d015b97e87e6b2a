import { describe, expect, it } from 'vitest';
import type { InForce } from './observe.ts';
import { compareProblems, findProblems, type Finding, type Looked } from './problems.ts';

const calm: InForce = {
  pendingRestart: [],
  former: {},
  foreign: [],
  errors: [],
  ruleErrors: [],
  limits: { max_connections: 100, max_wal_senders: 16 },
  sessionSettings: [],
  readOnly: false,
  passwordKnown: true,
};
const primary: Looked['observation'] = {
  inRecovery: false,
  replayPaused: false,
  sendersUsedUp: false,
  logicalSlots: [],
};

const found = (patch: Partial<Looked>): Finding[] =>
  findProblems({
    member: 'n1',
    quorum: true,
    observation: primary,
    inForce: calm,
    refusal: null,
    refused: undefined,
    limits: null,
    wanted: new Map([['max_slot_wal_keep_size', '4GB']]),
    ...patch,
  });
const inFile = (name: string, value: string, file = '/d/postgresql.auto.conf') => ({
  name,
  value,
  file,
  line: 3,
});

describe('the problems of a running member', () => {
  it('include an incomplete copy of a logical slot on a replica', () => {
    const logicalSlots = [
      { name: 'old', lasts: true },
      { name: 'new', lasts: false },
    ];
    expect(found({ observation: { ...primary, inRecovery: true, logicalSlots } })).toMatchObject([
      { code: 'slot-incomplete', level: 'info', message: expect.stringContaining('slot new') },
    ]);
    expect(found({ observation: { ...primary, logicalSlots } })).toEqual([]);
  });

  it('include refused replicas', () => {
    const observation = { ...primary, sendersUsedUp: true };
    expect(found({ observation })).toMatchObject([{ code: 'replicas-refused' }]);
  });

  it('include rules of pg_hba.conf that are invalid or never apply', () => {
    const rule = (error: string) =>
      found({
        inForce: {
          ...calm,
          ruleErrors: [{ key: 'pg_hba', rule: 'host all all all oauth', error }],
        },
      });
    expect(rule('not supported by this build')).toMatchObject([
      {
        code: 'access-rule-invalid',
        level: 'warning',
        message: expect.stringContaining('"host all all all oauth"'),
      },
    ]);
    expect(rule('hostssl record cannot match because SSL is disabled')).toMatchObject([
      { level: 'info' },
    ]);
  });

  it('are empty if nothing relevant has changed', () => {
    expect(found({})).toEqual([]);
    expect(found({ inForce: { ...calm, foreign: [inFile('work_mem', '8MB')] } })).toEqual([]);
  });

  it('include refused client connections, even if the agent itself can connect', () => {
    const refusal = { message: 'all connections are in use', hint: 'end some' };
    expect(found({ refusal })).toMatchObject([{ code: 'clients-refused', level: 'warning' }]);
  });

  it('include a fallback to the former settings', () => {
    const refused = { settings: { max_connections: '100' }, why: 'it needs more' };
    expect(found({ refused })).toMatchObject([
      { code: 'former-settings', message: expect.stringContaining('max_connections = 100') },
    ]);
  });

  it('include paused replay, and how to resume it', () => {
    const observation = { ...primary, inRecovery: true, replayPaused: true };
    expect(found({ observation })).toMatchObject([
      { code: 'replay-paused', level: 'warning', hint: expect.stringContaining('resume') },
    ]);
    expect(
      found({
        observation,
        limits: { maxConnections: 150, maxWalSenders: 16 } as Looked['limits'],
      }),
    ).toMatchObject([
      {
        code: 'replay-paused',
        message: expect.stringContaining('because max_connections must'),
        hint: '`pgorbit restart n1`',
      },
    ]);
  });

  it('include a harmful setting only if a reload does not correct it', () => {
    const fsync = inFile('fsync', 'off');
    expect(found({ inForce: { ...calm, foreign: [fsync] } })).toEqual([]);
    const hot = inFile('hot_standby', 'off');
    expect(
      found({ inForce: { ...calm, foreign: [hot], pendingRestart: ['hot_standby'] } }),
    ).toMatchObject([{ code: 'setting-harmful', hint: '`pgorbit restart n1`' }]);
    const byHand = inFile('archive_cleanup_command', 'rm', '/d/postgresql.conf');
    expect(found({ inForce: { ...calm, foreign: [byHand] } })).toMatchObject([
      { code: 'setting-harmful', hint: expect.stringContaining('/d/postgresql.conf') },
    ]);
  });

  it('include a setting that overrides the manifest', () => {
    const foreign = [inFile('max_slot_wal_keep_size', '-1')];
    const waiting = { ...calm, foreign, pendingRestart: ['max_slot_wal_keep_size'] };
    expect(found({ inForce: waiting })).toEqual([]);
    expect(found({ inForce: { ...calm, foreign } })).toMatchObject([
      { code: 'setting-overridden', level: 'info', message: expect.stringContaining('not 4GB') },
    ]);
  });

  it('include errors in configuration files, and a read-only primary', () => {
    const errors = [{ file: '/d/postgresql.conf', line: 9, error: 'syntax error' }];
    expect(found({ inForce: { ...calm, errors, readOnly: true } })).toMatchObject([
      { code: 'settings-unreadable', level: 'warning' },
      { code: 'read-only', level: 'warning' },
    ]);
  });

  it('include roles and databases that bypass the quorum or are read-only, with SQL to reset them', () => {
    const sessionSettings = [
      { role: 'app', database: null, settings: ['synchronous_commit=off', 'work_mem=8MB'] },
      { role: null, database: 'Shop', settings: ['default_transaction_read_only=on'] },
      { role: 'app', database: 'Shop', settings: ['synchronous_commit=remote_apply'] },
    ];
    const inForce = { ...calm, sessionSettings };
    expect(found({ inForce }).map(({ code, level, hint }) => [code, level, hint])).toEqual([
      ['commits-weakened', 'info', '`alter role "app" reset synchronous_commit`'],
      ['read-only-sessions', 'info', '`alter database "Shop" reset default_transaction_read_only`'],
    ]);
    expect(found({ inForce, quorum: false })).toHaveLength(1);
  });
});

it('a problem keeps the time of its first detection, and causes an event when found and when solved', () => {
  const one: Finding = { code: 'read-only', level: 'warning', message: 'm', hint: 'h' };
  const first = compareProblems([], [one], '2026-01-01T00:00:00.000Z');
  expect(first.events).toEqual([{ level: 'warning', kind: 'read-only', message: 'm (h)' }]);
  const other: Finding = { ...one, code: 'replay-paused' };
  const next = compareProblems(first.problems, [other, one], '2026-01-02T00:00:00.000Z');
  expect(next.problems).toEqual([
    { ...other, since: '2026-01-02T00:00:00.000Z' },
    { ...one, since: '2026-01-01T00:00:00.000Z' },
  ]);
  expect(next.events).toMatchObject([{ kind: 'replay-paused' }]);
  expect(compareProblems(next.problems, [one], '').events).toMatchObject([
    { level: 'info', kind: 'problem-solved' },
  ]);
});
