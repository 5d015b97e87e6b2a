import { PgorbitError } from '../../system/errors.ts';

/** The error for a member that cannot be rewound, and needs a new copy of the data instead. */
export const refusal = (code: 'unsafe' | 'wal-invalid', message: string): PgorbitError =>
  new PgorbitError(code, message, { hint: 'reinitialize this member' });
