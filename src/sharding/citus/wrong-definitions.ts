/** Refuses DDL after which a unique index would hold only within each shard, or a column would depend on the node. */
import type { IndexElem, Node } from 'libpg-query';
import { callsIn } from '../catalog/routines.ts';
import { isReplicated } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { computedColumns } from '../plan/definition-scope.ts';
import { functionsIn, type Scope } from '../plan/inspect.ts';
import { targetOf } from '../plan/plan.ts';
import { mentionsTime } from '../plan/time.ts';
import { lastName } from '../plan/tree.ts';
import type { Context } from '../session/context.ts';
import { watchColumns } from './filled-columns.ts';
import type { Definition } from './wrong-answers.ts';

/**
 * @param all the DDL that a statement may run
 * @param word the statement's first word
 * @returns the check that has to follow the statement, in its transaction
 * @throws ClientError 0A000, as does that check
 */
export async function refuseWrongDefinitions(
  all: readonly Definition[],
  word: string,
  context: Context,
): Promise<() => Promise<void>> {
  const scope = context.analyst();
  for (const { statement } of all) refuseLocalIndex(statement, scope);
  const filling = all.filter(({ statement, isComputed }) =>
    'AlterTableStmt' in statement
      ? computedColumns(statement.AlterTableStmt).length > 0
      : isComputed,
  );
  // No check can follow code that commits by itself, or that runs later.
  if (context.transaction.status === 'I' || /^(?:prepare|declare)$/.test(word))
    for (const one of filling) refuseUnchecked(one, scope);
  else if (filling.length > 0) return watchColumns(filling.map(({ text }) => text).join(), context);
  return async () => undefined;
}

function refuseLocalIndex(statement: Node, scope: Scope): void {
  if (!('IndexStmt' in statement) || statement.IndexStmt.unique !== true) return;
  const table = targetOf(statement, scope);
  if (table === null) return;
  for (const one of statement.IndexStmt.indexParams ?? []) {
    const { name, collation, opclass } = (one as { IndexElem: IndexElem }).IndexElem;
    const isUsual =
      /^(?:|C|POSIX|default)$/.test(lastName(collation)) &&
      /^(?:|(?:int[248]|uuid|(?:text|varchar)(?:_pattern)?)_ops)$/.test(lastName(opclass));
    if (name === table.distribution!.column && !isUsual)
      throw notSupported(
        `a unique index cannot have another collation or operator class for distribution column "${name}"`,
        'Citus would enforce it only within each shard.',
      );
  }
}

/** Code that computes an ALTER TABLE with a default or a conversion. */
const COMPUTES_FILLING =
  /\balter\s+table\b[^;]*\b(?:add\b[^;]*\bdefault|type\b[^;]*\busing)\b([^;]*)/gi;

function refuseUnchecked({ text, statement }: Definition, scope: Scope): void {
  const { tables } = scope;
  const varies = (names: readonly string[], code: string, hasCopies: boolean): boolean =>
    mentionsTime(code) ||
    /\bcurrent_setting\b/i.test(code) ||
    (hasCopies && names.some((name) => !tables.routines.isPortable(name)));
  let isRefused: boolean;
  if ('AlterTableStmt' in statement) {
    const { relation } = statement.AlterTableStmt;
    const named = tables.named(relation!.relname!);
    const names = functionsIn(computedColumns(statement.AlterTableStmt), tables);
    // The code may create the table.
    const hasCopies = named.length === 0 || named.some(isReplicated);
    isRefused =
      (hasCopies || named.some(({ kind }) => kind !== 'local')) && varies(names, text, hasCopies);
  } else
    isRefused = [...text.matchAll(COMPUTES_FILLING)].some(([, rest]) =>
      varies(callsIn(rest!), rest!, true),
    );
  if (isRefused)
    throw notSupported(
      'Citus may compute other values on each node for an ALTER TABLE in code that commits or runs later',
      'Run ALTER TABLE as a statement of its own.',
    );
}
