import { expect, it } from 'vitest';
import { serverErrorOf } from '../../router/client-errors.ts';
import { planNodeCommand, type KnownNode, type NodePlan } from './node-command.ts';
import { readClusterCommand } from './syntax.ts';

const node = (name: string, group: string | null, role: string | null): KnownNode => ({
  name,
  group,
  role,
  hosts: ['127.0.0.1', 'h1'],
  port: 34071,
});
const NODES = [
  node('dn1', 'dn1', null),
  node('dn2', 'dn2', null),
  node('co1', null, null),
  node('dn1s', 'dn1', 'replica'),
  node('log', 'dn1', 'logger'),
  node('n1', 'dn1', 'primary'),
  node('n1', 'dn2', 'primary'),
];

function plan(sql: string): NodePlan {
  const command = readClusterCommand(sql);
  if (command?.kind !== 'node') throw new Error(`${sql} is no statement about a node`);
  return planNodeCommand(command, NODES, ['dn1', 'dn2']);
}

it.each([
  [
    "CREATE NODE dn1s WITH (HOST = 'localhost', type = 'datanode', PORT = 34071, id = 6, content = 1);",
    [],
  ],
  [
    "alter node dn1s with (host = 'promote', promote = false)",
    ['node "dn1s" stays on host 127.0.0.1, not promote'],
  ],
  [
    "create node co1 with (host 'h1', port 1, type coordinator, content = 2)",
    ['node "co1" stays on port 34071, not 1'],
  ],
  ['create node dn1s with (content = 2)', ['node "dn1s" stays a member of dn1, not dn2']],
])('accepts %s', (sql, notices) => {
  expect(plan(sql)).toEqual({ notices, promote: null });
});

it('promotes a replica', () => {
  expect(plan('alter node dn1s with(promote);').promote).toEqual({ group: 'dn1', member: 'dn1s' });
});

it.each([
  ["create node dn2s with (type = 'datanode', content = 2)", 'add replica --group dn2 --name dn2s'],
  ["create node dn3 with (host = 'coordinator', content = 3)", 'add datanode --name dn3'],
  ["create node co2 with (type = 'coordinator', content = 1)", 'add coordinator --name co2'],
  ['alter node dn1 with (promote)', 'switchover --group dn1'],
  ['alter node log with (promote)', 'switchover --group dn1'],
  ['alter node dn2 with (promote)', 'add replica --group dn2'],
  ['alter node n1 with (promote)', 'switchover --to GROUP/n1'],
  ['drop node dn2', 'remove dn2'],
])('refuses %s, and names `pgorbit %s`', async (sql, command) => {
  const refusal = Promise.resolve(sql).then(plan).catch(serverErrorOf);
  expect(await refusal).toMatchObject({ code: '0A000', hint: `Run "pgorbit ${command}".` });
});
