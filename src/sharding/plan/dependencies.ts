/** Tells whether a change of definitions concerns the plan of a statement. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { callsIn } from '../catalog/routines.ts';
import type { Relation, Tables } from '../catalog/tables.ts';
import { functionsIn, inspect, type Scope } from './inspect.ts';
import { parseStatement, usesIn } from './tree.ts';

/** DDL can change the rest while a statement reads the relation. */
const FOR_READING: readonly (keyof Relation)[] = [
  'oid',
  'schema',
  'name',
  'distribution',
  'columns',
  'primaryKey',
  'uniqueKeys',
  'definition',
  'options',
  'policies',
  'hasRowSecurity',
];
const FOR_WRITING: readonly (keyof Relation)[] = [
  ...FOR_READING,
  'hasRules',
  'triggers',
  'computesRows',
  'callsCode',
];

function areAlike(
  a: Relation | undefined,
  b: Relation | undefined,
  fields: readonly (keyof Relation)[],
): boolean {
  if (a === undefined || b === undefined) return a === b;
  if (a.isUnread || b.isUnread) return a.version === b.version;
  return fields.every((field) => isDeepStrictEqual(a[field], b[field]));
}

/**
 * Whether a relation or function that the statement uses, also through views, differs between two
 * versions of the committed definitions.
 * @param scope what the statement was planned with: `before`, and its transaction's own changes
 */
export function dependsOnChange(
  text: string,
  scope: Scope,
  before: Tables,
  after: Tables,
): boolean {
  const { tables, path } = scope;
  const functions: string[] = [];
  const queries = new Set([text]);
  // The loop also visits the queries that it adds.
  for (const query of queries) {
    const tree = parseStatement(query);
    functions.push(...functionsIn(tree, tables));
    for (const [{ schemaname, relname }, used] of usesIn(tree, tables, path).relations) {
      const [a, b] = [before, after].map((one) => one.find(schemaname, relname!, path));
      if (!areAlike(a, b, FOR_READING)) return true;
      if (used.definition !== null) queries.add(used.definition);
      for (const policy of used.policies) queries.add(`select ${policy}`);
    }
  }
  for (const target of inspect(parseStatement(text), scope).targets)
    for (const { oid, triggers, columns } of tables.changedWith(target)) {
      if (!areAlike(before.withOid(oid), after.withOid(oid), FOR_WRITING)) return true;
      functions.push(...triggers, ...columns.flatMap((one) => callsIn(one.default ?? '')));
    }
  const traitsIn = ({ routines }: Tables, name: string): string =>
    [routines.needGtm([name]), routines.mayVary([name]), routines.areRandom([name])].join();
  return functions.some((name) => traitsIn(before, name) !== traitsIn(after, name));
}
