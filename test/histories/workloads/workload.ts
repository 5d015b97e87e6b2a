/** What a workload consists of. */
import type { Finding, History } from '../history.ts';
import type { Connection, Session } from '../session.ts';

export type Placement = 'distributed' | 'replicated';

/** Each table also gets the columns `updated_at` and `token`, which a trigger sets. */
export interface Table {
  name: string;
  /** A distributed table is hashed by the first column. */
  columns: string;
  placement: Placement;
  /** A statement that inserts the rows with which each round begins. */
  fill?: string;
}

export interface Workload<Facts = unknown> {
  name: string;
  tables: Table[];
  /** Runs one operation. */
  step(session: Session<Facts>): Promise<void>;
  /** Starts a further session before the others, and returns the function that ends it. */
  watch?(session: Session<Facts>): Promise<() => Promise<void>>;
  /** Whether this operation, if committed, shows that the workload makes progress. */
  advances(facts: Facts): boolean;
  /** Reads the tables after a round, and checks the history against them. */
  check(history: History<Facts>, connection: Connection): Promise<Finding[]>;
}
