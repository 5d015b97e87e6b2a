/** Decides how a DO block runs that stores the rows of a query, or has constants that read the clock. */
import type { ColumnDef, ColumnRef, DoStmt, Node, SelectStmt } from 'libpg-query';
import { callsIn, wordsIn } from '../catalog/routines.ts';
import { notSupported } from '../nodes.ts';
import { hasClockWords } from './clock-words.ts';
import { inspect, type Scope } from './inspect.ts';
import { canonical } from './deparse.ts';
import { integerIn, scatter } from './scatter.ts';
import { SqlText } from './sql-text.ts';
import { mentionsTime } from './time.ts';
import { lastName, nameOf, parseStatement, walk } from './tree.ts';

const DDL = new Set(['create', 'alter', 'drop', 'grant', 'revoke', 'comment']);

/** A DDL statement in the code, which has the tokens from `from` up to `to`. */
interface Definition {
  from: number;
  to: number;
  tree: Node;
}

function codeOf({ args = [] }: DoStmt): SqlText {
  const code = args.flatMap((one) =>
    'DefElem' in one && one.DefElem.defname === 'as' ? one.DefElem.arg! : [],
  );
  return new SqlText(nameOf(code[0]) ?? '');
}

function definitionsIn(sql: SqlText): Definition[] {
  const found: Definition[] = [];
  for (let from = 0; from < sql.tokens.length; from += 1) {
    if (!DDL.has(sql.word(from))) continue;
    const to = sql.find(from, ';');
    try {
      found.push({ from, to, tree: parseStatement(sql.slice(from, to)) });
      from = to;
    } catch {
      // The word is a name, or the gtm is going to report the mistake.
    }
  }
  return found;
}

/** Returns the statements of such a block if it has nothing but DDL, so that they can run one by one. */
export function plainStatementsOf(block: DoStmt): string[] | null {
  const sql = codeOf(block);
  const all = definitionsIn(sql);
  const isPlain =
    sql.word(0) === 'begin' &&
    all.every(({ from }, i) => from === (all[i - 1]?.to ?? 0) + 1) &&
    sql.slice((all.at(-1)?.to ?? 0) + 1).toLowerCase() === 'end';
  const texts = all.map(({ from, to }) => sql.slice(from, to));
  const isNeeded = texts.some(hasClockWords) || all.some(({ tree }) => 'CreateTableAsStmt' in tree);
  return isPlain && isNeeded ? texts : null;
}

/**
 * Checks CREATE TABLE AS in a block that each node executes on its own rows.
 * @returns the names of the tables of which each datanode computes a part
 * @throws ClientError if those parts may not add up to the query's result
 */
export function tablesFilledBy(block: DoStmt, scope: Scope): string[] {
  const sql = codeOf(block);
  const filled: string[] = [];
  const [empty, defined] = [new Set<unknown>(), new Set<unknown>()];
  for (const { from, to, tree } of definitionsIn(sql)) {
    if ('AlterTableStmt' in tree) refuseNowAsDefault(tree);
    if ('CreateStmt' in tree) empty.add(tree.CreateStmt.relation!.relname);
    if ('ViewStmt' in tree) defined.add(tree.ViewStmt.view!.relname);
    if ('RenameStmt' in tree) defined.add(tree.RenameStmt.newname);
    if (!('CreateTableAsStmt' in tree) || tree.CreateTableAsStmt.into!.skipData) continue;
    const { query, into, objtype } = tree.CreateTableAsStmt;
    const { relations, unknown, functions } = inspect(query, scope);
    const isKnown =
      unknown.every(({ relname }) => empty.has(relname)) &&
      ![...relations.keys(), ...unknown].some(({ relname }) => defined.has(relname));
    defined.add(into!.rel!.relname);
    const isLocal = [...relations.values()].every(({ kind }) => kind === 'local');
    if (isKnown && isLocal) continue;
    const select = 'SelectStmt' in query! ? query.SelectStmt : null;
    if (select !== null && selectsNothing(select)) continue;
    const isDivided =
      isKnown &&
      objtype === 'OBJECT_TABLE' &&
      select !== null &&
      !scope.tables.routines.needGtm(functions) &&
      !usesVaryingVariable(select, sql, scope) &&
      !hasClockWords(sql.slice(from, to)) &&
      scatter(withoutOrder(select), relations, scope.tables)?.distribution != null;
    if (!isDivided) throw cannotFill(into!.rel!.relname!);
    filled.push(into!.rel!.relname!);
  }
  return filled;
}

/** Each node would fill the new column from its own clock. */
function refuseNowAsDefault(statement: Node): void {
  walk(statement, (kind, fields) => {
    const { colname, typeName, constraints = [] } = fields as ColumnDef;
    if (kind !== 'ColumnDef' || !/^time(?:stamp)?(?:tz)?$/.test(lastName(typeName?.names))) return;
    for (const one of constraints) {
      const value = 'Constraint' in one ? one.Constraint.raw_expr : undefined;
      const bare = value && 'TypeCast' in value ? value.TypeCast.arg : value;
      if (bare && 'A_Const' in bare && /now/i.test(bare.A_Const.sval?.sval ?? ''))
        throw notSupported(
          `this DO block cannot give column "${colname}" the default 'now'`,
          'Send ALTER TABLE to the coordinator as a statement of its own.',
        );
    }
  });
}

/** Whether a query uses a variable of its block, for which each node may compute another value. */
function usesVaryingVariable(select: SelectStmt, block: SqlText, scope: Scope): boolean {
  const { routines } = scope.tables;
  const code = block.with(
    definitionsIn(block).map(({ from, to }) => block.replacement(from, to, '')),
  );
  const calls = callsIn(code);
  if (
    !routines.mayVary(calls) &&
    !routines.needGtm(calls) &&
    !mentionsTime(code) &&
    !hasClockWords(code)
  )
    return false;
  const variables = new Set<unknown>(wordsIn(code));
  for (const [{ alias, relname }, { columns }] of inspect({ SelectStmt: select }, scope)
    .relations) {
    variables.delete(alias?.aliasname ?? relname);
    for (const { name } of columns) variables.delete(name);
  }
  let found = false;
  walk(select, (kind, fields) => {
    found ||= kind === 'ColumnRef' && variables.has(nameOf((fields as ColumnRef).fields![0]));
  });
  return found;
}

function withoutOrder(select: SelectStmt): SelectStmt {
  const { sortClause: _, ...rest } = select;
  return rest;
}

/** Whether a query is one of the usual ways to copy only the columns of a table. */
const selectsNothing = ({ limitCount, whereClause, targetList }: SelectStmt): boolean =>
  integerIn(limitCount) === 0 ||
  (['false', '1 = 0', '0 = 1', '1 = 2'].some(
    (one) => canonical(conditionOf(one)) === canonical(whereClause),
  ) &&
    !canonical(targetList ?? []).includes('SubLink'));

const conditionOf = (text: string): Node | undefined =>
  (parseStatement(`select where ${text}`) as { SelectStmt: SelectStmt }).SelectStmt.whereClause;

export const cannotFill = (name: string): Error =>
  notSupported(
    `this DO block cannot fill "${name}" with the rows of distributed tables`,
    'Send CREATE TABLE AS to the coordinator as a statement of its own.',
  );
