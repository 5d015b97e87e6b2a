/**
 * Repeats the changes of PostGIS's table of spatial reference systems on the datanodes, where functions
 * such as st_transform() read it.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import { fullName, type Relation } from '../catalog/tables.ts';
import { beginIsolated } from '../commit/snapshot.ts';
import { GTM, onAll } from '../nodes.ts';
import type { Context } from '../session/context.ts';
import { dropStandIn, standInForCopy } from './stand-ins.ts';

const EQ = 'operator(pg_catalog.=)';
const COLUMNS = 'srid, auth_name, auth_srid, srtext, proj4text';

const repeating = new WeakSet<Context['transaction']>();

/** The name under which the guards count the changes that nothing would repeat. */
export const UNREPEATED = 'reference systems';

/** Returns a further branch for the query of pgxc_touched(), if one is needed. */
export function unrepeatedChanges({ analyst, transaction }: Context): string {
  const table = analyst().tables.referenceSystems;
  if (table === undefined || repeating.has(transaction)) return '';
  const counts = ['inserted', 'updated', 'deleted'].map(
    (one) => `pg_catalog.pg_stat_get_xact_tuples_${one}('${table.oid}')`,
  );
  return ` union all select '${UNREPEATED}', ${counts.join(' operator(pg_catalog.+) ')}`;
}

/** Runs a statement that may change the table on the gtm, in the open transaction. */
export async function withReferenceSystems<T>(
  table: Relation,
  context: Context,
  work: () => Promise<T>,
): Promise<T> {
  const { transaction, database } = context;
  const name = fullName(table);
  await context.holdDatanodes();
  await beginIsolated(context);
  const { backend: gtm } = await transaction.on(GTM, true);
  // Without the lock, the changes of another transaction could be taken for those of the statement.
  await gtm.run(`select pg_catalog.pg_advisory_xact_lock('pg_catalog.pg_class'::pg_catalog.regclass::pg_catalog.int4,
    '${table.oid}'::pg_catalog.oid::pg_catalog.int4)`);
  const places = async (): Promise<Map<string, string>> =>
    new Map((await gtm.run(`select srid, ctid from only ${name}`)) as [string, string][]);
  const before = await places();
  repeating.add(transaction);
  const result = await work().finally(() => repeating.delete(transaction));
  const after = await places();
  const changed = new Set([...before.keys(), ...after.keys()])
    .values()
    .filter((srid) => before.get(srid) !== after.get(srid))
    .toArray();
  if (changed.length === 0) return result;
  const isChanged = `srid ${EQ} any ('{${changed.join()}}')`;
  const [[rows] = []] = await gtm.run(
    `select pg_catalog.json_agg(one.*) from only ${name} as one where ${isChanged}`,
  );
  // The lock may have waited for a transaction that a datanode has not committed yet.
  transaction.catchUpAgain();
  await onAll(
    database.datanodes.map(async (node) => {
      const { backend } = await transaction.on(node, true);
      // The gtm has checked the privileges.
      const standIn = await standInForCopy(node, table, context);
      await backend.run(`delete from ${standIn ?? name} where ${isChanged};
        insert into ${standIn ?? name} (${COLUMNS})
        select ${COLUMNS} from pg_catalog.json_populate_recordset(null::${name}, ${quoteLiteral(rows ?? '[]')})`);
      if (standIn !== null) await dropStandIn(node, table, context);
    }),
  );
  return result;
}
