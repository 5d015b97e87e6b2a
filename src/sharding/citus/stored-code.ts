/** Finds the functions, triggers and views that a statement may run, by the words in their code. Pure. */
import type { A_Const } from 'libpg-query';
import { withoutComments } from '../../wire/sql-scanner.ts';
import { callsIn, wordsIn } from '../catalog/routines.ts';
import type { Relation, Tables } from '../catalog/tables.ts';
import { checkDepth } from '../plan/analysis.ts';
import { SqlText } from '../plan/sql-text.ts';
import { tryParse, walk } from '../plan/tree.ts';

export interface Names extends Pick<Tables, 'routines'> {
  named(name: string): readonly Pick<Relation, 'definition' | 'triggers' | 'truncateTriggers'>[];
}

export const CHANGES_ROWS = /\b(?:insert|update|delete|merge|copy|truncate)\b/i;

export interface StoredCode {
  /** Without comments. */
  bodies: string[];
  /** The queries of views. */
  views: string[];
}

/** @param fired the functions of the triggers that `text` itself fires, if they are known */
export function codeBehind(text: string, tables: Names, fired?: readonly string[]): StoredCode {
  const [bodies, views] = [new Set<string>(), new Set<string>()];
  const texts = new Set([text]);
  for (const one of texts) {
    const relations = [...new Set(wordsIn(one))].flatMap((word) => tables.named(word));
    const triggers = [
      ...(CHANGES_ROWS.test(one) ? relations.flatMap((table) => table.triggers) : []),
      ...(/\btruncate\b/i.test(one) ? relations.flatMap((table) => table.truncateTriggers) : []),
    ];
    const known = one === text ? fired : views.has(one) ? [] : undefined;
    for (const name of new Set([...callsIn(one), ...(known ?? triggers)]))
      for (const { body } of tables.routines.named(name)) bodies.add(withoutComments(body));
    for (const { definition } of relations) if (definition !== null) views.add(definition);
    for (const found of [...bodies, ...views]) texts.add(found);
  }
  return { bodies: [...bodies], views: [...views] };
}

const BEGINS_STATEMENT = /^(?:select|perform|with|insert|update|delete|merge|create|alter|do)$/;

/** Returns the text of a string constant. */
function textOf(literal: string): string {
  let text = '';
  walk([tryParse(`select ${literal}`)], (kind, fields) => {
    if (kind === 'A_Const') text = (fields as A_Const).sval?.sval ?? '';
  });
  return text;
}

/** Returns the code of a DO statement, and null for any other. */
export function blockOf(text: string): string | null {
  const sql = new SqlText(text);
  if (sql.word(0) !== 'do') return null;
  const at = sql.word(1) === 'language' ? 3 : 1;
  return textOf(sql.slice(at, at + 1));
}

/** Returns the statements in SQL or PL/pgSQL, also those within DO, and after EXECUTE as a constant. */
export function statementsIn(code: string): string[] {
  const sql = new SqlText(code);
  const found: string[] = [];
  for (let from = 0; from < sql.tokens.length; from += 1) {
    const first = sql.word(from);
    if (first === 'execute' && sql.word(from + 1) === "'")
      found.push(...statementsIn(textOf(sql.slice(from + 1, from + 2))));
    if (!BEGINS_STATEMENT.test(first)) continue;
    const { depth } = sql.tokens[from]!;
    let to = from + 1;
    while ((sql.tokens[to]?.depth ?? -1) >= depth && !/^(?:;|loop)$/.test(sql.word(to))) to += 1;
    if (first === 'do') {
      found.push(...statementsIn(blockOf(sql.slice(from, to))!));
      continue;
    }
    const text = withoutVariables(sql, from, to).replace(/^perform\b/i, 'select');
    checkDepth(text);
    if (tryParse(text) == null) continue;
    found.push(text);
    from = to;
  }
  return found;
}

/** Returns a statement of PL/pgSQL without its INTO clause. */
function withoutVariables(sql: SqlText, from: number, to: number): string {
  let into = sql.find(from, 'into');
  if (into < to && /^(?:insert|merge)$/.test(sql.word(into - 1))) into = sql.find(into + 1, 'into');
  if (into >= to) return sql.slice(from, to);
  let end = sql.afterName(into + (sql.word(into + 1) === 'strict' ? 2 : 1));
  while (sql.word(end) === ',') end = sql.afterName(end + 1);
  return `${sql.slice(from, into)} ${sql.slice(end, to)}`.trim();
}
