/** Runs every command of the CLI against a quorum group with the members n1, n2 and n3. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { Command } from '../../src/cli/command.ts';
import { COMMANDS } from '../../src/cli/commands/index.ts';
import type { TestCluster } from './cluster.ts';

/** The names of all commands and subcommands that do something, such as `backup ls`. */
export async function allCommands(): Promise<string[]> {
  const program = new Command('pgorbit', () => expect.unreachable()).enablePositionalOptions();
  for (const { name, summary, load } of COMMANDS) (await load()).define(program.sub(name, summary));
  return program.commands.flatMap((command) => [
    ...(command.options.some(({ long }) => long === '--json') ? [command.name()] : []),
    ...command.commands.map((sub) => `${command.name()} ${sub.name()}`),
  ]);
}

/** The arguments of each command. A new command needs a row here. */
const argumentsFor = (folder: string): Record<string, string> => ({
  status: '',
  up: '--dry-run',
  adopt: '--finish',
  // These two would end the cluster. Other tests run them with mixed agents.
  down: '--cluster other',
  destroy: '',
  doctor: '',
  'engine ls': '',
  'engine install': '14',
  version: '',
  sql: '-c table\tvisits',
  psql: '-c select',
  uri: '',
  ca: '',
  completion: 'bash',
  logs: 'n1',
  events: '',
  operations: '',
  'notify test': '',
  top: '',
  'top cancel': '0123456789',
  'top end': '0123456789',
  'top enable': '--group other',
  console: '--no-open',
  'console token': 'script',
  'console tokens': '',
  'console revoke': 'script',
  'console logout': '',
  password: '--generate',
  agent: '--background --host h2',
  'agent install-service': '--print',
  login: 'no-token',
  'host ls': '',
  'host admin-token': '',
  'host add': 'h4 127.0.0.1',
  'host token': 'h4',
  'host replace': 'h2',
  'host rm': 'h4',
  'rotate certificates': '',
  'rotate credentials': '',
  'add replica': '',
  'add logger': '',
  'add standby': '--name s1',
  'add datanode': '',
  'add coordinator': '',
  'add database': 'blog',
  'add backup': `${join(folder, 'added')} --group other`,
  rebalance: '',
  verify: '',
  drill: 's1',
  reinit: 'n2',
  'standby reinit': 's1',
  'standby follow': 'other',
  remove: 'n3',
  scale: '--replicas 2',
  promote: 'n2',
  switchover: '',
  restart: 'n2',
  stop: 'n2',
  start: 'n2',
  pause: '',
  resume: '',
  upgrade: '',
  reload: '',
  set: 'work_mem=5MB',
  'site switchover': '',
  'site promote': '',
  'site detach': '--yes',
  'volume create': `${join(folder, 'image')} --size 1kB`,
  'volume grow': `${join(folder, 'image')} --size 1GB`,
  'volume ls': '',
  'volume du': '',
  'volume reclaim': '',
  'volume check': '',
  'wal ls': '--member n3',
  'wal verify': '--member n3',
  backup: '',
  'backup archive': `--forget --to ${join(folder, 'other-archive')}`,
  'backup keygen': join(folder, 'backup.key'),
  'backup ls': '',
  'backup verify': '',
  'backup rm': '--keep 5',
  'backup pin': 'latest',
  'backup unpin': 'latest',
  restore: '--as test',
  'undo ls': '',
  undo: '1-3000A28 --yes',
  'branch create': 'try',
  'branch ls': '',
  'branch uri': 'try',
  'branch reset': 'try',
  'branch rm': 'try',
});

/** One command line for each command. Files that they create are in `folder`. */
export async function everyCommandLine(folder: string): Promise<string[][]> {
  const table = argumentsFor(folder);
  expect(Object.keys(table).sort()).toEqual((await allCommands()).sort());
  return Object.entries(table).map(([name, rest]) => `${name} ${rest}`.trim().split(' '));
}

/** Expects each command to work, or to refuse with a proper error and an unchanged manifest. */
export async function runEveryCommand(cluster: TestCluster): Promise<void> {
  const revision = async () => (await cluster.call('GET /v1/cluster', {})).revision;
  for (const args of await everyCommandLine(cluster.folder)) {
    const before = await revision();
    const { code, stdout, stderr } = await cluster.cli(...args);
    const said = `pgorbit ${args.join(' ')} ended with ${code}:\n${stdout}${stderr}`;
    expect
      .soft(said)
      .not.toMatch(/undefined|NaN|a defect of pgorbit|^\w+: This agent does not know/m);
    expect.soft(said).not.toMatch(/unknown (option|command)|required (option|argument)/);
    expect.soft([0, 1, 2, 3], said).toContain(code);
    if (code !== 0) expect.soft(await revision(), said).toBe(before);
  }
}
