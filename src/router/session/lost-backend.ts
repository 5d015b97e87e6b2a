/**
 * What a client is told when the connection to its server is lost. Nothing is sent to a server
 * twice: the client decides whether to try again.
 */
import type { ServerError } from '../../wire/backend.ts';

/**
 * "PostgreSQL Error Codes": 40001 serialization_failure, 08007 transaction_resolution_unknown.
 * @param mayHaveCommitted whether an unanswered request may have committed something
 * @param cause the server's fatal error, if it sent one
 */
export function lossError(mayHaveCommitted: boolean, cause: ServerError | null): ServerError {
  const detail = cause === null ? {} : { detail: `The server said: ${cause.message}` };
  return mayHaveCommitted
    ? {
        severity: 'ERROR',
        code: '08007',
        message: 'the server stopped before it answered: the statement may have been committed',
        ...detail,
        hint: 'Check whether the change is there before you repeat it.',
      }
    : {
        severity: 'ERROR',
        code: '40001',
        message: 'the transaction was rolled back, because its server has stopped',
        ...detail,
        hint: 'Run the transaction again. The session continues with another server.',
      };
}
