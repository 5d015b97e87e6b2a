/**
 * Every error that a user may see has a code from this table. Scripts can rely on the codes, which
 * docs/errors.md explains. The numbers are the exit codes of the CLI: 0 success, 1 failure, 2
 * incorrect use, 3 refused because it would be unsafe, 4 timeout.
 */
export const ERROR_CODES = {
  // Incorrect use. Nothing was changed.
  usage: 2,
  'manifest-invalid': 2,
  'manifest-unreadable': 2,
  'setting-refused': 2,
  'no-such-cluster': 2,
  'no-such-group': 2,
  'no-such-member': 2,
  'no-such-host': 2,
  'no-such-volume': 2,
  'no-such-backup': 2,
  'no-such-branch': 2,
  'no-such-session': 2,
  'needs-full-backup': 2,
  'backup-key': 2,
  'token-invalid': 2,
  // Refused because it would be unsafe.
  unsafe: 3,
  'merge-conflict': 3,
  'not-ours': 3,
  'other-cluster': 3,
  'host-removed': 3,
  'remove-primary': 3,
  locked: 3,
  paused: 3,
  fenced: 3,
  'fence-failed': 3,
  'backup-damaged': 3,
  'target-unreachable': 3,
  'build-unfit': 3,
  'older-release': 3,
  'newer-release': 3,
  // A step failed, or the environment lacks something.
  'engine-missing': 1,
  'engine-failed': 1,
  'program-missing': 1,
  'port-in-use': 1,
  'host-unreachable': 1,
  'agent-unreachable': 1,
  'agent-failed': 1,
  'no-clone-support': 1,
  'volume-failed': 1,
  'volume-full': 1,
  'shared-memory': 1,
  permission: 1,
  'postgres-failed': 1,
  'wal-invalid': 1,
  'page-damaged': 1,
  'rows-inconsistent': 1,
  'state-conflict': 1,
  'state-corrupt': 1,
  'operation-failed': 1,
  'outcome-unknown': 1,
  unhealthy: 1,
  internal: 1,
  // A timeout. The operation may still succeed later.
  'timed-out': 4,
} as const satisfies Record<string, 1 | 2 | 3 | 4>;

export type ErrorCode = keyof typeof ERROR_CODES;

/**
 * What a program has to know about an error, where its code does not say it. `bad-data`: the
 * member's data are at fault. `no-leader`: an agent answers, but knows of no leading agent.
 * `always-triggers`: a merge needs a choice for the triggers in `subject`.
 */
export type ErrorReason = 'bad-data' | 'no-leader' | 'always-triggers';

/** The form in which errors are sent between processes and appear in `--json` output. */
export interface ErrorReport {
  code: ErrorCode;
  /** One sentence that says what is wrong, and where. */
  message: string;
  /** How to solve the problem, with a command if possible. */
  hint?: string;
  reason?: ErrorReason;
  /** The member that can't be reached, or the work that holds a lock. */
  subject?: string;
}

/** The optional fields of an ErrorReport. */
type ErrorDetails = { [Key in 'hint' | 'reason' | 'subject']?: ErrorReport[Key] | undefined };

/** An error that is meant for the user. */
export class PgorbitError extends Error {
  readonly code: ErrorCode;
  readonly hint: string | undefined;
  readonly reason: ErrorReason | undefined;
  readonly subject: string | undefined;

  constructor(code: ErrorCode, message: string, options: ErrorDetails & { cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = 'PgorbitError';
    this.code = code;
    this.hint = options.hint;
    this.reason = options.reason;
    this.subject = options.subject;
  }

  get exitCode(): 1 | 2 | 3 | 4 {
    return ERROR_CODES[this.code];
  }

  toReport(): ErrorReport {
    return {
      code: this.code,
      message: this.message,
      ...(this.hint === undefined ? {} : { hint: this.hint }),
      ...(this.reason === undefined ? {} : { reason: this.reason }),
      ...(this.subject === undefined ? {} : { subject: this.subject }),
    };
  }

  static fromReport(report: ErrorReport): PgorbitError {
    return new PgorbitError(report.code in ERROR_CODES ? report.code : 'internal', report.message, {
      hint: report.hint,
      reason: report.reason,
      subject: report.subject,
    });
  }
}

/**
 * Converts any thrown value to a report. Unexpected errors keep their message and get the code
 * `internal`.
 */
export function toReport(error: unknown): ErrorReport {
  if (error instanceof PgorbitError) return error.toReport();
  if (isFull(error)) {
    return {
      code: 'volume-full',
      message: (error as Error).message,
      hint: '`pgorbit volume grow`, or free space on the file system; pgorbit then continues automatically',
    };
  }
  const message = messageOf(error);
  if (errnoOf(error) === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return {
      code: 'internal',
      message,
      hint: "the server's certificate is not for its address; `pgorbit status` names the file, if it is your own",
    };
  if (errnoOf(error) !== 'EROFS') return { code: 'internal', message };
  const hint = "the kernel's log (`dmesg`) may say why; repair the file system, and mount it again";
  return { code: 'internal', message, hint };
}

/** The message of any thrown value. */
export const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

/** The `code` of a Node system error (`ENOENT`, `EADDRINUSE`), or undefined. */
export function errnoOf(error: unknown): string | undefined {
  const code = (error as { code?: unknown } | null)?.code;
  return typeof code === 'string' ? code : undefined;
}

/** Whether this process could open no further file or socket, which says nothing about that file. */
export const isOutOfDescriptors = (error: unknown): boolean =>
  /^E[MN]FILE$/.test(errnoOf(error) ?? '') ||
  (error instanceof Error && isOutOfDescriptors(error.cause));

/** Whether `error` is a PgorbitError with one of these codes. */
export const hasCode = (error: unknown, ...codes: ErrorCode[]): error is PgorbitError =>
  error instanceof PgorbitError && codes.includes(error.code);

/** Whether a write failed because the disk or the quota is full. */
export const isFull = (error: unknown): boolean =>
  errnoOf(error) === 'ENOSPC' || errnoOf(error) === 'EDQUOT';

/** For catch(): returns `value` for a PgorbitError with one of the codes, and throws any other error. */
export function ifCode<T>(value: T, ...codes: ErrorCode[]): (error: unknown) => T {
  return (error) => {
    if (hasCode(error, ...codes)) return value;
    throw error;
  };
}

/** For catch(): returns `value` if a file or folder does not exist, and throws any other error. */
export function ifMissing<T>(value: T): (error: unknown) => T {
  return (error) => {
    if (errnoOf(error) === 'ENOENT') return value;
    throw error;
  };
}
