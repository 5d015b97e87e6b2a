import { expect, test } from 'vitest';
import { explainStartFailure, lastCrash, replayFailed } from './explain.ts';

// Original output of PostgreSQL 15 to 18.
test.each([
  [
    'LOG:  restored log file "000000010000000000000002" from archive\nFATAL:  could not open file "base/5/1": Permission denied',
    'permission',
    'access base/5/1',
  ],
  [
    'LOG:  could not bind IPv4 address "127.0.0.1": Address already in use\nHINT:  Is another postmaster already running on port 5433? If not, wait a few seconds and retry.\nWARNING:  could not create listen socket for "127.0.0.1"\nFATAL:  could not create any TCP/IP sockets',
    'port-in-use',
    '5433',
  ],
  [
    'FATAL:  lock file "postmaster.pid" already exists\nHINT:  Is another postmaster (PID 4711) running in data directory "/d"?',
    'locked',
    '4711',
  ],
  [
    'FATAL:  pre-existing shared memory block (key 5432001, ID 3) is still in use\nHINT:  Terminate any old server processes associated with data directory "/d".',
    'locked',
    'earlier',
  ],
  [
    'FATAL:  lock file "/s/.s.PGSQL.5432.lock" already exists\nHINT:  Is another postmaster (PID 7) using socket file "/s/.s.PGSQL.5432"?',
    'port-in-use',
    '/s/.s.PGSQL.5432.lock',
  ],
  [
    'FATAL:  could not resize shared memory segment "/PostgreSQL.123" to 1048576 bytes: No space left on device',
    'shared-memory',
    '/dev/shm',
  ],
  [
    'FATAL:  could not map anonymous shared memory: Cannot allocate memory\nHINT:  This error usually means ...',
    'shared-memory',
    'kernel',
  ],
  [
    'FATAL:  could not create semaphores: No space left on device\nDETAIL:  Failed system call was semget(1, 17, 03600).',
    'shared-memory',
    'semaphores',
  ],
  [
    'PANIC:  could not write to file "pg_wal/xlogtemp.5": No space left on device',
    'volume-full',
    'full',
  ],
  [
    'FATAL:  database files are incompatible with server\nDETAIL:  The data directory was initialized by PostgreSQL version 15, which is not compatible with this version 18.4.',
    'postgres-failed',
    '15',
  ],
  [
    'FATAL:  data directory "/d" has invalid permissions\nDETAIL:  Permissions should be u=rwx (0700) or u=rwx,g=rx (0750).',
    'permission',
    '/d',
  ],
  [
    'FATAL:  could not open file "/d/global/pg_filenode.map": Permission denied',
    'permission',
    '/d/global/pg_filenode.map',
  ],
  ['"root" execution of the PostgreSQL server is not permitted.', 'permission', 'root'],
  [
    'postgres: error while loading shared libraries: libicuuc.so.60: cannot open shared object file: No such file or directory',
    'engine-failed',
    'libicuuc.so.60',
  ],
  ['FATAL:  could not access file "citus": No such file or directory', 'engine-failed', 'citus'],
  [
    'LOG:  unrecognized configuration parameter "worc_mem" in file "/d/pgorbit.conf" line 3\nFATAL:  configuration file "/d/postgresql.conf" contains errors',
    'setting-refused',
    'worc_mem',
  ],
  [
    'LOG:  invalid value for parameter "work_mem": "lots"\nFATAL:  configuration file "/d/postgresql.conf" contains errors',
    'setting-refused',
    'work_mem',
  ],
  [
    'LOG:  syntax error in file "/d/postgresql.conf" line 3, near token "="\nFATAL:  configuration file "/d/postgresql.conf" contains errors',
    'setting-refused',
    '/d/postgresql.conf',
  ],
  [
    'FATAL:  recovery aborted because of insufficient parameter settings\nDETAIL:  max_connections = 20 is a lower setting than on the primary server, where its value was 100.',
    'setting-refused',
    'primary',
  ],
  ['FATAL:  could not locate required checkpoint record at 0/2000028', 'wal-invalid', 'WAL'],
  [
    "FATAL:  requested timeline 2 is not a child of this server's history",
    'wal-invalid',
    'diverged',
  ],
  ['FATAL:  could not load /d/pg_hba.conf', 'postgres-failed', 'pg_hba.conf'],
  [
    '2026-01-01 00:00:00 UTC [1] LOG:  starting\n2026-01-01 00:00:00 UTC [1] FATAL:  something new\n2026-01-01 00:00:00 UTC [1] LOG:  database system is shut down',
    'postgres-failed',
    'something new',
  ],
  [
    'FATAL:  maximum number of prepared transactions reached\npgorbit_agent@postgres FATAL:  the database system is starting up\nLOG:  database system is shut down',
    'postgres-failed',
    'prepared transactions',
  ],
  ['', 'postgres-failed', 'without a message'],
])('%s', (log, code, inMessage) => {
  const report = explainStartFailure(log);
  expect(report.code).toBe(code);
  expect(report.message).toContain(inMessage);
  expect(report.message).not.toContain('%');
  expect(report.hint).not.toBe('');
});

test('finds the last crash of a process, and ignores normal exits', () => {
  const log = `2026-01-01 00:00:00.000 UTC [7] LOG:  client backend (PID 8) was terminated by signal 9: Killed
2026-01-01 00:00:00.000 UTC [7] DETAIL:  Failed process was running: select 1
2026-01-01 00:00:00.000 UTC [7] LOG:  terminating any other active server processes
2026-01-01 00:00:01.000 UTC [7] LOG:  background worker "w" (PID 9) exited with exit code 1`;
  expect(lastCrash(log)).toBe('client backend (PID 8) was terminated by signal 9: Killed');
  expect(lastCrash('')).toBeNull();
});

test.each([
  ['exited with exit code 1', true],
  ['was terminated by signal 6: Aborted', true],
  ['was terminated by signal 9: Killed', false],
])('whether replay has failed if the startup process %s', (how, expected) => {
  expect(replayFailed(`LOG:  startup process (PID 8) ${how}`)).toBe(expected);
});

test('reads a verbose log like any other', () => {
  const lines = (...messages: string[]) =>
    messages
      .map((one) => `2026-01-01 00:00:00.000 UTC [7] ${one}\nLOCATION:  Main, main.c:1\n`)
      .join('');
  const log = lines(
    'FATAL:  XX000: it is broken',
    'FATAL:  57P03: the database system is starting up',
  );
  expect(explainStartFailure(log).message).toBe('PostgreSQL did not start: it is broken');
  const crash = 'server process (PID 8) was terminated by signal 9: Killed';
  expect(lastCrash(lines(`LOG:  00000: ${crash}`))).toBe(crash);
});

const startupFailure = (...lines: string[]) =>
  explainStartFailure(
    [...lines, 'LOG:  startup process (PID 7) exited with exit code 1', ''].join('\n'),
  );

test.each([
  ['wal_level', 'FATAL:  logical replication slot "feed" exists, but wal_level < logical'],
  ['wal_level', 'FATAL:  logical replication slot "feed" exists, but "wal_level" < "logical"'],
  [
    'max_prepared_transactions',
    'FATAL:  maximum number of prepared transactions reached',
    'HINT:  Increase "max_prepared_transactions" (currently 0).',
  ],
  [
    'max_replication_slots',
    'FATAL:  too many replication slots active before shutdown',
    'HINT:  Increase max_replication_slots and try again.',
  ],
  [
    'max_replication_slots',
    'PANIC:  could not find free replication state, increase max_replication_slots',
  ],
])('names %s if the data need more of it: %s', (setting, ...lines) => {
  const report = startupFailure(...lines);
  expect(report).toMatchObject({
    code: 'setting-refused',
    message: expect.stringContaining(setting),
  });
  expect(report.reason).toBeUndefined();
});

test.each([
  ['none', 'FATAL:  must specify "restore_command" when standby mode is not enabled'],
  ['none', 'FATAL:  something that a later release may say'],
  ['bad-data', 'FATAL:  invalid page in block 3 of relation base/5/16384'],
  [
    'bad-data',
    'FATAL:  calculated CRC checksum does not match value stored in file "pg_twophase/1"',
  ],
  ['bad-data', 'FATAL:  failed to add tuple', 'CONTEXT:  WAL redo at 0/3000060 for Heap/INSERT'],
])('speaks of damage only with evidence: %s for %s', (reason, ...lines) => {
  expect(startupFailure(...lines).reason ?? 'none').toBe(reason);
});
