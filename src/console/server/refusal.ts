/** The HTTP status of errors. */
import { PgorbitError, type ErrorCode } from '../../system/errors.ts';

const CODES = { 401: 'token-invalid', 403: 'permission', 429: 'operation-failed' } as const;

export class Refusal extends PgorbitError {
  readonly status: number;

  constructor(status: number, message: string, hint: string) {
    super((CODES as Record<number, ErrorCode>)[status] ?? 'usage', message, { hint });
    this.status = status;
  }
}

export const notLoggedIn = (): Refusal =>
  new Refusal(
    401,
    'this needs a valid session or token',
    '`pgorbit console` prints a login, and `pgorbit console token NAME` creates a token',
  );
