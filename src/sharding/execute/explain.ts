/** EXPLAIN for statements on distributed tables. It shows the query of each node. */
import type { DefElem, ExplainStmt } from 'libpg-query';
import { commandComplete, dataRow } from '../../wire/backend.ts';
import { runOn } from './answers.ts';
import { ALL_AS_TEXT, type Wanted } from '../session/exchange.ts';
import type { Context } from '../session/context.ts';
import { CHANGES } from '../plan/inspect.ts';
import { notSupported } from '../nodes.ts';
import { simpleRequest } from '../session/request.ts';
import { SqlText } from '../plan/sql-text.ts';
import { planStatement } from '../plan/plan.ts';
import { showPlan } from '../plan/show.ts';
import { plannerOf } from './planner.ts';
import { runStatement } from './statement.ts';
import { kindOf, nameOf } from '../plan/tree.ts';

/** @returns the rows and CommandComplete */
export async function explain(
  text: string,
  { query, options = [] }: ExplainStmt,
  wanted: Wanted,
  context: Context,
): Promise<Buffer> {
  if (kindOf(query!) !== 'SelectStmt' && !CHANGES.has(kindOf(query!)))
    throw notSupported('EXPLAIN supports only SELECT, INSERT, UPDATE and DELETE on datanodes');
  const sql = new SqlText(text);
  const from =
    options.length > 0 && sql.word(1) === '(' ? sql.find(1, ')') + 1 : 1 + options.length;
  const statement = sql.slice(from);
  const values = new Map(
    options.map((one) => {
      const { defname, arg } = (one as { DefElem: DefElem }).DefElem;
      const isZero = arg !== undefined && 'Integer' in arg && !arg.Integer.ival;
      return [defname, nameOf(arg)?.toLowerCase() ?? (isZero ? 'off' : 'on')];
    }),
  );
  const analyzes = !['off', 'false'].includes(values.get('analyze') ?? 'off');
  const isText = (values.get('format') ?? 'text') === 'text';
  const analyst = context.analyst();
  const node = analyst.route(analyst.analyse(statement), simpleRequest(statement));
  if (node !== null) {
    if (isText) context.write(dataRow([`On ${node}:`]));
    return runOn(node, text, wanted, context, analyzes);
  }
  if (!isText) throw notSupported('EXPLAIN supports only the text format for several datanodes');
  const lines: string[] = [];
  for (const { text: line, part } of showPlan(await planStatement(statement, plannerOf(context)))) {
    lines.push(line);
    if (part === undefined) continue;
    const { backend } = await context.transaction.on(part.nodes[0]!);
    const rows = await backend.run(`${sql.slice(0, from)} ${part.query}`);
    lines.push(...rows.map(([one]) => `        ${one}`));
  }
  if (analyzes) {
    const begun = performance.now();
    await runStatement(statement, ALL_AS_TEXT, { ...context, write: () => true });
    lines.push(`Execution Time: ${(performance.now() - begun).toFixed(3)} ms`);
  }
  return Buffer.concat([...lines.map((line) => dataRow([line])), commandComplete('EXPLAIN')]);
}
