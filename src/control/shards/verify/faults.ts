/** What `verify` reports, and what the user can do about it. Pure. */

export interface Finding {
  kind: 'copy' | 'misplaced' | 'stray' | 'duplicate';
  /** The group on which the rows are; null for duplicates. */
  node: string | null;
  /** The number of rows that are at fault. For a copy, it is the number of all its rows. */
  rows: number;
  message: string;
}

export interface Fault extends Finding {
  database: string;
  table: string;
  repaired: boolean;
  /** Why its repair was refused, or null. */
  refusal: string | null;
}

export const isRepairable = ({ kind }: Finding): boolean => kind === 'copy' || kind === 'misplaced';

export function adviceFor(fault: Fault, usesCitus: boolean): string {
  if (usesCitus)
    return "decide which copy is right (`pgorbit sql --member` reads a node's shard), save its rows, and load them into the truncated table";
  if (fault.refusal !== null)
    return 'correct or delete the rows that the refusal names on their datanode (`pgorbit sql --member`), and repeat the repair';
  if (isRepairable(fault))
    return '`pgorbit verify --repair` makes all copies equal to the first, and moves misplaced rows';
  return fault.kind === 'stray'
    ? 'no query sees rows on a node that their table does not use: read them with `pgorbit sql --member`, insert those that you need through a coordinator, and delete them on the node'
    : 'delete or change the duplicates, and use DISTRIBUTE BY REPLICATION, with which the index holds for all rows';
}
