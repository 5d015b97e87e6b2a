/** Tells from a DDL statement which definitions it can change, so that no others are checked or read. */
import type { AlterTableCmd, AlterTableStmt, Node, RangeVar, RenameStmt } from 'libpg-query';
import { quoteIdent, quoteLiteral } from '../../engine/quote.ts';
import {
  afterRenaming,
  ALL_DEFINITIONS,
  CHANGED_DEFINITIONS,
  type Extent,
} from '../catalog/extent.ts';
import { kindOf, walk } from './tree.ts';

/** The actions of ALTER TABLE that reach only the table, its descendants and their sequences. */
const STAYS_WITHIN =
  /^AT_(?:Add(?:Column|Constraint|IndexConstraint|Identity)|ColumnDefault|(?:Set|Drop)NotNull|AlterColumnType|(?:Validate|Drop)Constraint|ChangeOwner|EnableRowSecurity)$/;
const KEEPS_DEFINITIONS =
  /^(?:Lock|ConstraintsSet|Truncate|Index|\w+Role|AlterOwner|AlterSeq)Stmt$/;
const MAY_RENAME = /^(?:AlterObjectSchema|AlterEnum|AlterDomain|AlterExtension|Do)Stmt$/;

function lookUp({ schemaname, relname }: RangeVar, isNew: boolean): string {
  const name = quoteLiteral(
    `${schemaname ? `${quoteIdent(schemaname)}.` : ''}${quoteIdent(relname!)}`,
  );
  // A temporary table or a catalog may hide the new relation.
  return isNew && schemaname === undefined
    ? `pg_catalog.to_regclass(pg_catalog.concat(pg_catalog.quote_ident(current_schema), '.', ${name}))`
    : `pg_catalog.to_regclass(${name})`;
}

/**
 * Returns an expression for the relation whose scope (pgxc_scope()) a statement stays within, to be
 * evaluated after it. It is null if the statement may change more.
 */
export function subjectOf(statement: Node): string | null {
  if ('IndexStmt' in statement) return lookUp(statement.IndexStmt.relation!, false);
  if ('CreateSeqStmt' in statement) return lookUp(statement.CreateSeqStmt.sequence!, true);
  // The foreign keys that reference the parent get a part for a new partition.
  if ('CreateStmt' in statement && statement.CreateStmt.partbound === undefined)
    return lookUp(statement.CreateStmt.relation!, true);
  if (!('AlterTableStmt' in statement)) return null;
  const { relation, objtype, cmds = [] } = statement.AlterTableStmt;
  const staysWithin = cmds
    .map((one) => (one as { AlterTableCmd: AlterTableCmd }).AlterTableCmd)
    .every(({ subtype, behavior }) => STAYS_WITHIN.test(subtype!) && behavior !== 'DROP_CASCADE');
  return staysWithin && objtype === 'OBJECT_TABLE' ? lookUp(relation!, false) : null;
}

/** Returns the parts of an ALTER TABLE with which each datanode computes values for its rows. */
export const computedColumns = ({ cmds = [] }: AlterTableStmt): AlterTableCmd[] =>
  cmds
    .map((one) => (one as { AlterTableCmd: AlterTableCmd }).AlterTableCmd)
    .filter(({ subtype }) => subtype === 'AT_AddColumn' || subtype === 'AT_AlterColumnType');

/** Whether the datanodes may compute values for their rows in this statement. */
export const computesValues = (statement: Node): boolean =>
  'DoStmt' in statement ||
  ('AlterTableStmt' in statement && computedColumns(statement.AlterTableStmt).length > 0);

/** Whether a coordinator can execute a statement without knowing the present definitions of tables. */
export const usesNoDefinitions = (statement: Node): boolean =>
  (subjectOf(statement) !== null && !computesValues(statement)) || 'CommentStmt' in statement;

/**
 * Whether a name may mean another table after this statement, or a table's key may have another name or position.
 * @param isTaken whether a relation has this name
 */
export function mayReplaceTables(statement: Node, isTaken: (name: string) => boolean): boolean {
  if ('CreateStmt' in statement) return isTaken(statement.CreateStmt.relation!.relname!);
  if ('CreateTableAsStmt' in statement)
    return isTaken(statement.CreateTableAsStmt.into!.rel!.relname!);
  if ('AlterTableStmt' in statement)
    return statement.AlterTableStmt.cmds!.some(
      (one) => (one as { AlterTableCmd: AlterTableCmd }).AlterTableCmd.subtype === 'AT_DropColumn',
    );
  return /^(?:Rename|AlterObjectSchema|CreateSchema|Select|Do)Stmt$/.test(kindOf(statement));
}

/** The old and the new name. The tree has the name of a function or type among its other strings. */
function namesIn({ relation, subname, object, newname }: RenameStmt): string[] {
  const names = [newname, subname ?? relation?.relname].filter((one) => one !== undefined);
  if (names.length === 1)
    walk([object], (_, { sval }) => void (typeof sval === 'string' && names.push(sval)));
  return names;
}

/**
 * Returns what the coordinators have to read again after a statement; null if nothing.
 * @param scope that of its subject
 */
export function extentOf(statement: Node, scope: readonly string[] | null): Extent | null {
  const kind = kindOf(statement);
  // Only the comments of functions and procedures have a meaning.
  const isRemark =
    'CommentStmt' in statement &&
    !/FUNCTION|PROCEDURE|ROUTINE|AGGREGATE/.test(statement.CommentStmt.objtype!);
  if (KEEPS_DEFINITIONS.test(kind) || isRemark) return null;
  if ('RenameStmt' in statement) return afterRenaming(namesIn(statement.RenameStmt));
  return MAY_RENAME.test(kind) ? ALL_DEFINITIONS : { ...CHANGED_DEFINITIONS, scope };
}
