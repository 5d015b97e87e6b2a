/**
 * The logins to one server that their callers have given up. A server process that waits for a lock
 * does not notice that its client has left, and keeps its connection slot, so a prober that tried
 * again and again would take them all. Such a login therefore stays open, and the next one of the
 * same role to the same database begins only after it has ended.
 */
import type { Socket } from 'node:net';
import { until } from '../system/wait.ts';

const POLL_MS = 20;
const KEEPALIVE_MS = 10_000;

export interface LoginTarget {
  host: string;
  port: number;
  user: string;
  database?: string | undefined;
}

const keyOf = ({ host, port, user, database }: LoginTarget): string =>
  JSON.stringify([host, port, user, database]);

export class LateLogins {
  readonly #kept = new Map<Socket, string>();
  readonly #underWay = new Set<string>();

  /** Closes the socket when `answer` has settled, which it must do if the connection is lost. */
  keep(target: LoginTarget, socket: Socket, answer: Promise<unknown>): void {
    this.#kept.set(socket, keyOf(target));
    socket.setKeepAlive(true, KEEPALIVE_MS).unref();
    const end = (): void => {
      this.#kept.delete(socket);
      socket.destroy();
    };
    answer.then(end, end);
  }

  /**
   * Runs `login` when no other one of that role and database is under way or kept. Two that began
   * side by side could both become late.
   * @returns null if that has not happened after `timeoutMs`, or when the signal aborts
   */
  async inTurn<T>(
    target: LoginTarget,
    login: () => Promise<T>,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<T | null> {
    const key = keyOf(target);
    const claim = (): boolean => {
      if (this.#underWay.has(key) || [...this.#kept.values()].includes(key)) return false;
      this.#underWay.add(key);
      return true;
    };
    if (!(await until(claim, timeoutMs, POLL_MS, signal))) return null;
    return login().finally(() => this.#underWay.delete(key));
  }
}
