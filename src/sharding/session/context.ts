/** What the modules that execute the statements of a session share. */
import type { Backend } from '../../router/servers/backend.ts';
import type { ServerError } from '../../wire/backend.ts';
import type { Analyst } from '../plan/analysis.ts';
import type { Barrier } from '../commit/barrier.ts';
import type { Message } from './client-stream.ts';
import type { Database } from '../catalog/database.ts';
import type { Extent } from '../catalog/extent.ts';
import type { Revalidation } from '../execute/revalidation.ts';
import type { Outcome, Signal } from './signals.ts';
import type { Transaction } from '../commit/transaction.ts';

/** The snapshots of a statement's steps, which have to contain the same transactions. */
export interface Snapshot {
  /**
   * Runs `work`, which resolves when the step has taken its snapshots on these datanodes.
   * @throws Late if the statement has to begin again
   */
  take(datanodes: readonly Backend[], work: () => Promise<unknown>): Promise<void>;
  /**
   * To be called after a step has taken all its snapshots. After the last, commits continue.
   * @throws like take()
   */
  end(): Promise<void>;
}

export interface Context {
  transaction: Transaction;
  barrier: Barrier;
  database: Database;
  revalidation: Revalidation;
  /** Set within a statement whose steps share a snapshot (one-snapshot.ts). */
  snapshot?: Snapshot;
  /** Set within a statement that is planned in batches: performance.now() at its beginning. */
  began?: number;
  /** Whether the session waits for a lock on any node. It never fails. */
  waitsForLock(): Promise<boolean>;
  /** Cancels or ends a session of any coordinator. */
  signal(signal: Signal): Promise<Outcome>;
  /** Returns the analyst for the session's search path and the definitions that it sees. */
  analyst(): Analyst;
  /** Returns the client's next message, for example with COPY data; null if it has disconnected. */
  next(): Promise<Message | null>;
  /**
   * Sends messages to the client. A row or a notice needs a call of its own, since steps intercept
   * them. Returns false if the client does not keep up.
   */
  write(bytes: Buffer): boolean;
  /** Sends the end of the answer to a statement that is going to fail after all. */
  writeUncompleted(end: Buffer): void;
  /** Sends a notice of the coordinator's own, unless client_min_messages hides it. */
  notice(fields: Pick<ServerError, 'message' | 'detail' | 'hint'> & { code?: string }): void;
  /** Executes a statement that returns no rows, as if the client had sent it. */
  run(sql: string): Promise<void>;
  /**
   * To be called after a statement that may have changed definitions.
   * @param isLast whether it is the last statement of its transaction
   */
  definitionsChanged(extent: Extent, isLast?: boolean): Promise<void>;
  /** Makes analyst() know these changes now, and not only in the next statement that needs them. */
  readDefinitions(): Promise<void>;
  /** To be called after a statement that may have changed settings or temporary relations. */
  sessionChanged(): void;
  /** Call before DDL. Blocks the addition and removal of datanodes until the transaction ends. */
  holdDatanodes(): Promise<void>;
  /** Has the agents make a member the primary of its group, in the name of the session's user. */
  switchOver(group: string, member: string): Promise<void>;
  /** Gives a barrier a mark, if the cluster has marks. Resolves to false if none was taken. */
  markBarrier(name: string, pause: (ms: number) => Promise<void>): Promise<boolean>;
  /** Returns a new name for a temporary table. */
  newName(): string;
}
