/**
 * Keeps a crash or failover of the gtm from giving out the values of sequences again. One server writes
 * a sequence's WAL record for many values, and flushes it with the commit of any row that has one of
 * them. The commit of a datanode does not, and nothing tells where a client is going to store a value.
 * So the gtm's WAL has to be safe before a statement that has drawn one is completed, or committed.
 */
import type { Backend } from '../../router/servers/backend.ts';
import type { Lsn } from '../../system/lsn.ts';
import { GTM } from '../nodes.ts';
import type { Connections } from '../session/connections.ts';

export class Draws {
  readonly #connections: Connections;
  /** The connection that may have drawn values, and the end of the WAL after that, if it is known. */
  #pending: { gtm: Backend; written: Lsn | null } | null = null;
  /** Whether each use of the gtm may draw: in this statement, or in this transaction. */
  #isExpected = false;
  #hasCursor = false;

  constructor(connections: Connections) {
    this.#connections = connections;
  }

  /**
   * Declares that the statement may draw values on the gtm.
   * @param isCursor whether later statements may fetch its rows
   */
  expect(isCursor = false): void {
    this.#isExpected = true;
    this.#hasCursor ||= isCursor;
  }

  /** To be called before the gtm executes a part of a statement. */
  use(gtm: Backend): void {
    if (this.#isExpected || this.#hasCursor) this.add(gtm);
  }

  /** @param written as for Durability.confirm() */
  add(gtm: Backend, written: Lsn | null = null): void {
    const earlier = this.#pending;
    // The values of a lost connection may be lost, too, whatever its successor confirms.
    if (earlier === null || earlier.gtm === gtm) this.#pending = { gtm, written };
  }

  /** The statement's values need no wait, because it has failed, or the gtm has made a commit durable. */
  forget(): void {
    this.#pending = null;
    this.#isExpected = false;
  }

  /** The transaction is undone on all nodes. Its statement may begin again. */
  rolledBack(): void {
    this.#pending = null;
    this.#hasCursor = false;
  }

  /** A commit computes the remaining rows of a cursor WITH HOLD. */
  committed(): void {
    const { gtm } = this.#connections;
    if (this.#hasCursor && gtm !== null) this.add(gtm);
    this.#hasCursor = false;
  }

  /**
   * Waits like a commit, but can be canceled.
   * @throws like Durability.confirm(), and ClientError 57014
   */
  secure(): Promise<void> | undefined {
    const pending = this.#pending;
    this.forget();
    if (pending === null) return undefined;
    const { nodes, interrupts } = this.#connections;
    const confirming = nodes.confirm(GTM, pending.gtm, pending.written);
    return confirming && interrupts.during(confirming);
  }

  /** Like secure(), in the middle of a statement: by its end, the gtm may be another server. */
  secureNow(gtm: Backend, written: Lsn): Promise<void> | undefined {
    const isExpected = this.#isExpected;
    this.add(gtm, written);
    const securing = this.secure();
    this.#isExpected = isExpected;
    return securing;
  }
}
