/**
 * pg_cancel_backend() and pg_terminate_backend() with a process ID that the router has issued. The
 * server runs the statement, so that it fails or is skipped as usual. With its result, the router
 * sends the signal.
 */
import { isIssuedPid } from '../../wire/cancel.ts';
import { Fields } from '../../wire/buffer.ts';
import type { Watch } from './conversation.ts';

const HEAD = 5;

/** The issued process ID in the text of a Query or Parse message, or null. */
export const pidInText = (message: Buffer): number | null =>
  issued(Number(/_backend"?\s*\(\D{0,20}(\d{10})\b/i.exec(message.toString('latin1', HEAD))?.[1]));

/** The issued process ID in the first parameter of a Bind message, or null. */
export function pidInBind(message: Buffer): number | null {
  try {
    const fields = new Fields(message.subarray(HEAD));
    fields.cstring();
    fields.cstring();
    const isBinary = fields.bytes(2 * fields.int16())[1] === 1;
    if (fields.int16() === 0) return null;
    const value = fields.bytes(fields.int32());
    return issued(isBinary ? Number.parseInt(value.toString('hex'), 16) : Number(value.toString()));
  } catch {
    // The value is null, or the server is going to refuse the message.
    return null;
  }
}

const issued = (pid: number): number | null => (isIssuedPid(pid) ? pid : null);

const [FALSE, TRUE] = ['f'.charCodeAt(0), 't'.charCodeAt(0)];

/** Hides the warning that there is no such process, and turns the result into true. */
export const signaling =
  (send: () => void): Watch =>
  (type, bytes, _, end) => {
    if (type !== 'D') return type !== 'N';
    bytes[end - 1] = bytes[end - 1] === FALSE ? TRUE : 1;
    send();
    return true;
  };
