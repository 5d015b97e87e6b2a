/**
 * Golden tests: testdata/*.txt has statements on the tables of testdata/schema.sql, and their plans. Run
 * with UPDATE_GOLDEN=1 to record the current plans, and review the diff.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Client } from 'pg';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { formatScript, parseScript } from '../../consensus/core/testing/interaction.ts';
import { loadParser } from '../../router/sql/statement.ts';
import { value } from '../../router/testing/test-router.ts';
import { TestPostgres } from '../../wal/testing/postgres.ts';
import { SET_UP_CATALOG } from '../catalog/catalog.sql.ts';
import { READ_BUILT_IN } from '../catalog/definitions.sql.ts';
import { readBuiltIn } from '../catalog/routines.ts';
import { Tables } from '../catalog/tables.ts';
import { simpleRequest } from '../session/request.ts';
import { Analyst } from './analysis.ts';
import { planStatement } from './plan.ts';
import type { Planner } from './planner.ts';
import { showPlan } from './show.ts';
import { withTimes } from './time.ts';

const folder = fileURLToPath(new URL('testdata', import.meta.url));
const TIMES = { transaction: '2030-01-01', statement: () => '2030-01-02' };

let server: TestPostgres;
let gtm: Client;
let planner: Planner;

beforeAll(async () => {
  await loadParser();
  server = await TestPostgres.create(18, { settings: { fsync: 'off' } });
  gtm = await server.connect();
  await gtm.query(SET_UP_CATALOG);
  await gtm.query(readFileSync(join(folder, 'schema.sql'), 'utf8'));
  const builtIn = readBuiltIn(String(await value(gtm, `select (${READ_BUILT_IN})::text`)));
  const tables = new Tables(
    String(await value(gtm, "select pgxc_definitions('{}')::text")),
    builtIn,
    null,
  );
  const headingOf: Planner['headingOf'] = async (text) => {
    const columns = [];
    for (const { name, dataTypeID } of (await gtm.query(text)).fields)
      columns.push({
        name,
        type: String(await value(gtm, `select format_type(${dataTypeID}, -1)`)),
        collation: null,
      });
    return columns;
  };
  planner = {
    scope: new Analyst(tables, { schemas: ['public'], temporary: new Map() }),
    canPushDown: () => true,
    withTimes: (text) => withTimes(text, TIMES, () => false),
    namesOf: async (text) => (await headingOf(text)).map(({ name }) => name),
    headingOf,
    headingOfSubquery: (text) => headingOf(text).catch(() => null),
    canCopy: () => true,
    evaluate: async (expression) => String(await value(gtm, `select ${expression}`)),
    unreadableColumns: async () => [],
  };
});
afterAll(async () => {
  await gtm?.end();
  await server?.destroy();
});

async function show(text: string): Promise<string[]> {
  const analysis = planner.scope.analyse(text);
  if (analysis.kind === 'refused') return [`Refused: ${analysis.error.message}`];
  if (!('runsCode' in analysis)) return [`Kind: ${analysis.kind}`];
  const guards = analysis.runsCode ? ['With guards'] : [];
  const node = analysis.kind === 'gtm' ? 'gtm' : planner.scope.route(analysis, simpleRequest(text));
  if (node !== null && !('locksCopies' in analysis && analysis.locksCopies))
    return [...guards, `As it is on ${node}`];
  return planStatement(text, planner).then(
    (plan) => [...guards, ...showPlan(structuredClone(plan)).map((line) => line.text)],
    (error: Error) => [`Refused: ${error.message}`],
  );
}

it.each(readdirSync(folder).filter((name) => name.endsWith('.txt')))('%s', async (name) => {
  const file = join(folder, name);
  const blocks = parseScript(readFileSync(file, 'utf8'));
  for (const block of blocks) block.output = (await show(block.command)).join('\n');
  if (process.env['UPDATE_GOLDEN'] === '1') writeFileSync(file, formatScript(blocks));
  expect(formatScript(blocks)).toBe(readFileSync(file, 'utf8'));
});

it('does not keep a table that a statement has from former definitions', () => {
  const { tables } = planner.scope;
  const table = tables.relations.find(({ kind }) => kind === 'table')!;
  const former = { ...table, oid: '1', columns: [] };
  tables.changedWith(former);
  expect(tables.changedWith({ ...table, oid: '1' })[0]!.columns).toEqual(table.columns);
});
