import * as fc from 'fast-check';
import { loadModule, parseSync } from 'libpg-query';
import { beforeAll, describe, expect, it } from 'vitest';
import { splitStatements, statementsIn } from './split-statements.ts';

beforeAll(() => loadModule());

describe('splitStatements', () => {
  it.each<[string, string, string[]]>([
    ['semicolons', 'select 1; select 2;', ['select 1', 'select 2']],
    ['no last semicolon', 'select 1;\nselect 2\n', ['select 1', 'select 2']],
    ['nothing', ' ;; -- only a comment\n /* and /* this */ ; */ ', []],
    [
      'quotes',
      `select 'a;b', "c;d", 'it''s;'; select 2`,
      [`select 'a;b', "c;d", 'it''s;'`, 'select 2'],
    ],
    [
      'escape strings',
      String.raw`select E'\';', e'\\'; select '\'; select 3`,
      [String.raw`select E'\';', e'\\'`, String.raw`select '\'`, 'select 3'],
    ],
    [
      'a doubled quote in an escape string',
      String.raw`select E'it''s \'; ok'; select 2`,
      [String.raw`select E'it''s \'; ok'`, 'select 2'],
    ],
    [
      'a name that ends in e before a string',
      String.raw`select date '\'; select 2`,
      [String.raw`select date '\'`, 'select 2'],
    ],
    [
      'dollar quotes',
      'do $$ begin; end $$; select $a$;$$;$a$; select $1; select 2',
      ['do $$ begin; end $$', 'select $a$;$$;$a$', 'select $1', 'select 2'],
    ],
    ['a dollar inside a name', 'select a$b$c; select 2', ['select a$b$c', 'select 2']],
    [
      'comments',
      'select 1 -- ; not here\n+ 1; /* ; /* ; */ ; */ select 2',
      ['select 1 -- ; not here\n+ 1', '/* ; /* ; */ ; */ select 2'],
    ],
    [
      'parentheses',
      'create rule r as on insert to t do also (select 1; select 2); select 3',
      ['create rule r as on insert to t do also (select 1; select 2)', 'select 3'],
    ],
    [
      'atomic bodies',
      'create or replace function f() returns int begin atomic select case when true then 1 end; select 2; end; select 3',
      [
        'create or replace function f() returns int begin atomic select case when true then 1 end; select 2; end',
        'select 3',
      ],
    ],
    ['a transaction', 'begin; select 1; end; select 2', ['begin', 'select 1', 'end', 'select 2']],
    ['an unclosed string', "select 'a; b", ["select 'a; b"]],
    ['an unclosed comment', 'select 1; /* a; /* b */', ['select 1', '/* a; /* b */']],
    ['an unclosed dollar quote', 'end; do $ä$ a; $ö$; b', ['end', 'do $ä$ a; $ö$; b']],
    [
      'an invalid token',
      `select 1; select ';', ';'; select 2, 1a; select 3`,
      ['select 1', `select ';', ';'`, 'select 2, 1a; select 3'],
    ],
    ['a command of psql', `end;\n\\restrict 9z'\nend;`, ['end', `\\restrict 9z'\nend;`]],
    ['bytes of another encoding', `select E'\\xe4'; end`, [`select E'\\xe4'`, 'end']],
    [
      'statements of Postgres-XC',
      `execute direct on (dn1) 'select 1; select 2'; create table t (a int) distribute by hash (a)`,
      [
        `execute direct on (dn1) 'select 1; select 2'`,
        'create table t (a int) distribute by hash (a)',
      ],
    ],
  ])('handles %s', (_what, text, statements) => {
    for (const pieceBytes of [1, 20, undefined])
      expect(splitStatements(text, pieceBytes)).toEqual(statements);
  });

  it('splits a script, a list and a string that are much longer than a piece', () => {
    const statements = [
      ...Array.from({ length: 2_000 }, (_, i) => `insert into t values (${i}, 'ä;;;')`),
      `values ${'(1), '.repeat(10_000)}(2)`,
      `select $$${'a; '.repeat(100_000)}$$`,
    ];
    expect(splitStatements(`${statements.join(';\n')}; 1a;`)).toEqual([...statements, '1a;']);
  });

  it("finds the statements that PostgreSQL's parser finds", async () => {
    const treesOf = (text: string): string[] =>
      parseSync(`${text}\n`).stmts!.map(({ stmt }) =>
        JSON.stringify(stmt, (key, value: unknown) =>
          /location|_(?:start|end|len)$/.test(key) ? undefined : value,
        ),
      );
    await fc.assert(
      fc.property(script, fc.integer({ min: 1, max: 200 }), (text, pieceBytes) => {
        expect(splitStatements(text, pieceBytes).map(treesOf)).toEqual(
          treesOf(text).map((tree) => [tree]),
        );
      }),
      { numRuns: 500 },
    );
  });
});

it('leaves a simple query with at most one statement as it is', () => {
  for (const text of ['', ' select 1; ', '; -- nothing', `select ';'; -- one`])
    expect(statementsIn(text)).toEqual([text]);
  expect(statementsIn('select 1;\u00a0')).toEqual(['select 1', '\u00a0']);
});

const noise = fc.string({
  unit: fc.constantFrom(...';;,\'"\\$()\n\r\f\v\x01ä😀 ', '--', '/*', '*/', '$$', '$ö$', 'end'),
});
const gap = fc.oneof(
  fc.constantFrom(' ', '\n', '\f', '\v'),
  noise.map((text) => ` --${text.replaceAll(/[\n\r]/g, '')}\n`),
  noise.map((text) => `/* ; /* ${text.replaceAll('*', '')} */ ' */`),
);
const value = fc.oneof(
  fc.constantFrom('t.begin atomic', '1 as end', '1 case', 'case when a then 1e5 end', 'a$$b', '$1'),
  noise.map((text) => `date '${text.replaceAll("'", "''")}'`),
  noise.map((text) => `E'a''${text.replaceAll(/['\\]/g, '\\$&')}'\n'\\';'`),
  noise.map((text) => `"a${text.replaceAll('"', '""')}"`),
  noise.map((text) => `$ä$${text}$ä$`),
);
const select = fc.array(value, { maxLength: 3 }).map((values) => `select ${values.join(',')}`);
const body = fc.array(select, { maxLength: 2 }).map((all) => all.map((one) => `${one};`).join(''));
const statement = fc.oneof(
  select,
  fc.constantFrom('', 'begin', 'END', 'create function begin(begin atomic) returns begin return 1'),
  body.map((text) => `create rule r as on insert to t do (${text})`),
  fc
    .tuple(fc.constantFrom('FUNCTION', 'or replace procedure'), gap, body, gap)
    .map(([kind, a, text, b]) => `create ${kind} f() BEGIN${a}ATOMIC ${text}${b}end`),
);
const script = fc
  .array(fc.tuple(gap, statement, gap), { minLength: 1, maxLength: 5 })
  .map((all) => all.map((parts) => parts.join('')).join(';'));
