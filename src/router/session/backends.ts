/** What a session needs from the rest of its router. */
import type { Lsn } from '../../system/lsn.ts';
import type { Backend } from '../servers/backend.ts';
import type { ReadOnlyStatements } from '../sql/read-only.ts';
import type { Need, AcquireOptions } from '../servers/servers.ts';

/** `split` sends reads to replicas, and all else to the primary. */
export type Endpoint = Need | 'split';

/**
 * What a read on a replica is guaranteed to see: the session's own writes (`session`), all commits
 * made before the read began (`global`), or just some earlier state (`eventual`).
 */
export type Consistency = 'session' | 'global' | 'eventual';

/** Provides a connection that is outside a transaction, for as long as the work takes. */
export type Loan = <T>(work: (backend: Backend) => Promise<T>) => Promise<T>;

export interface Backends {
  readonly endpoint: Endpoint;
  readonly consistency: Consistency;
  /** Whether the user has written a consistency that lets reads of `split` see an earlier state. */
  readonly isRelaxed: boolean;
  readonly readOnly: ReadOnlyStatements;
  /**
   * Returns a connection without the state of another session. Waits while there is no server.
   * @throws UpstreamError with the server's message, and PgorbitError
   */
  acquire(options: AcquireOptions): Promise<Backend>;
  /** Whether acquire() would choose the replica of this connection. */
  suits(backend: Backend, options: AcquireOptions): Promise<boolean>;
  /** As in Servers. */
  rests(backend: Backend, hasRun: boolean, isKept: boolean): void;
  /** The session has ended, or has moved to another connection. */
  release(backend: Backend, usable: boolean): void;
  /** Whether the server of a lost connection goes on running. */
  isRunning(backend: Backend): Promise<boolean>;
  /** As in Durability. */
  confirm(backend: Backend): Promise<void> | undefined;
  /**
   * For the router's own queries on some other connection of the session's user.
   * @param where a connection stands for its server, as in Servers.acquireBeside()
   */
  borrow(where: Need | Backend): Loan;
  /** False on a standby site, and while the primary is stopped on purpose or given up. */
  expectsPrimary(): boolean;
  hasReplicas(): boolean;
  /** Returns a WAL position that covers all commits so far. */
  position(): Promise<Lsn>;
  /** Whether the function is not built in, so that it may change the session's state. */
  isUserDefined(functionName: string): boolean;
  /** @throws ClientError if the password with which the client has logged in is no longer valid */
  requirePassword(): Promise<void>;
  /**
   * Prepares to cancel or end the session with a process ID of this router.
   * @param hasOtherRole whether the caller may have given up the rights with which it has logged in
   * @returns what sends the signal; null if there is no such session, or it is out of reach
   */
  prepareSignal(
    pid: number,
    signal: 'cancel' | 'terminate',
    hasOtherRole: boolean,
  ): Promise<(() => void) | null>;
  /**
   * Executes a cluster statement, such as ALTER SYSTEM DMA, and returns the answer.
   * @throws ClientError and PgorbitError
   */
  carryOut(statement: string): Promise<Buffer>;
}
