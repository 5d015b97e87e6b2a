/** Plans a redistribution: which tables move together, and which rows go to which datanode. */
import { quoteIdent } from '../../engine/quote.ts';
import { areColocated, placeExpression, type Distribution } from '../catalog/distribution.ts';

export interface MovingTable {
  oid: string;
  /** The qualified name and the writable columns, quoted for SQL. */
  name: string;
  columns: string[];
  /** False for a partitioned table. */
  hasRows: boolean;
  distribution: Distribution;
  /** The OIDs of its parents, and of the tables that its foreign keys reference. */
  parents: string[];
  references: string[];
}

/**
 * Returns the new distributions of all tables that move when `first` gets the distribution `next`.
 * Children follow their parent. If the datanodes change, tables that foreign keys tie together stay
 * together, and a referenced replicated table gets the datanodes that it lacks.
 */
export function tablesToMove(
  all: readonly MovingTable[],
  first: MovingTable,
  next: Distribution,
): Map<MovingTable, Distribution> {
  const moves = new Map([[first, next]]);
  // The loop also visits the entries that it adds.
  for (const [table, to] of moves)
    for (const other of all) {
      const distribution = moves.has(other) ? null : following(table, to, other);
      if (distribution !== null) moves.set(other, distribution);
    }
  return moves;
}

function following(table: MovingTable, to: Distribution, other: MovingTable): Distribution | null {
  const [from, own] = [table.distribution, other.distribution];
  if (other.parents.includes(table.oid)) return to;
  if (from.nodes.join() === to.nodes.join()) return null;
  const isReferenced = table.references.includes(other.oid);
  const isReferencing = other.references.includes(table.oid);
  const isParent = table.parents.includes(other.oid) && own.nodes.join() === from.nodes.join();
  if (
    isParent ||
    ((isReferenced || isReferencing) && to.column !== null && areColocated(from, own))
  )
    return { ...own, nodes: to.nodes };
  if (own.method !== 'replication') return null;
  const kept = isReferencing ? own.nodes.filter((node) => to.nodes.includes(node)) : own.nodes;
  const nodes = isReferenced || kept.length === 0 ? [...new Set([...to.nodes, ...kept])] : kept;
  return nodes.length === own.nodes.length && nodes.every((node) => own.nodes.includes(node))
    ? null
    : { ...own, nodes };
}

/** Copies rows to the datanode `to`, or deletes them if it is null. The table's alias is `moving`. */
export interface RowStep {
  from: string;
  to: string | null;
  where: string;
}

/** Returns the steps after which the rows of a table are distributed as `next` says. */
export function rowSteps(old: Distribution, next: Distribution): RowStep[] {
  const all = (from: string, to: string | null): RowStep => ({ from, to, where: 'true' });
  const except = (nodes: readonly string[], others: readonly string[]): string[] =>
    nodes.filter((node) => !others.includes(node));
  if (old.method === 'replication') {
    const source = old.nodes[0]!;
    // If nothing changes, the caller wants the copies to be made equal again.
    if (next.method === 'replication' && old.nodes.join() !== next.nodes.join())
      return [
        ...except(next.nodes, old.nodes).map((node) => all(source, node)),
        ...except(old.nodes, next.nodes).map((node) => all(node, null)),
      ];
    return [
      ...old.nodes.slice(1).map((node) => all(node, null)),
      ...rowSteps({ ...old, method: 'roundrobin', nodes: [source] }, next),
    ];
  }
  if (next.method === 'replication') {
    const first = next.nodes[0]!;
    return [
      ...except(old.nodes, [first]).flatMap((node) => [all(node, first), all(node, null)]),
      ...next.nodes.slice(1).map((node) => all(first, node)),
    ];
  }
  // Without a distribution column, hash the ctid, so that COPY and DELETE select the same rows.
  const place =
    next.column === null
      ? placeExpression({ ...next, method: 'hash', family: 'text' }, 'moving.ctid')
      : placeExpression(next, `moving.${quoteIdent(next.column)}`);
  // Rows that have just arrived have a new ctid. Exclude them by xmin, or they would move again.
  const isOld =
    next.column === null ? ' and pg_catalog.age(moving.xmin) operator(pg_catalog.>) 0' : '';
  const where = (operator: string, from: string, node: string): string =>
    `${place} operator(pg_catalog.${operator}) ${next.nodes.indexOf(node)}${next.nodes.includes(from) ? isOld : ''}`;
  return old.nodes.flatMap((from) => [
    ...except(next.nodes, [from]).map((to) => ({ from, to, where: where('=', from, to) })),
    { from, to: null, where: where('<>', from, from) },
  ]);
}
