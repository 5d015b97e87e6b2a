/**
 * Gives the moves of a transaction the next version of the map, and their tables the guards for it
 * (catalog/datanode.sql.ts). Transactions have to commit in the order of their versions, so one that has
 * a version holds up all other moves. It therefore takes it only when it commits.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { SessionState } from '../../router/session/session-state.ts';
import { MAP_SETTING } from '../catalog/datanode.sql.ts';
import { oidArray } from '../catalog/extent.ts';
import { GTM, onAll } from '../nodes.ts';
import type { Transaction } from './transaction.ts';

export interface Move {
  /** The moved tables, by their OIDs on the gtm, except those that this transaction has created. */
  tables: readonly string[];
  /** The datanodes that held the tables' rows before the move, or hold them after it. */
  nodes: readonly string[];
  /** The session's settings at the time of the move, with a role that may alter the tables. */
  state: SessionState;
  /** Whether the gtm has the functions that limit a change of the catalog to some tables. */
  hasScopes: boolean;
}

/** CREATE INDEX refuses a table that has open portals or pending triggers. The commit ends both anyway. */
const FINISH = 'close all; set constraints all immediate';

export async function publishMoves(transaction: Transaction): Promise<void> {
  const { moves, connections } = transaction;
  const { backend: gtm } = await transaction.on(GTM, true);
  // The transaction may have renamed or dropped them since.
  const rows = await gtm.run(
    `select oid, pg_catalog.format('%s.%I', relnamespace::pg_catalog.regnamespace, relname) from pg_catalog.pg_class
    where oid operator(pg_catalog.=) any (${oidArray(moves.flatMap(({ tables }) => tables))})`,
  );
  const names = new Map(rows as [string, string][]);
  if (names.size === 0) return;
  const on = (nodes: readonly string[], sql: string): Promise<unknown> =>
    onAll(nodes.map(async (node) => (await transaction.on(node, true)).backend.run(sql)));
  const all = [...new Set(moves.flatMap(({ nodes }) => nodes))];
  await on(all, FINISH);
  // pgxc_publish_moves() takes only tables that have got a distribution, and not those that were renamed.
  const listed = moves[0]!.hasScopes
    ? `pg_catalog.pgxc_publish_moves(${oidArray(names.keys())}), `
    : '';
  const [[version] = []] = await gtm.run(
    `select coalesce(${listed}pg_catalog.pgxc_next_map(${rows[0]![0]}))`,
  );
  if (version == null) throw new Error('the gtm has given the moved tables no version');
  const { state: last } = connections;
  const roleOf = ({ settings }: SessionState): string =>
    JSON.stringify([settings['session_authorization'], settings['role']]);
  try {
    for (const { tables, nodes, state } of moves) {
      const list = tables.flatMap((oid) => names.get(oid) ?? []).map(quoteLiteral);
      connections.state = roleOf(state) === roleOf(last) ? last : state;
      await on(
        nodes,
        `set local ${MAP_SETTING} = '';
        select pg_catalog.pgxc_set_guards(array[${list.join(', ')}]::pg_catalog.regclass[], ${version})`,
      );
    }
  } finally {
    connections.state = last;
  }
  // The role that prepares a transaction has to be the one that commits it.
  await onAll(all.map((node) => transaction.reach(node)));
}
