import { resolve } from 'node:path';
import { Option } from 'commander';
import type { Command, Define } from '../command.ts';
import { PgorbitError } from '../../system/errors.ts';
import { shellWord } from '../../system/shell-word.ts';
import type { NewMember } from '../../model/requests.ts';
import { addDatabase, addMember, addNode } from '../../control/change/members.ts';
import { addBackup } from '../../control/backup/add.ts';
import { ROLE_WORDS } from '../../manifest/words.ts';
import { asPort, asRate, parseCount } from '../quantities.ts';

type Options = Omit<NewMember, 'role'> & { from?: string; willReindex?: boolean };

export const define: Define = (command) => {
  kind(command, 'replica', 'a member that follows the primary, serves reads and may take over');
  kind(command, 'logger', 'a member that stores WAL and votes, without data');
  kind(
    command,
    'standby',
    'a member for disaster recovery, with storage of its own and without a vote',
  );
  node(command, 'datanode', 'a group that stores a part of the rows of a sharded cluster');
  node(command, 'coordinator', 'a process that serves the clients of a sharded cluster');
  database(command, 'a database for an application, with an owner of the same name');
  backups(command, 'a WAL archive and nightly backups, the first one now');
};

function backups(parent: Command, summary: string): void {
  const command = parent
    .sub('backup', summary)
    .description(`Add ${summary}.`)
    .argument('<repository>', 'a folder that the hosts share, or s3://BUCKET/PREFIX')
    .option(
      '--keep-days <count>',
      'delete the backups and WAL that are not needed to restore this many days (default: delete nothing)',
      (text) => parseCount(text, '--keep-days', 1, 36_500),
    )
    .option('-g, --group <name>', 'the group, if the cluster has several');
  command.example('pgorbit add backup /srv/backups --keep-days 14');
  command.run<{ group?: string; keepDays?: number }>(
    async (context, [to = ''], { group, keepDays }) => {
      const { backup, settings, changes, status } = await addBackup(context, {
        to,
        group,
        keepDays,
      });
      context.out.text(
        `Backup ${backup} is in ${settings.to}, where WAL is archived too. Further backups: ${settings.full} (${settings.timezone}).\n`,
      );
      if (settings.keep === null)
        context.out.text(
          'Nothing is deleted there until you repeat this command with --keep-days.\n',
        );
      context.out.document({ repository: settings.to, backup, changes, status });
    },
  );
}

function database(parent: Command, summary: string): void {
  const command = parent
    .sub('database', summary)
    .description(`Add ${summary}.`)
    .argument('<name>', 'the name of the database and of its owner')
    .option('-g, --group <name>', 'the group, if the cluster has several');
  command.example('pgorbit add database shop');
  command.run<{ group?: string }>(async (context, [name], { group }) => {
    const { added, changes, status } = await addDatabase(context, name!, group);
    const word = shellWord(name!);
    context.out.text(
      `Database ${name} is ready. This prints its owner's connection string:\n  pgorbit uri --user ${word} --db ${word}${group === undefined ? '' : ` --group ${group}`}\n`,
    );
    context.out.document({ added, changes, status });
  });
}

function node(parent: Command, what: 'datanode' | 'coordinator', summary: string): void {
  const [prefix, whose] = what === 'datanode' ? ['dn', "its primary's"] : ['co', 'its'];
  const command = parent
    .sub(what, summary)
    .description(`Add ${summary}.`)
    .option('-n, --name <name>', `its name (default: the next free ${prefix}1, ${prefix}2, …)`)
    .option('--host <host>', `${whose} host (default: the least used one)`)
    .option('-p, --port <port>', `${whose} port (default: a free one)`, asPort)
    .option('-g, --group <name>', 'the gtm, if the cluster has several');
  command.example(`pgorbit add ${what}\npgorbit add ${what} --name ${prefix}4 --host h2`);
  command.run<Options>(async (context, _operands, options) => {
    const { added, changes, status } = await addNode(context, what, options);
    context.out.text(`${added.join()} is part of the cluster.\n`);
    if (what === 'datanode')
      context.out.text(
        'New tables use it. `pgorbit rebalance` moves rows of the existing tables to it.\n',
      );
    context.out.document({ added, changes, status });
  });
}

function kind(parent: Command, role: NewMember['role'], summary: string): void {
  const command = parent
    .sub(role, summary)
    .aliases(
      Object.keys(ROLE_WORDS)
        .filter((word) => word !== role && ROLE_WORDS[word] === role)
        .sort(),
    )
    .description(`Add ${summary}.`)
    .option('-n, --name <name>', 'its name (default: the next free n1, n2, …)')
    .option('--host <host>', 'the host that it runs on (default: the one with the fewest members)')
    .option(
      '-p, --port <port>',
      `the port of ${role === 'logger' ? 'the logger' : 'PostgreSQL'} (default: a free one)`,
      asPort,
    )
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option(
      '--path <folder>',
      `its folder${role === 'replica' ? ', in a group with local storage' : ''} (default: in the folder of its agent)`,
    );
  if (role !== 'logger')
    command.option('--will-reindex', 'accept a host whose PostgreSQL sorts text in another order');
  if (role === 'standby') {
    command
      // Unlike other former names, this one has always been allowed beside an equal --group.
      .addOption(new Option('--from <group>', '--group').hideHelp())
      .option('--volume <name>', 'a volume of the manifest on which it is stored')
      .option(
        '--source <member>',
        'the source of its WAL and data: the name of a member, or the role primary, replica, standby or logger (default: the primary)',
      )
      .option('--rate <size>', 'the maximum rate of the copy per second, such as 50MB', asRate);
  }
  const examples =
    role === 'standby'
      ? 'pgorbit add standby --group main --source replica --path /srv/far --rate 50MB'
      : `pgorbit add ${role} --name n4 --host h2 --port 5440`;
  command.example(`pgorbit add ${role}\n${examples}`);
  command.run<Options>(async (context, _operands, options) => {
    const path = options.path === undefined ? undefined : resolve(context.cwd, options.path);
    const { from, group = from } = options;
    if (from !== undefined && from !== group)
      throw new PgorbitError('usage', `--from names group ${from}, and --group names ${group}`);
    const { name, host, port, volume, source, rate, willReindex } = options;
    const member = { role, group, name, host, port, path, volume, source, rate };
    const { added, changes, status } = await addMember(context, { ...member, willReindex });
    context.out.text(`${added.join()} is part of the cluster.\n`);
    context.out.document({ added, changes, status });
  });
}
