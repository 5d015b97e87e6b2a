/**
 * The keys with which clients ask to cancel their queries (PostgreSQL documentation, "Canceling
 * Requests in Progress").
 */
import { randomBytes, timingSafeEqual } from 'node:crypto';

/**
 * The length of the secret part, like PostgreSQL's MAX_CANCEL_KEY_LENGTH. SECRET_BYTES_3_0 is the
 * length before protocol 3.2.
 */
const SECRET_BYTES = 32;
const SECRET_BYTES_3_0 = 4;
const PROCESS_ID_BYTES = 4;

export interface OwnProcess {
  pid: number;
  user: string;
}

export class CancelKeys {
  /** The issued keys by process ID, which is the part of a key that is not secret. */
  readonly #issued = new Map<
    number,
    { key: Buffer; onCancel: () => Promise<void>; user: string | null }
  >();

  /**
   * Creates the key of a client that speaks protocol 3.`minor`. `onCancel` is called for every
   * cancel request with this key until revoke().
   * @param user the role that may cancel this client's queries by process ID alone (cancelOwn)
   */
  issue(minor: number, onCancel: () => Promise<void>, user: string | null = null): Buffer {
    const key = randomBytes(PROCESS_ID_BYTES + (minor >= 2 ? SECRET_BYTES : SECRET_BYTES_3_0));
    // The process ID is positive, and higher than that of any real process.
    key[0] = (key[0]! & 0x3f) | 0x40;
    if (this.#issued.has(key.readInt32BE())) return this.issue(minor, onCancel, user);
    this.#issued.set(key.readInt32BE(), { key, onCancel, user });
    return key;
  }

  revoke(key: Buffer): void {
    this.#issued.delete(key.readInt32BE());
  }

  /** Works like pg_cancel_backend(). Returns false unless `pid` is a session of `user`. */
  async cancelOwn({ pid, user }: OwnProcess): Promise<boolean> {
    const issued = this.#issued.get(pid);
    if (issued?.user !== user) return false;
    await issued.onCancel();
    return true;
  }

  /** Carries out a cancel request. A request with a wrong key is ignored, as in PostgreSQL. */
  async cancel(key: Buffer): Promise<void> {
    const issued = key.length < PROCESS_ID_BYTES ? undefined : this.#issued.get(key.readInt32BE());
    if (issued?.key.length === key.length && timingSafeEqual(issued.key, key))
      await issued.onCancel();
  }
}
