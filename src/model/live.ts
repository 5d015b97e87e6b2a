/** What the cluster measures beyond its status, for metrics and the console. */
import type { StatusDocument } from './api.ts';

/** The counters of a running server. They begin again when it starts. */
export interface Activity {
  /** Transactions that have written, on a primary; 0 on a standby. */
  writes: number;
  /** Transactions that were committed, including those that have only read. */
  commits: number;
  rollbacks: number;
  maxConnections: number;
}

/** A completed failover or switchover. */
export interface ChangeOfPrimary {
  group: string;
  kind: 'failover' | 'switchover';
  /** The term of the new primary. */
  term: number;
  from: string | null;
  to: string;
  /** When it ended, in ISO 8601 format. */
  time: string;
  /** For how long the group accepted no writes, by a monotonic clock; null if it is not known. */
  waitedMs: number | null;
}

/** A group's changes of primary. */
export interface ChangesOfPrimary {
  /** Since the group was created, or since pgorbit counts them. */
  counts: Record<ChangeOfPrimary['kind'], number>;
  /** The latest ones, oldest first. */
  latest: ChangeOfPrimary[];
}

/** The present state of the cluster, as the leading agent sees it. */
export interface Live {
  status: StatusDocument;
  /** By group. */
  changes: Record<string, ChangesOfPrimary>;
}
