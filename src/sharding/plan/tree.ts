/** Finds nodes and relations in PostgreSQL's parse trees, as libpg-query returns them. */
import { parseSync, type Node, type RangeVar, type ResTarget, type WithClause } from 'libpg-query';
import type { Relation, SearchPath, Tables } from '../catalog/tables.ts';
import { FOLDED, withoutLongLists } from './long-lists.ts';
import { LONG_TEXT } from './turns.ts';

export type Fields = Record<string, unknown>;

/** The steps of a plan parse the same text again and again. */
let last: { text: string; statements: Node[] } | null = null;

/** The trees must not be changed. Only deparse() can print them, because long lists are folded. */
function parseStatements(text: string): Node[] {
  if (last?.text === text) return last.statements;
  const folded = text.length > LONG_TEXT ? withoutLongLists(text) : null;
  const statements = (parseSync(folded?.text ?? text).stmts ?? []).map(({ stmt }) => stmt!);
  if (folded !== null)
    walk(statements, (kind, fields) => {
      const run = kind === 'A_Const' ? folded.runs.get(fields['location'] as number) : undefined;
      if (run !== undefined) fields['sval'] = { sval: FOLDED + run };
    });
  last = { text, statements };
  return statements;
}

/** Parses a text that contains one statement. */
export const parseStatement = (text: string): Node => parseStatements(text)[0]!;

/** Returns the kind of a node, such as `SelectStmt`. */
export const kindOf = (node: Node): string => Object.keys(node)[0]!;

/** The tree of `SET (a, b) = …` has the same source for each column, but the text has it once. */
const isRepeated = (tree: object): boolean =>
  'ncolumns' in tree && 'colno' in tree && tree.colno !== 1;

/**
 * Calls `visit` with the kind and the fields of each node. The kind is '' for a node in a field of
 * fixed type, where the tree omits it. If `visit` returns false, the node's children are skipped.
 */
export function walk(tree: unknown, visit: (kind: string, fields: Fields) => boolean | void): void {
  if (tree === null || typeof tree !== 'object' || isRepeated(tree)) return;
  if (Array.isArray(tree)) {
    for (const one of tree) walk(one, visit);
    return;
  }
  for (const key in tree) {
    const value = (tree as Fields)[key];
    if (value === null || typeof value !== 'object') continue;
    if (Array.isArray(value)) walk(value, visit);
    // The kinds begin with a capital letter. A constant has no nodes in it.
    else if (visit(key < 'a' ? key : '', value as Fields) !== false && key !== 'A_Const')
      walk(value, visit);
  }
}

export const nameOf = (node: Node | undefined): string | undefined =>
  node !== undefined && 'String' in node ? (node.String.sval ?? '') : undefined;

export const lastName = (names: readonly Node[] | undefined): string => nameOf(names?.at(-1)) ?? '';

/** Returns the name of a column that is not qualified, and undefined for any other expression. */
export const bareName = (node: Node): string | undefined =>
  'ColumnRef' in node && node.ColumnRef.fields!.length === 1
    ? nameOf(node.ColumnRef.fields![0])
    : undefined;

/** Returns the output columns of SELECT, or the assignments of UPDATE. */
export const targetsOf = ({ targetList = [] }: { targetList?: Node[] }): ResTarget[] =>
  targetList.map((one) => (one as { ResTarget: ResTarget }).ResTarget);

/** Whether a node of a parse tree returns the time of the transaction or the statement. */
export const isTime = (kind: string, fields: Fields): boolean =>
  kind === 'SQLValueFunction'
    ? /DATE|TIME/.test(fields['op'] as string)
    : kind === 'FuncCall' &&
      /^(?:now|(?:transaction|statement)_timestamp)$/.test(lastName(fields['funcname'] as Node[]));

/** The relations that a statement uses. */
export interface Uses {
  relations: ReadonlyMap<RangeVar, Relation>;
  /** The names for which no relation is known. */
  unknown: readonly RangeVar[];
}

/** Fields that name WITH queries, aliases or new tables rather than existing relations. */
const NOT_USES = new Set(['withClause', 'lockingClause', 'into', 'intoClause']);

/** Finds the relations that a statement uses. The names of WITH queries do not count. */
export function usesIn(statement: unknown, tables: Tables, path: SearchPath): Uses {
  const relations = new Map<RangeVar, Relation>();
  const unknown: RangeVar[] = [];
  const visit = (tree: unknown, queries: ReadonlySet<string>): void => {
    if (tree === null || typeof tree !== 'object' || isRepeated(tree)) return;
    if (Array.isArray(tree)) {
      for (const one of tree) visit(one, queries);
      return;
    }
    if ('A_Const' in tree) return;
    if ('relname' in tree) {
      const named = tree as RangeVar;
      const { relname = '', schemaname } = named;
      if (schemaname === undefined && queries.has(relname)) return;
      const found = tables.find(schemaname, relname, path);
      if (found === undefined) unknown.push(named);
      else relations.set(named, found);
      return;
    }
    let inner = queries;
    const { withClause } = tree as { withClause?: WithClause };
    if (withClause !== undefined) {
      const known = new Set(queries);
      const all = (withClause.ctes ?? []).flatMap((cte) =>
        'CommonTableExpr' in cte ? [cte.CommonTableExpr] : [],
      );
      if (withClause.recursive === true) for (const { ctename = '' } of all) known.add(ctename);
      for (const { ctename = '', ctequery } of all) {
        visit(ctequery, new Set(known));
        known.add(ctename);
      }
      inner = known;
    }
    for (const [key, value] of Object.entries(tree))
      // The target of a statement is never a WITH query.
      if (!NOT_USES.has(key)) visit(value, key === 'relation' ? new Set() : inner);
  };
  visit(statement, new Set());
  return { relations, unknown };
}

/** CURSOR_OPT_HOLD in PostgreSQL's nodes/parsenodes.h. */
const HOLD = 0x20;

export const isHeldCursor = (statement: Node): boolean =>
  'DeclareCursorStmt' in statement && ((statement.DeclareCursorStmt.options ?? 0) & HOLD) !== 0;

/** Whether a statement has FOR UPDATE or one of its relatives. */
export function locksRows(statement: Node): boolean {
  let found = false;
  walk([statement], (kind) => void (found ||= kind === 'LockingClause'));
  return found;
}

/** Returns undefined for an empty statement, and null if the text is not one valid statement. */
export function tryParse(text: string): Node | null | undefined {
  try {
    const [first, second] = text.trim() === '' ? [] : parseStatements(text);
    return second === undefined ? first : null;
  } catch {
    return null;
  }
}

/** TRIGGER_TYPE_INSERT and the like, from PostgreSQL's catalog/pg_trigger.h. */
export const INSERTS = 4;
export const DELETES = 8;
export const UPDATES = 16;

/** Returns the sum of the events for which an INSERT, UPDATE or DELETE fires the triggers of its table. */
export function eventsOf(statement: Node): number {
  if (!('InsertStmt' in statement)) return 'DeleteStmt' in statement ? DELETES : UPDATES;
  const updates = statement.InsertStmt.onConflictClause?.action === 'ONCONFLICT_UPDATE';
  return updates ? INSERTS | UPDATES : INSERTS;
}
