import { resolve } from 'node:path';
import type { Command } from 'commander';
import { PgorbitError } from '../../system/errors.ts';
import type { Role } from '../../model/spec.ts';
import { addMember, addNode } from '../../control/members.ts';
import type { Declare, Define } from '../command.ts';
import { parseCount, parseSize } from '../quantities.ts';

interface Options {
  name?: string;
  host?: string;
  port?: string;
  group?: string;
  path?: string;
  volume?: string;
  from?: string;
  source?: string;
  rate?: string;
}

export const define: Define = (command, declare) => {
  kind(
    command,
    declare,
    'replica',
    'a member that follows the primary, serves reads and may take over',
  );
  kind(command, declare, 'logger', 'a member that stores WAL and votes, without data');
  kind(
    command,
    declare,
    'standby',
    'a member that follows at a distance, on storage of its own, without a vote',
  );
  node(command, declare, 'datanode', 'a group that stores a part of the rows of a sharded cluster');
  node(command, declare, 'coordinator', 'a process that serves the clients of a sharded cluster');
};

function node(
  parent: Command,
  declare: Declare,
  what: 'datanode' | 'coordinator',
  summary: string,
): void {
  const [prefix, whose] = what === 'datanode' ? ['dn', "its primary's"] : ['co', 'its'];
  const command = parent
    .command(what)
    .description(`Add ${summary}.`)
    .summary(summary)
    .option('-n, --name <name>', `its name (default: the next free ${prefix}1, ${prefix}2, …)`)
    .option('--host <host>', `${whose} host (default: the least used one)`)
    .option('-p, --port <port>', `${whose} port (default: a free one)`)
    .option('-g, --group <name>', 'the gtm, where the cluster has several');
  declare<Options>(
    command,
    `pgorbit add ${what}\npgorbit add ${what} --name ${prefix}4 --host h2`,
    async (context, _operands, options) => {
      const { name, changes, status } = await addNode(context, what, {
        ...options,
        port: portOf(options),
      });
      context.out.text(`${name} is part of the cluster.\n`);
      if (what === 'datanode')
        context.out.text(
          'New tables use it. `pgorbit rebalance` moves rows of the existing tables to it.\n',
        );
      context.out.document({ added: [name], changes, status });
    },
  );
}

const portOf = ({ port }: Options): number | undefined =>
  port === undefined ? undefined : parseCount(port, '--port', 1, 65_535);

function kind(
  parent: Command,
  declare: Declare,
  role: Exclude<Role, 'primary'>,
  summary: string,
): void {
  const command = parent
    .command(role)
    .description(`Add ${summary}.`)
    .summary(summary)
    .option('-n, --name <name>', 'its name (default: the next free n1, n2, …)')
    .option('--host <host>', 'the host that it runs on (default: the one with the fewest members)')
    .option(
      '-p, --port <port>',
      `the port of ${role === 'logger' ? 'the logger' : 'PostgreSQL'} (default: a free one)`,
    )
    .option('-g, --group <name>', 'the group, where the cluster has several')
    .option(
      '--path <folder>',
      `its folder${role === 'replica' ? ', in a group with local storage' : ''} (default: in the home of its agent)`,
    );
  if (role === 'standby') {
    command
      .option('--from <group>', 'the group that it is a copy of (the same as --group)')
      .option('--volume <name>', 'its own volume, one of the manifest')
      .option(
        '--source <member>',
        'the source of its WAL and data: a member, or primary, replica, logger (default: the primary)',
      )
      .option('--rate <size>', 'the maximum rate of the copy per second, such as 50MB');
  }
  const examples =
    role === 'standby'
      ? 'pgorbit add standby --from main --source replica --path /srv/far --rate 50MB'
      : `pgorbit add ${role} --name n4 --host h2 --port 5440`;
  declare<Options>(
    command,
    `pgorbit add ${role}\n${examples}`,
    async (context, _operands, options) => {
      const port = portOf(options);
      const path = options.path === undefined ? undefined : resolve(context.cwd, options.path);
      if (
        options.from !== undefined &&
        options.group !== undefined &&
        options.from !== options.group
      )
        throw new PgorbitError(
          'usage',
          `--from names group ${options.from}, and --group names ${options.group}`,
        );
      const { added, changes, status } = await addMember(context, {
        role,
        group: options.from ?? options.group,
        name: options.name,
        host: options.host,
        port,
        path,
        volume: options.volume,
        source: options.source,
        rate: options.rate === undefined ? undefined : parseSize(options.rate, '--rate'),
      });
      context.out.text(`${added.join()} is part of the cluster.\n`);
      context.out.document({ added, changes, status });
    },
  );
}
