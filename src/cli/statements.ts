/** Finds the statements in a script for `pgorbit sql`. */
import { tokenAt } from '../wire/sql-scanner.ts';

/** PostgreSQL's scanner is loaded only here, because that takes longer than a statement given with -c. */
export async function statementsOfScript(text: string): Promise<string[]> {
  const { loadScanner, splitStatements } = await import('../sharding/plan/split-statements.ts');
  await loadScanner();
  return splitStatements(text);
}

/** What only psql can run, if this is such a statement: a backslash command, or COPY with its data. */
export function needsPsql(statement: string): string | null {
  let text = statement.trimStart();
  while (/^(?:--|\/\*)/.test(text)) text = text.slice(tokenAt(text, 0).end).trimStart();
  return /^\\\S*|^copy\s[^']*\sfrom\s+stdin\b/i.exec(text)?.[0] ?? null;
}
