/** The options and the output of the commands that run the user's queries on a copy. */
import type { CheckResult, DrillCheck } from '../model/report.ts';
import { collect, type Command } from './command.ts';
import type { Context } from './context.ts';
import { readSql } from './sql-input.ts';

export interface CheckOptions {
  sql?: string[];
  command?: string[];
  db?: string;
}

export const checkOptions = (command: Command): Command =>
  command
    .option(
      '--sql <file>',
      'a file of SQL that must run on the copy without an error; can be repeated',
      collect,
    )
    .option(
      '-c, --command <sql>',
      'SQL that must run on the copy without an error, and return true if it returns one boolean; can be repeated',
      collect,
    )
    .option('-d, --db <name>', 'the database in which the checks run (default: postgres)');

export async function checksOf(context: Context, options: CheckOptions): Promise<DrillCheck[]> {
  const files = await Promise.all(
    (options.sql ?? []).map(async (file) => ({ name: file, sql: await readSql(context, file) })),
  );
  return [...files, ...(options.command ?? []).map((sql) => ({ name: sql, sql }))];
}

export const renderChecks = ({ style }: Context, checks: readonly CheckResult[]): string =>
  checks
    .map(
      ({ ok, name, message }) => `${ok ? style.green('✓') : style.red('✗')} ${name}: ${message}\n`,
    )
    .join('');
