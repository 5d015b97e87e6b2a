/** Writes the statements that carry out a plan. Pure. */
import { quoteLiteral } from '../../quote.ts';
import { asText } from '../compare.ts';
import { withColumns } from '../rows.ts';
import type { Hook, Sequence } from './catalog.ts';
import { same } from './expressions.ts';
import {
  columnOf,
  removes,
  restores,
  storedColumns,
  type Definition,
  type Target,
  type TargetColumn,
} from './model.ts';
import { isIn, isPlanOf, updates } from './plan.ts';

/** Those that the plan can need, in the order that frees unique values before they are used. */
export function changesOf(target: Target, reinserted: readonly string[]): string[] {
  const { name, from, plan, deltas } = target;
  const columns = storedColumns(target);
  const names = columns.map((one) => one.name);
  const settable = columns.filter(
    (one) => !one.isAlwaysIdentity && deltas.some(({ lost }) => lost?.values.has(one.name)),
  );
  const isReinserted = reinserted.length > 0 ? updates(target, reinserted) : null;
  const is = (action: string): string => {
    const own = `p.pgorbit_action = '${action}'`;
    if (isReinserted === null) return `NOT p.pgorbit_skipped AND ${own}`;
    return `NOT p.pgorbit_skipped AND (${own} ${action === 'update' ? 'AND NOT' : 'OR'} (${isReinserted}))`;
  };
  const overriding = columns.some((one) => one.isAlwaysIdentity) ? ' OVERRIDING SYSTEM VALUE' : '';
  return [
    removes(target) &&
      `DELETE FROM ${from} t USING pg_temp.${plan} p WHERE ${isPlanOf()} AND ${is('delete')}`,
    removes(target) &&
      settable.length > 0 &&
      `UPDATE ${from} t SET ${settable.map((one) => `${one.name} = p.${one.name}`).join(', ')}
  FROM pg_temp.${plan} p WHERE ${isPlanOf()} AND ${is('update')}`,
    restores(target) &&
      `INSERT INTO ${withColumns(name, names)}${overriding}
  SELECT ${names.join(', ')} FROM pg_temp.${plan} p WHERE ${is('insert')}`,
  ].filter((one) => one !== false);
}

/** A query for the number of rows for which the table does not show what the plan says. */
export function unmetQuery(target: Target): string {
  const { from, plan, key } = target;
  const columns = storedColumns(target);
  const planned = (actions: string): string =>
    `pg_temp.${plan} p WHERE NOT p.pgorbit_skipped AND p.pgorbit_action IN (${actions})`;
  const written = planned("'insert', 'update'");
  const present = ({ name, type }: TargetColumn): string =>
    type.declared === type.base ? `t.${name}` : `t.${name}::${type.cast}`;
  const hasKey = key?.columns
    .map((name, at) => `${present(columnOf(target, name))} ${key.parts[at]!.operator} p.${name}`)
    .join(' AND ');
  const isSame = [hasKey, ...columns.map((one) => same(one, present(one), `p.${one.name}`))];
  const isLeft = hasKey === undefined ? isPlanOf() : `${hasKey} AND ${isIn(target, target.scope)}`;
  // Without a key, an equal row may have been there before.
  const missing =
    key === null
      ? `SELECT ${asText(columns.map(({ name }) => `p.${name}`))} FROM ${written}
    EXCEPT ALL SELECT ${asText(columns.map(present))} FROM ${from} t WHERE age(t.xmin) <= 0`
      : `SELECT FROM ${written} AND NOT EXISTS (SELECT FROM ${from} t WHERE ${isSame.join(' AND ')})`;
  return `SELECT (SELECT count(*) FROM (${missing}) missing)
  + (SELECT count(*) FROM ${planned("'delete'")} AND EXISTS (SELECT FROM ${from} t WHERE ${isLeft}))`;
}

/** The columns that no UPDATE can set. */
export const identityColumns = (target: Target): string[] =>
  target.columns.filter(({ isAlwaysIdentity }) => isAlwaysIdentity).map(({ name }) => name);

/** The statements that disable its triggers and rules, and those that enable them again. */
export function pausing(
  { members }: Target,
  isPaused: (hook: Hook) => boolean,
): [string[], string[]] {
  const alter = (how: (hook: Hook) => string): string[] =>
    members.flatMap(({ name, hooks }) => {
      const actions = hooks
        .filter(isPaused)
        .map((hook) => `${how(hook)} ${hook.kind} ${hook.name}`);
      return actions.length === 0 ? [] : `ALTER TABLE ONLY ${name} ${actions.join(', ')}`;
    });
  return [alter(() => 'DISABLE'), alter(({ isAlways }) => (isAlways ? 'ENABLE ALWAYS' : 'ENABLE'))];
}

/** Its sequences, and what follows SELECT to move each beyond the rows, also beyond the skipped ones. */
export const advancing = (target: Target): (Sequence & { sql: string })[] =>
  storedColumns(target).flatMap(({ name, sequences }) =>
    sequences.flatMap((own) => {
      const { oid, name: sequence, isPlain, maySet, ascends, limit } = own;
      const former = target.deltas
        .flatMap(({ recorded }) => recorded.record.sequences)
        .filter((one) => one.oid === oid)
        .map(({ value }) => `(${value})`);
      if (!restores(target) || (maySet && !isPlain && former.length === 0)) return [];
      const [furthest, beyond, step] = ascends ? ['max', '>', '-'] : ['min', '<', '+'];
      const source = isPlain
        ? `pg_temp.${target.plan}`
        : `(VALUES ${former.join(', ')}) former(${name})`;
      const sql = `setval(${oid}, ${furthest}(${name})) FROM ${source} WHERE NOT ${name} ${beyond} ${limit}
  HAVING ${furthest}(${name}) ${beyond} (SELECT last_value::numeric ${step} (NOT is_called)::int FROM ${sequence})`;
      return { ...own, sql };
    }),
  );

/** The statements that change the time zone, and change it back. @param verb SELECT, or PERFORM in PL/pgSQL */
export const aroundGmt = (verb: string): [string[], string[]] => [
  [
    `${verb} set_config('pgorbit.zone', current_setting('timezone'), true)`,
    "SET LOCAL timezone = 'GMT'",
  ],
  [`${verb} set_config('timezone', current_setting('pgorbit.zone'), true)`],
];

export function inGmt(verb: string, statements: readonly string[]): string[] {
  const [before, after] = aroundGmt(verb);
  return [...before, ...statements, ...after];
}

/** A statement of PL/pgSQL. */
export const failIf = (condition: string, message: string): string =>
  `IF ${condition} THEN\n  RAISE USING MESSAGE = ${quoteLiteral(message.replaceAll(/[\p{C}"]/gu, ''))};\nEND IF`;

/** Statements of PL/pgSQL that fail unless a cast keeps the meaning of what others have written. */
export function refuseRecast(recast: NonNullable<Definition['recast']>): string {
  const { column, rows, isLossy, mayBeConverted } = recast;
  const lossy = `others have written values into ${column} that its former type would change`;
  const converted = `the mistake may have done more than cast ${column}, and others have written values since; correct those, cast the column to its former type yourself, and merge again`;
  // A former value that has no cast was converted, too.
  return `${failIf(`EXISTS (SELECT FROM ${rows} AND ${isLossy})`, lossy)};
IF EXISTS (SELECT FROM ${rows}) THEN BEGIN
${failIf(mayBeConverted, converted)};
EXCEPTION WHEN data_exception THEN ${failIf('true', converted)};
END; END IF;`;
}

export function block(body: string): string {
  let tag = '$$';
  while (body.includes(tag)) tag = `$x${tag.slice(1)}`;
  return `DO ${tag}\n#variable_conflict use_column\nBEGIN\n${body}\nEND ${tag}`;
}
