import { expect, it } from 'vitest';
import { readClusterCommand } from './syntax.ts';

const clause = { method: null, column: null, nodes: null, group: null };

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
  ['alter table t add column x int, distribute by hash (id)', null],
  ['alter table t add node (dn3), drop column x', null],
  ['alter table t /* a */ add node (dn3); -- b', expect.objectContaining({ add: ['dn3'] })],
  ['selec 1', null],
])('parses %s', (text, expected) => {
  expect(readClusterCommand(text)).toEqual(expected);
});
