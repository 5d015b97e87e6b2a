/** Finds in a server's log why it failed to start, and which of its processes crashed. */
import { FORMER_TEXTS } from '../model/compat.ts';
import { BAD_DATA } from '../model/repair.ts';
import type { ErrorReport } from '../system/errors.ts';

/** A log as it is without `log_error_verbosity = verbose`, which adds SQLSTATEs and locations. */
export const tersely = (log: string): string =>
  log
    .replace(/^(.*?: {2})(?=[A-Z]*\d)[0-9A-Z]{5}: /gm, '$1')
    .replace(/^.*\bLOCATION: {2}.*\n?/gm, '');

interface Explanation extends ErrorReport {
  /** Matches the server's message. Its first capture group replaces `%` in `message`. */
  pattern: RegExp;
}

/** The first match is used. Causes come before their consequences, which the server logs later. */
const EXPLANATIONS: readonly Explanation[] = [
  // The server logs two lines, of which the second contains the port.
  {
    pattern: /Address already in use[\s\S]*?on port (\d+)/,
    code: 'port-in-use',
    message: 'port % is in use by another program',
    hint: 'stop that program (`ss -ltnp` names it), or give the member another port',
  },
  {
    pattern: /Address already in use/,
    code: 'port-in-use',
    message: 'the port is in use by another program',
    hint: 'stop that program (`ss -ltnp` names it), or give the member another port',
  },
  {
    pattern: /Cannot assign requested address/,
    code: 'host-unreachable',
    message: 'this machine does not have the address on which PostgreSQL should listen',
    hint: "correct the host's address in the manifest",
  },
  {
    pattern: /lock file "postmaster\.pid" already exists[\s\S]*?\(PID (\d+)\)/,
    code: 'locked',
    message: 'another server (process %) already runs in this data directory',
    hint: 'stop it first',
  },
  {
    pattern: /pre-existing shared memory block .* is still in use/,
    code: 'locked',
    message: 'processes of an earlier server still run in this data directory',
    hint: 'kill the postgres processes that use this data directory',
  },
  {
    pattern: /lock file "([^"]*\.s\.PGSQL[^"]*)" already exists/,
    code: 'port-in-use',
    message: 'another server uses the socket %',
    hint: 'stop it, or give the member another port',
  },
  // Shared memory comes before disk space, because /dev/shm reports "No space left on device" too.
  {
    pattern:
      /could not (?:resize|create|open) shared memory segment "[^"]*"[^\n]*No space left on device/,
    code: 'shared-memory',
    message: 'there is too little space in /dev/shm',
    hint: 'make /dev/shm larger (docker: --shm-size), or set dynamic_shared_memory_type = mmap',
  },
  {
    pattern:
      /could not (?:create shared memory segment|map anonymous shared memory|create semaphores)/,
    code: 'shared-memory',
    message: 'the kernel refused the shared memory or semaphores that PostgreSQL requested',
    hint: 'lower shared_buffers or max_connections, or raise the limits of the machine or container',
  },
  {
    pattern: /No space left on device|Disk quota exceeded/,
    code: 'volume-full',
    message: 'the file system of the data directory is full',
    hint: 'free space on it; PostgreSQL starts again after that',
  },
  {
    pattern: /initialized by PostgreSQL version (\d+)/,
    code: 'postgres-failed',
    message: 'the data directory was created by PostgreSQL %, which is a different major version',
    hint: 'set engine.version to that version, or upgrade with pg_upgrade',
  },
  {
    pattern: /database files are incompatible with server/,
    code: 'postgres-failed',
    message:
      'the data directory was created by a PostgreSQL of another version or with other build options',
    hint: 'start it with the PostgreSQL that created it',
  },
  {
    pattern: /data directory "([^"]*)" has (?:invalid permissions|wrong ownership)/,
    code: 'permission',
    message: 'the data directory % has the wrong owner or permissions',
    hint: 'it must belong to the user that runs PostgreSQL, with mode 0700 or 0750',
  },
  {
    pattern: /"root" execution of the PostgreSQL server is not permitted/,
    code: 'permission',
    message: 'PostgreSQL refuses to run as root',
    hint: 'useradd --system --no-create-home postgres',
  },
  {
    pattern: /error while loading shared libraries: ([^:\n]+)/,
    code: 'engine-failed',
    message: 'the library %, which PostgreSQL needs, is missing',
    hint: 'install the package that contains it, or reinstall PostgreSQL',
  },
  {
    pattern: /could not (?:access file|load library) "([^"]+)"/,
    code: 'engine-failed',
    message: 'PostgreSQL cannot load the library %',
    hint: 'install the extension on this host, or remove it from shared_preload_libraries',
  },
  {
    pattern: /unrecognized configuration parameter "([^"]+)"/,
    code: 'setting-refused',
    message: 'PostgreSQL does not know the setting %',
    hint: 'correct "settings" in the manifest',
  },
  {
    pattern: /(?:invalid value for parameter "([^"]+)"|parameter "([^"]+)" requires)/,
    code: 'setting-refused',
    message: 'PostgreSQL refuses the value of the setting %',
    hint: 'correct "settings" in the manifest',
  },
  {
    pattern:
      /recovery aborted because of insufficient parameter settings|hot standby is not possible because of insufficient parameter settings/,
    code: 'setting-refused',
    message:
      "a setting of this replica is lower than the primary's, so that replay cannot continue",
    hint: 'raise max_connections, max_worker_processes, max_wal_senders, max_prepared_transactions and max_locks_per_transaction here first, on the primary last',
  },
  {
    pattern:
      /replication slot "[^\n]*" exists, but "?(wal_level)|HINT: {2}Increase "?(max_(?:replication_slots|prepared_transactions|active_replication_origins))/,
    code: 'setting-refused',
    message: 'the data have slots, subscriptions or prepared transactions that need a higher %',
    hint: 'raise it under "settings" in the manifest',
  },
  {
    pattern: /could not find free replication state, increase "?(\w+)/,
    code: 'setting-refused',
    message: 'the data have subscriptions that need a higher %',
    hint: 'raise it under "settings" in the manifest',
  },
  {
    pattern: /resource manager with ID (\d+) not registered/,
    code: 'setting-refused',
    message: 'the WAL has records of an extension that is not loaded (resource manager %)',
    hint: 'add its library to shared_preload_libraries',
  },
  {
    pattern: /configuration file "([^"]+)" contains errors|syntax error in file "([^"]+)"/,
    code: 'setting-refused',
    message: 'the configuration file % contains errors',
    hint: 'correct it; the log names the line',
  },
  {
    pattern: /could not load "?\S*pg_hba\.conf/,
    code: 'postgres-failed',
    message: 'pg_hba.conf contains errors',
    hint: 'the log names the line; correct `pg_hba` in the manifest, then run `pgorbit up`',
  },
  {
    pattern:
      /could not locate (?:a valid|required) checkpoint record|invalid (?:primary )?checkpoint record/,
    code: 'wal-invalid',
    message: 'the WAL from which recovery must start is missing or damaged',
    ...BAD_DATA,
  },
  {
    pattern: /requested timeline \d+ (?:is not a child of|does not contain)/,
    code: 'wal-invalid',
    message: 'the WAL of this data directory has diverged from the timeline that it should follow',
    ...BAD_DATA,
  },
  {
    pattern: /(?:incorrect checksum in control file|control file contains invalid)/,
    code: 'postgres-failed',
    message: 'the control file of the data directory is damaged',
    ...BAD_DATA,
  },
  {
    pattern: /"([^"\n]+)"[^\n]*: Permission denied/,
    code: 'permission',
    message: "PostgreSQL's user is not allowed to access %",
    hint: 'change its owner to the user that runs PostgreSQL, or let this user access the folders above it',
  },
  {
    pattern: /Permission denied/,
    code: 'permission',
    message: "PostgreSQL's user is not allowed to read its programs or files",
    hint: 'let the user that runs PostgreSQL access the folders above them',
  },
];

/**
 * Finds the cause of a failed start in the last part of the server's log. If the cause is unknown,
 * the log is quoted. Never throws.
 */
export function explainStartFailure(log: string): ErrorReport {
  const logTail = tersely(log);
  for (const { pattern, message, ...rest } of EXPLANATIONS) {
    const match = pattern.exec(logTail);
    if (match !== null)
      return { ...rest, message: message.replace('%', () => match[1] ?? match[2] ?? '') };
  }
  // Clients that connect too early are refused with a FATAL error, too.
  const lines = logTail
    .split('\n')
    .filter((line) => line.trim() !== '' && !line.includes('FATAL:  the database system is '));
  const last = lines.findLast((line) => /(FATAL|PANIC|ERROR):/.test(line)) ?? lines.at(-1);
  return {
    code: 'postgres-failed',
    message:
      last === undefined
        ? 'PostgreSQL exited immediately without a message'
        : `PostgreSQL did not start: ${last.replace(/^.*?(FATAL|PANIC|ERROR):\s*/, '')}`,
    ...(showsDamage(logTail)
      ? { ...BAD_DATA, hint: FORMER_TEXTS.damaged }
      : { hint: 'see its log for details' }),
  };
}

/** The postmaster misses a file that every data directory has. */
const FILES_MISSING =
  /could not find the database system|is not a valid data directory|could not read file "global\/pg_control": read|could not open directory "pg_\w+": No such file/;
/** Failures of the machine and of the configuration, which other data would meet too. */
const NOT_THE_DATA =
  /out of (?:shared )?memory|Cannot allocate memory|Too many open files|Read-only file system|Check free disk space|could not restore file/;

/** The startup process has crashed, or has failed at a record or a file that is missing or is not what it should be. */
const EVIDENCE =
  /PANIC: |startup process \(PID \d+\) was terminated|FATAL: .*\n(?:.*(?:DETAIL|HINT): .*\n)*.*CONTEXT: +WAL redo at|FATAL: .*(?:invalid|incorrect|mismatch|does not match|inconsistent|required WAL directory|Structure needs cleaning|corrupt|unexpected|magic|unsupported version|No such file|could not (?:read|find|locate|access status)|history file|WAL ends before|WAL file is from different)/;

const showsDamage = (log: string): boolean =>
  ((replayFailed(log) && EVIDENCE.test(log)) || FILES_MISSING.test(log)) && !NOT_THE_DATA.test(log);

/** Matches the messages of LogChildExit() in postmaster.c. Exit codes 0 and 1 are not crashes. */
const CRASHED =
  /LOG:\s+(.* \(PID \d+\) (?:was terminated by .*|exited with exit code (?![01]$)\d+))$/gm;

/** Whether the replay of WAL has failed. A startup process that was killed has not. */
export const replayFailed = (log: string): boolean =>
  /startup process \(PID \d+\) (?:exited with exit code [1-9]|was terminated by signal (?:6|11):)/.test(
    log,
  );

/** The server's last message about a process that crashed, or null. */
export const lastCrash = (log: string): string | null =>
  [...tersely(log).matchAll(CRASHED)].at(-1)?.[1] ?? null;
