/**
 * The storage that the driver needs. FileLog is the real one; tests and the simulator provide their
 * own.
 */
import type { RaftStart, Ready, Snapshot } from '../core/types.ts';

export interface RaftStorage {
  /** The durable state at the time of opening. */
  readonly start: RaftStart;
  /** Whether nothing was ever stored here, so that this node belongs to no group. */
  readonly blank: boolean;
  /** Stores the initial state of a new group. Allowed only if `blank`. */
  bootstrap(snapshot: Snapshot): Promise<void>;
  /** Stores the durable parts of a Ready, in order. Calls must not overlap. */
  save(ready: Pick<Ready, 'hardState' | 'entries' | 'snapshot' | 'mustSync'>): Promise<void>;
  /** Stores a snapshot that this node has created, and removes the entries that it covers. */
  compact(snapshot: Snapshot): Promise<void>;
  /** Whether a write waits while the disk is full, also one that has begun. At first it fails. */
  waitForSpace?(waits: boolean): void;
  close(): Promise<void>;
}
