import { beforeAll, expect, it } from 'vitest';
import { loadScanner } from './split-statements.ts';
import { readClusterCommand } from './syntax.ts';

const clause = { method: null, column: null, nodes: null, group: null };
const unsupported = expect.objectContaining({ kind: 'unsupported' });
const WORDS = `create table t ("to group g" text default 'sent to node dn2' /* to group id */,
  b text default $$ distribute by roundrobin $$) -- to node dn1
  with (fillfactor = 50)`;

beforeAll(() => loadScanner());

it.each([
  [
    'create table t (a int) distribute by hash (a) to node (dn1, "Dn2")',
    {
      kind: 'create-table',
      sql: 'create table t (a int)',
      clause: { ...clause, method: 'hash', column: 'a', nodes: ['dn1', 'Dn2'] },
    },
  ],
  [
    'CREATE TABLE t (a int) DISTRIBUTE BY REPLICATION TO GROUP g;',
    {
      kind: 'create-table',
      sql: 'CREATE TABLE t (a int)',
      clause: { ...clause, method: 'replication', group: 'g' },
    },
  ],
  [
    'alter table s.t add node (dn3), delete node (dn1), distribute by round robin',
    {
      kind: 'alter-table',
      table: 's.t',
      clause: { ...clause, method: 'roundrobin' },
      add: ['dn3'],
      remove: ['dn1'],
    },
  ],
  [
    "CREATE NODE dn1 WITH (HOST = 'localhost', type = 'datanode', PORT = 24071, id = 1)",
    { kind: 'node', action: 'CREATE', name: 'dn1', options: expect.stringContaining('24071') },
  ],
  [
    'create node group g with (dn1, dn2)',
    { kind: 'group', action: 'CREATE', name: 'g', nodes: ['dn1', 'dn2'] },
  ],
  [
    "execute direct on (dn1) 'select ''x'''",
    { kind: 'execute-direct', nodes: ['dn1'], sql: "select 'x'" },
  ],
  ['alter table t frobnicate', null],
  [
    `${WORDS} distribute /* how */ by hash (b)`,
    { kind: 'create-table', sql: WORDS, clause: { ...clause, method: 'hash', column: 'b' } },
  ],
  [`${WORDS} and more`, null],
  [
    "create table t as select 'a' similar to node from n distribute by replication",
    expect.objectContaining({ clause: { ...clause, method: 'replication' } }),
  ],
  ['alter table "a add node b" to node "add node c"', expect.objectContaining({ add: [] })],
  ['create table t (a int) distribute by hash (a) distribute by replication', null],
  ['create table t (a int) distribute by hash', null],
  ['alter table t add node text nul', null],
  ["execute direct on (dn1) $a$select '$$'$a$", expect.objectContaining({ sql: "select '$$'" })],
  ["execute direct on dn1 E'select\\n1';", expect.objectContaining({ sql: 'select\n1' })],
  ["execute direct on (dn1) 'select 1", null],
  ['alter table t add column x int, distribute by hash (id)', unsupported],
  ['alter table t add node (dn3), drop column x', unsupported],
  ['create local temp table t (a int) distribute by replication', unsupported],
  ['create schema s create table t (a int) to node (dn1)', unsupported],
  ['clean connection to all for database postgres', unsupported],
  ['create barrier', unsupported],
  ['create table t (a int, b int) distribute by hash (a, b)', unsupported],
  ['alter table t distribute by range (a)', unsupported],
  ['pause cluster', unsupported],
  ["explain verbose execute direct on (dn1) 'select 1'", unsupported],
  ["execute direct on (dn1) 'select '\n'1'", expect.objectContaining({ sql: 'select 1' })],
  ["execute direct on (dn1) 'select ' '1'", null],
  ['alter table t /* a */ add node (dn3); -- b', expect.objectContaining({ add: ['dn3'] })],
  ['selec 1', null],
])('parses %s', (text, expected) => {
  expect(readClusterCommand(text)).toEqual(expected);
});
