/**
 * Finds rows on different datanodes that a unique index considers equal. That happens if the index
 * has a collation or an operator class under which keys with different hashes are equal.
 */
import type { Finding } from './faults.ts';
import { batchesOf, type Sessions } from './sessions.ts';
import type { StoredTable } from './tables.ts';
import { withoutTriggers } from '../../../engine/event-triggers.ts';

interface LooseIndex {
  name: string;
  /** The expressions of the index, and the condition for the rows that it keeps unique. */
  keys: string[];
  condition: string;
  /** Sorts an array `key`, which has the texts of the expressions, as the index does. */
  order: string;
}

/** The unique indexes of a table that do not compare its distribution column byte by byte. */
const LOOSE = `
select indexrelid::regclass::text as name, array_agg(key order by n) as keys,
  concat_ws(' and ', 'true', pg_get_expr(indpred, indrelid),
    string_agg(format('(%s)::text is not null', key), ' and ') filter (where not indnullsnotdistinct)) as condition,
  string_agg(format('key[%s]::%s %s using operator(%s.%s)', n + 1,
    format_type(case typtype when 'p' then atttypid else opcintype end, -1),
    'collate ' || nullif(indcollation[n], 0)::regcollation, oprnamespace::regnamespace, oprname), ', ' order by n) as order
from pg_index join pgxc_class on pcrelid = indrelid
cross join generate_series(0, indnkeyatts - 1) as n
cross join pg_get_indexdef(indexrelid, n + 1, false) as key
join pg_attribute on attrelid = indexrelid and attnum = n + 1
join pg_opclass c on c.oid = indclass[n] join pg_type t on t.oid = opcintype
join pg_amop on (amopfamily, amoplefttype, amoprighttype, amopstrategy) = (opcfamily, opcintype, opcintype, 1)
join pg_operator o on o.oid = amopopr left join pg_collation l on l.oid = indcollation[n]
where indrelid = $1 and indisunique and indisvalid and not indisexclusion
group by indexrelid, indrelid, pg_get_expr(indpred, indrelid)
having not bool_or(indkey[n] = pcattnum and collisdeterministic is not false
  and opcnamespace = 'pg_catalog'::regnamespace and opcintype = any ('{int2,int4,int8,text,uuid}'::regtype[]))
order by 1`;

/** Only PostgreSQL can compare the keys, so they are collected in a temporary table on the gtm. */
export async function findDuplicates(sessions: Sessions, table: StoredTable): Promise<Finding[]> {
  const { catalog } = sessions;
  const found: Finding[] = [];
  for (const { name, keys, condition, order } of await catalog.query<LooseIndex>(LOOSE, [
    table.oid,
  ])) {
    await catalog.query(
      withoutTriggers(
        'create temporary table keys (key text[], node text); grant select on pg_temp.keys to public',
      ),
    );
    const texts = keys.map((key) => `(${key})::text`).join(', ');
    const keysIn = (rows: string): string =>
      `select array[${texts}]::text as key from ${rows} where ${condition}`;
    for (const node of table.distribution.nodes) {
      const sql = sessions.on(node);
      const query = await sessions.asOwner(sql, table.relation, 'key text', keysIn);
      for await (const batch of batchesOf<{ key: string }>(sql, query))
        await catalog.query('insert into pg_temp.keys select unnest($1::text[])::text[], $2', [
          batch.map(({ key }) => key),
          node,
        ]);
    }
    // Reading a key as its type checks the domains in it.
    const sorted = await sessions.asOwner(
      catalog,
      table.relation,
      'rows float8, example text',
      () =>
        `select count(*) over ()::float8 as rows, example from (
        select rank() over equal as rank, row_number() over equal as number,
          pg_catalog.concat(pg_catalog.lag(shown) over equal, ' and ', shown) as example
        from pg_temp.keys, pg_catalog.format('(%s) on %s', pg_catalog.array_to_string(key, ', ', 'null'), node) as shown
        window equal as (order by ${order})) as sorted
      where rank < number limit 1`,
    );
    const [first] = await catalog.query<{ rows: number; example: string }>(sorted);
    await catalog.query(withoutTriggers('drop table pg_temp.keys'));
    if (first === undefined) continue;
    const message = `the unique index ${name} has duplicates (rows: ${first.rows}), such as ${first.example}`;
    found.push({ kind: 'duplicate', node: null, rows: first.rows, message });
  }
  return found;
}
