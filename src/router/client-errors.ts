/** The errors that clients get from the router itself. */
import { toReport, type ErrorCode } from '../system/errors.ts';
import type { ServerError } from '../wire/backend.ts';
import { UpstreamError } from '../wire/client.ts';
import { ClientError } from '../wire/server.ts';

/** The error with which a session ends. */
export type FatalError = Omit<ServerError, 'severity'>;

export const TERMINATED: FatalError = {
  code: '57P01',
  message: 'terminating connection due to administrator command',
};

export const CANCELED = { code: '57014', message: 'canceling statement due to user request' };

/** SQLSTATE transaction_resolution_unknown. */
export const UNCONFIRMED = '08007';

/** The answer instead of a success that a crash or failover could take back. */
export const unconfirmed = (): ClientError =>
  new ClientError(UNCONFIRMED, 'the statement may have been committed, but that is not confirmed', {
    detail: 'The wait for the quorum has ended early, so a failover may lose its changes.',
    hint: 'When the group is healthy, check whether the change is there before you repeat it.',
  });

/**
 * Whether a server process has ended because of SIGTERM, from a user or from a shutdown. After a
 * crash of the postmaster, the code is the same, but the routine is another one.
 */
export const isTermination = (error: ServerError | null): boolean =>
  error?.code === TERMINATED.code && error.others?.['R'] === 'ProcessInterrupts';

/** The SQLSTATEs of pgorbit's own errors. Others are reported as 57P03 (cannot_connect_now). */
const STATES: Partial<Record<ErrorCode, string>> = {
  usage: '22023',
  'no-such-member': '42704',
  'no-such-host': '42704',
  permission: '42501',
  'remove-primary': '55000',
  'state-conflict': '55000',
  'operation-failed': '55000',
  unsafe: '55000',
};

/** Converts an exception to an error for the client. A server's error keeps its code and text. */
export function serverErrorOf(error: unknown): ServerError {
  if (error instanceof UpstreamError) return { ...error.error, severity: 'ERROR' };
  if (error instanceof ClientError) return error.report('ERROR');
  const { code, message: text, hint } = toReport(error);
  return {
    severity: 'ERROR',
    code: STATES[code] ?? '57P03',
    message: text,
    ...(hint === undefined ? {} : { hint }),
  };
}
