/** EXPLAIN for statements on distributed tables. It shows the query of each node. */
import type { DefElem, ExplainStmt } from 'libpg-query';
import { commandComplete, dataRow } from '../../wire/backend.ts';
import { runOn } from './answers.ts';
import { planChange } from './change.ts';
import type { Part } from './collect.ts';
import type { Context } from '../session/context.ts';
import { ALL_AS_TEXT, type Wanted } from '../session/exchange.ts';
import { fill, type Plan } from '../plan/gather.ts';
import { CHANGES } from '../plan/inspect.ts';
import { notSupported } from '../nodes.ts';
import { simpleRequest } from '../session/request.ts';
import { planQuery } from './select.ts';
import { SqlText } from '../plan/sql-text.ts';
import { runStatement, targetOf } from './statement.ts';
import { kindOf, nameOf } from '../plan/tree.ts';

const oneLine = (sql: string): string => sql.replaceAll(/\s+/g, ' ').trim();
const textOf = (plan: Plan): string =>
  oneLine(
    fill(
      plan,
      plan.parts.map((_, i) => `part ${i + 1}`),
    ),
  );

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
  const target = targetOf(query!, context);
  let lines: string[];
  let parts: readonly Part[] = [];
  if (target === null) {
    const plan = await planQuery(statement, context);
    const headlines = {
      append: 'Append on the coordinator',
      merge: 'Merge on the gtm',
      gather: `Run on the gtm: ${textOf(plan)}`,
    };
    [lines, parts] = [[headlines[plan.method]], plan.parts];
  } else if ('InsertStmt' in query!) {
    const { nodes, method } = target.distribution!;
    lines = [`Insert on ${nodes.join(', ')}, distributed by ${method}`];
  } else {
    const plan = planChange(statement, context);
    lines = [`On each of ${target.distribution!.nodes.join(', ')}: ${textOf(plan)}`];
    parts = plan.parts;
  }
  for (const [i, { nodes, query: part }] of parts.entries()) {
    const { backend } = await context.transaction.on(nodes[0]!);
    const rows = await backend.run(`${sql.slice(0, from)} ${part}`);
    lines.push(
      `  ->  Part ${i + 1}, on ${nodes.join(', ')}: ${oneLine(part)}`,
      ...rows.map(([line]) => `        ${line}`),
    );
  }
  if (analyzes) {
    const begun = performance.now();
    await runStatement(statement, ALL_AS_TEXT, { ...context, write: () => true });
    lines.push(`Execution Time: ${(performance.now() - begun).toFixed(3)} ms`);
  }
  return Buffer.concat([...lines.map((line) => dataRow([line])), commandComplete('EXPLAIN')]);
}
