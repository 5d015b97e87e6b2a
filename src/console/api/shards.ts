/** The answer of `GET /api/shards`: where the rows of one database are, and who does the work. */

/** A figure is null if the server does not answer. A rate is also null until its second reading. */
export interface Datanode {
  name: string;
  /** Why it has no figures. */
  error: string | null;
  /** PostgreSQL's estimate for the tables that are not replicated. */
  rows: number | null;
  /** Of all its tables, with their indexes. */
  bytes: number | null;
  /** Rows that were read or written in a second. */
  load: number | null;
  sessions: number | null;
  /** How many of Citus's shards it has. The default engine has none. */
  shards: number | null;
}

export interface Coordinator {
  /** Its name, or that of its host. */
  name: string;
  error: string | null;
  clients: number | null;
  statementsPerSecond: number | null;
}

export type Method = 'hash' | 'modulo' | 'roundrobin' | 'replication';

/** A table, together with its partitions and child tables. */
export interface Spread {
  /** Qualified, and quoted for SQL, like `column`. */
  name: string;
  method: Method;
  column: string | null;
  /** Its datanodes with their rows. */
  nodes: { name: string; rows: number | null }[];
  /** Null if a datanode is silent. The rows of a replicated table count once. */
  rows: number | null;
  bytes: number | null;
  /** The datanodes to which a rebalance would extend it. */
  unused: string[];
  /** The datanode that has clearly more than its share. */
  skew: Excess | null;
}

/** `share` and `fair` are between 0 and 1. */
export interface Excess {
  name: string;
  share: number;
  fair: number;
}

/** A transaction that has been prepared for longer than a commit takes. */
export interface InDoubt {
  datanode: string;
  gid: string;
  database: string;
  ageMs: number;
}

export interface Shards {
  engine: 'postgres' | 'citus';
  database: string;
  databases: string[];
  /** The age of the oldest figure. */
  ageMs: number;
  /** Why the tables are not known. */
  gtmError: string | null;
  coordinators: Coordinator[];
  datanodes: Datanode[];
  /** The first of those that match the search: those that need attention, then the largest. */
  tables: Spread[];
  counts: { all: number; matching: number; replicated: number; narrow: number };
  /** The largest table with a skew, whatever the search. */
  skewed: Spread | null;
  /** The oldest ones, and the number of all. */
  inDoubt: { oldest: InDoubt[]; count: number };
  /** The rows that move at present. Citus does not tell the table. */
  moves: { table: string | null; forMs: number }[];
}

/** A share counts as uneven from this multiple of the fair one. */
const UNEVEN = 1.25;

/**
 * The node that has clearly more than the others. Null if a figure is missing, if the sum is below
 * `least`, or if chance can explain the difference.
 */
export function excessOf(
  nodes: readonly { name: string; value: number | null }[],
  least: number,
): Excess | null {
  if (nodes.length < 2 || nodes.some(({ value }) => value === null)) return null;
  const total = nodes.reduce((sum, { value }) => sum + value!, 0);
  const top = nodes.reduce((a, b) => (b.value! > a.value! ? b : a));
  const even = total / nodes.length;
  return total >= least && top.value! > Math.max(UNEVEN * even, even + 5 * Math.sqrt(even))
    ? { name: top.name, share: top.value! / total, fair: 1 / nodes.length }
    : null;
}

/** Null if a part of the whole is not known, or all are 0. */
export function shareOf(part: number | null, all: readonly (number | null)[]): number | null {
  const total = all.reduce<number>((sum, one) => sum + (one ?? NaN), 0);
  return part !== null && total > 0 ? part / total : null;
}
