import { parseSync } from 'libpg-query';
import { beforeAll, expect, it } from 'vitest';
import { loadParser } from '../../router/sql/statement.ts';
import { canonical, deparse } from './deparse.ts';
import { parseStatement } from './tree.ts';

beforeAll(() => loadParser());

const list = (item: (i: number) => string): string =>
  Array.from({ length: 4_000 }, (_, i) => item(i)).join(', ');

it.each([
  ['numbers', `select 'ä' from t where a in (${list((i) => `${i - 9}.5`)}) and b = 'ü'`],
  ['strings', `select from t where a not in (${list((i) => `'$& é, ${i}' /* ) */`)})`],
  ['parameters', `select array[${list((i) => `('${i}'::public."My type")`)}]`],
  ['rows', `select * from (values ${list((i) => `(${i}, null, '${i}'::text)`)} order by 1, 2) v`],
  ['pairs', `select from t where (a, b) in (${list((i) => `(${i}, true)`)})`],
])('a long list of %s has a small tree, which is printed in full', (_, text) => {
  const tree = parseStatement(text);
  expect(canonical(tree).match(/A_Const/g)!.length).toBeLessThan(20);
  const read = (sql: string): string => canonical(parseSync(sql).stmts![0]!.stmt);
  expect(read(deparse(tree))).toBe(read(text));
});

it('keeps what a plan has to find', () => {
  const items = list((i) => (i === 3_000 ? "'today'" : i === 3_500 ? 's.t.b' : `'${i}'`));
  const tree = canonical(parseStatement(`select from s.t where a in (${items})`));
  expect(tree).toContain('sval:"today"');
  expect(tree).toContain('sval:"b"');
});
