/** Lets the datanodes have the settings with which stored code runs, or refuses the code. */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Tables } from '../catalog/tables.ts';
import { GTM, notSupported } from '../nodes.ts';
import type { Analysis } from '../plan/analysis.ts';
import { SqlText } from '../plan/sql-text.ts';
import type { Context } from '../session/context.ts';
import { isRead } from '../session/setting-names.ts';
import { courseOf, missedChange, unaided, type Course } from './changed-settings.ts';
import { neededName } from './settings.ts';
import { codeBehind } from './stored-code.ts';

/** The statements that run code, now or later. */
const RUNS =
  /^(?:\(|select|with|table|values|insert|update|delete|merge|copy|explain|declare|prepare|call|do|truncate|refresh|create table as)$/;

const courses = new WeakMap<Analysis, Course | null>();

/**
 * @param word the statement's first word, or `create table as`
 * @returns null if the statement runs no code
 */
export function courseFor(
  text: string,
  word: string,
  analysis: Analysis,
  tables: Tables,
): Course | null {
  if (!RUNS.test(word)) return null;
  let course = courses.get(analysis);
  if (course !== undefined) return course;
  const hasCode = word === 'do' || codeBehind(text, tables).bodies.some((body) => body !== '');
  course = hasCode ? courseOf(text, tables) : null;
  // Statements that differ in their literals can have one analysis.
  if (course === null || !/set_config/i.test(text)) courses.set(analysis, course);
  return course;
}

const comparable = (value: string | null): string =>
  (value ?? '').replace(/^(?:Etc\/)?(?:UTC|GMT)$/i, 'UTC');

const valuesOf = (names: readonly string[]): string =>
  `select pg_catalog.to_json(array[${names.map((name) => `pg_catalog.current_setting(${quoteLiteral(name)}, true)`).join()}])`;

/** Returns a setting that has another value in the session. */
async function firstDiffering(
  names: readonly string[],
  others: readonly (readonly (string | null)[])[],
  { transaction }: Context,
): Promise<string | undefined> {
  const [[json] = []] = await (await transaction.on(GTM)).backend.run(valuesOf(names));
  const own = (JSON.parse(json!) as (string | null)[]).map(comparable);
  return names.find((_, at) => others.some((values) => comparable(values[at]!) !== own[at]));
}

/**
 * @param runsLater whether the code may run after the statement's answer
 * @returns the settings whose SET LOCAL Citus has to pass on during the statement
 * @throws ClientError 0A000 if the datanodes would run a part of the code with other settings
 */
export async function settingsToFollow(
  text: string,
  course: Course,
  runsLater: boolean,
  context: Context,
): Promise<string[]> {
  if (!course.usesDatanodes) return [];
  const isInBlock = context.transaction.status !== 'I';
  const { missed, toPassOn, local, clauses } = isInBlock && !runsLater ? course : unaided(course);
  const [name] = missed;
  if (name !== undefined) throw missedChange(name);
  if (clauses.size > 0) {
    const all = [...clauses].map((one) => /^([^=]*)=(.*)$/s.exec(one)!);
    const names = all.map((one) => one[1]!);
    const other = await firstDiffering(names, [all.map((one) => one[2]!)], context);
    if (other !== undefined)
      throw notSupported(
        `a function with its own value of ${other} cannot use distributed tables, because the datanodes would keep the session's`,
        'Give the session the same value before the call, or replace the clause by SET LOCAL in PL/pgSQL.',
      );
  }
  if (!isInBlock && /^(?:call|do)$/.test(new SqlText(text).word(0)))
    await refuseSessionSettings(text, context);
  return toPassOn.size > 0 ? [...local] : [];
}

/** Outside a transaction block, Citus passes nothing on. */
async function refuseSessionSettings(text: string, context: Context): Promise<void> {
  const { transaction, analyst } = context;
  const set = Object.keys(transaction.state.settings).filter(
    (name) => neededName(name) !== null && name !== 'search_path',
  );
  if (set.length === 0) return;
  const { backend: gtm } = await transaction.on(GTM);
  const defined = new Set((await gtm.run('select name from pg_catalog.pg_settings')).flat());
  const names = set.filter(
    (name) =>
      defined.has(name) || text.toLowerCase().includes(name) || isRead(name, analyst().tables),
  );
  if (names.length === 0) return;
  const answers = await gtm.run(
    `select success, result from pg_catalog.run_command_on_workers(${quoteLiteral(valuesOf(names))})`,
  );
  const theirs = answers.map(([success, json]) =>
    success === 't' ? (JSON.parse(json!) as (string | null)[]) : [],
  );
  const name = await firstDiffering(names, theirs, context);
  if (name !== undefined)
    throw notSupported(
      `code that ends transactions cannot use distributed tables, because the datanodes would lack the session's ${name}`,
      'Let the client end the transactions. Or leave the setting at its default, which ALTER ROLE can change.',
    );
}
