/**
 * What a client is told when the connection to its server is lost while it waits for an answer.
 * Nothing is sent to a server twice: the client decides whether to try again.
 */
import type { ServerError } from '../wire/backend.ts';
import type { TransactionStatus } from './backend.ts';

export interface Interrupted {
  /** The transaction status before the unanswered requests. */
  status: TransactionStatus;
  /** Whether one of these requests may have committed something. */
  commits: boolean;
  /** Whether these requests only begin a transaction. */
  begins: boolean;
  /** The server's fatal error, if it sent one. */
  cause: ServerError | null;
}

export interface Outcome {
  error: ServerError;
  /** The transaction status with which the session continues. */
  status: TransactionStatus;
}

/** "PostgreSQL Error Codes": 40001 serialization_failure, 08007 transaction_resolution_unknown. */
export function outcomeOf({ status, commits, begins, cause }: Interrupted): Outcome {
  const detail = cause === null ? {} : { detail: `The server said: ${cause.message}` };
  if (status !== 'I' && !commits)
    return {
      error: {
        severity: 'ERROR',
        code: '40001',
        message: 'the transaction was rolled back, because its server has stopped',
        ...detail,
        hint: 'Run the transaction again. The session continues with another server.',
      },
      status: 'E',
    };
  if (begins)
    return {
      error: {
        severity: 'ERROR',
        code: '40001',
        message: 'the transaction did not begin, because its server has stopped',
        ...detail,
        hint: 'Run the transaction again. The session continues with another server.',
      },
      status: 'I',
    };
  return {
    error: {
      severity: 'ERROR',
      code: '08007',
      message: 'the server stopped before it answered: the statement may have been committed',
      ...detail,
      hint: 'Check whether the change is there before you repeat it.',
    },
    status: 'I',
  };
}
