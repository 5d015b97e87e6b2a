import type { Command, Define } from '../command.ts';
import { addHost, inviteAdmin, inviteHost, listHosts } from '../../control/hosts/hosts.ts';
import { removeHost, replaceHost } from '../../control/hosts/depart.ts';
import { confirmChange } from '../confirm.ts';
import { renderInvitation, votesOf } from '../print/hosts.ts';
import { renderTable } from '../print/table.ts';
import { parseSpan, asPort } from '../quantities.ts';
import { hostPort } from '../../system/host-port.ts';

export const define: Define = (command) => {
  add(command.sub('add', 'name a machine in the manifest, and make a token for it to join'));
  list(command.sub('ls', 'the hosts, and whether they have joined'));
  token(command.sub('token', 'another token for a host that has not joined yet'));
  remove(command.sub('rm', 'remove a host that has no members, or whose machine is lost'));
  replace(command.sub('replace', 'a token with which an empty machine replaces a lost one'));
  adminToken(
    command.sub(
      'admin-token',
      'a token for another machine to manage the cluster: `pgorbit login`',
    ),
  );
};

const withTtl = (command: Command): Command =>
  command.option('--ttl <span>', 'how long the token is valid', '1h');
const ttlOf = (options: { ttl: string }): number => parseSpan(options.ttl, '--ttl');

function add(command: Command): void {
  withTtl(
    command
      .argument('<name>', 'its name in the manifest')
      .argument('<address>', 'where the other hosts and the clients reach it'),
  )
    .option('-p, --port <port>', "its agent's port (default: a free one)", asPort)
    .option('--zone <zone>', 'its availability zone, room or rack');
  command.example('pgorbit host add h2 10.0.0.2');
  command.run<{ port?: number; zone?: string; ttl: string }>(
    async (context, [name = '', address = ''], options) => {
      const { port = null, zone } = options;
      const ttl = ttlOf(options);
      const { changes, invitation } = await addHost(context, { name, address, port, zone }, ttl);
      context.out.text(renderInvitation(invitation));
      context.out.document({ added: name, changes, ...invitation });
    },
  );
}

function token(command: Command): void {
  withTtl(command.argument('<name>', 'a host of the manifest'));
  command.example('pgorbit host token h2 --ttl 10min');
  command.run<{ ttl: string }>(async (context, [name = ''], options) => {
    const invitation = await inviteHost(context, name, ttlOf(options));
    context.out.text(renderInvitation(invitation));
    context.out.document(invitation);
  });
}

function list(command: Command): void {
  command.example('pgorbit host ls');
  command.run(async (context) => {
    const rows = await listHosts(context);
    context.out.text(
      renderTable(rows, (row) => ({
        host: row.host,
        address: row.port === null ? row.address : hostPort(row.address, row.port),
        zone: row.zone ?? '',
        agent: row.recovering ? 'recovering' : row.state,
        votes: votesOf(row, rows),
        members: row.members.join(', ') || '-',
        token: row.token ?? '-',
      })),
    );
    context.out.document({ hosts: rows });
  });
}

interface Leaving {
  keepCredentials?: boolean;
  yes?: boolean;
}

const withLeaving = (command: Command): Command =>
  command
    .option(
      '--keep-credentials',
      'leave the change of the passwords and the authority to a later `pgorbit rotate credentials`',
    )
    .option('-y, --yes', 'do not ask for confirmation');

function remove(command: Command): void {
  command
    .argument('<name>', 'the host')
    .option('--force', 'remove a host that does not answer, together with its members');
  withLeaving(command).example('pgorbit host rm h2\npgorbit host rm h3 --force');
  command.run<Leaving & { force?: boolean }>(async (context, [name = ''], options) => {
    const { force = false, keepCredentials = false } = options;
    const wish = { name, ...(force && { force }), ...(keepCredentials && { keepCredentials }) };
    const changes = await removeHost(context, wish, (losses, texts) =>
      confirmChange(context, options, losses, texts),
    );
    context.out.text(`Host ${name} is no longer part of the cluster.\n`);
    context.out.document({ removed: name, changes });
  });
}

function replace(command: Command): void {
  command
    .argument('<name>', 'a host that does not answer')
    .option('--address <address>', 'the address of the new machine (default: the same)')
    .option('-p, --port <port>', "its agent's port (default: the same)", asPort);
  withLeaving(withTtl(command)).example(
    'pgorbit host replace h3\npgorbit host replace h3 --address 10.0.0.9 --keep-credentials',
  );
  command.run<Leaving & { address?: string; port?: number; ttl: string }>(
    async (context, [name = ''], options) => {
      const { address, port, keepCredentials = false } = options;
      const { changes, invitation } = await replaceHost(
        context,
        {
          name,
          keepCredentials,
          ...(address !== undefined && { address }),
          ...(port !== undefined && { port }),
        },
        ttlOf(options),
        (losses, texts) => confirmChange(context, options, losses, texts),
      );
      context.out.text(renderInvitation(invitation));
      context.out.document({ replaced: name, changes, ...invitation });
    },
  );
}

function adminToken(command: Command): void {
  withTtl(command).option(
    '--name <name>',
    'the name under which events record this login (default: a random name)',
  );
  command.example('pgorbit host admin-token --name ann');
  command.run<{ ttl: string; name?: string }>(async (context, _operands, options) => {
    const invitation = await inviteAdmin(context, ttlOf(options), options.name);
    const { command: line, expires } = invitation;
    context.out.text(
      `To let another machine manage the cluster, run there (once, before ${expires}):\n\n  ${line}\n\n`,
    );
    context.out.document(invitation);
  });
}
