/** Checks what the nodes of a cluster store. It reads them directly, and so trusts no coordinator. */
import type { Client, QueryResult } from 'pg';
import { familyOf, nodeOf, type Method } from '../catalog/distribution.ts';
import { GTM } from '../nodes.ts';

type Row = Record<string, string | null>;

interface Table {
  name: string;
  method: Method;
  column: string | null;
  type: string | null;
  /** It is null for a table that only the gtm stores. */
  nodes: string[] | null;
}

const TABLES = `
select format('script.%I', relname) as name, attname as column, format_type(atttypid, null) as type, pcnodes::text[] as nodes,
  case pclocatortype when 'H' then 'hash' when 'M' then 'modulo' when 'R' then 'replication' else 'roundrobin' end as method
from pg_class left join pgxc_class on pcrelid = oid left join pg_attribute on attrelid = oid and attnum = pcattnum
where relnamespace = 'script'::regnamespace and relkind = 'r'`;

/** Values stay text, because a Date would lose the microseconds in which copies differ. */
const AS_TEXT = { getTypeParser: () => String };

async function rowsOf(client: Client, tables: readonly Table[]): Promise<Map<Table, Row[]>> {
  const text = tables.map(({ name }) => `table ${name}`).join('; ');
  const results: QueryResult<Row>[] = [await client.query({ text, types: AS_TEXT })].flat();
  return new Map(tables.map((table, i) => [table, results[i]!.rows]));
}

/** Another server has other times and random values in the columns `noise_…`, but the same nulls. */
const withoutNoise = (row: Row): Row =>
  Object.fromEntries(
    Object.entries(row).map(([name, value]) => [
      name,
      name.startsWith('noise_') ? value && 'set' : value,
    ]),
  );

/** Describes the first row that two lists do not have equally often. */
function differenceOf(lists: Record<string, Row[]>): string | undefined {
  const [a, b] = Object.keys(lists) as [string, string];
  const surplus = new Map<string, number>();
  for (const name of [a, b])
    for (const row of lists[name]!) {
      const text = JSON.stringify(row);
      surplus.set(text, (surplus.get(text) ?? 0) + (name === a ? 1 : -1));
    }
  const found = [...surplus].filter(([, count]) => count !== 0);
  const examples = [found.find(([, count]) => count > 0), found.find(([, count]) => count < 0)];
  const texts = examples.flatMap((one, i) => (one ? `only ${[a, b][i]} has ${one[0]}` : []));
  return texts.join(', ') || undefined;
}

function faultOf(table: Table, stored: Map<string, Row[]>, expected: Row[]): string | undefined {
  const { method, column, type } = table;
  const nodes = table.nodes ?? [GTM];
  const distribution = { method, column, family: familyOf(type ?? ''), nodes };
  const first = nodes[0]!;
  for (const [node, rows] of stored) {
    const stray = rows.find((row) =>
      column === null ? !nodes.includes(node) : nodeOf(distribution, row[column]!) !== node,
    );
    if (stray !== undefined) return `${JSON.stringify(stray)} does not belong on ${node}`;
    if (method !== 'replication' || !nodes.slice(1).includes(node)) continue;
    const difference = differenceOf({ [first]: stored.get(first)!, [node]: rows });
    if (difference !== undefined) return `the copies differ: ${difference}`;
  }
  const all = method === 'replication' ? stored.get(first)! : [...stored.values()].flat();
  return differenceOf({
    'the cluster': all.map(withoutNoise),
    'one server': expected.map(withoutNoise),
  });
}

/**
 * Checks that in the schema `script` all copies are equal, each row is on its node and no other,
 * and the tables have the same rows as on one server.
 * @param nodes a superuser's connection to the gtm and to each datanode
 * @returns the first fault
 */
export async function checkStoredRows(
  nodes: ReadonlyMap<string, Client>,
  plain: Client,
): Promise<string | undefined> {
  const { rows: tables } = await nodes.get(GTM)!.query<Table>(TABLES);
  const [expected, ...found] = await Promise.all(
    [plain, ...nodes.values()].map((client) => rowsOf(client, tables)),
  );
  for (const table of tables) {
    const stored = new Map([...nodes.keys()].map((node, i) => [node, found[i]!.get(table)!]));
    const fault = faultOf(table, stored, expected!.get(table)!);
    if (fault !== undefined) return `${table.name}: ${fault}`;
  }
  return undefined;
}
