import type { Command } from 'commander';
import { addHost, inviteAdmin, inviteHost, listHosts, removeHost } from '../../control/hosts.ts';
import type { HostRow } from '../../control/plan/hosts.ts';
import { type Declare, type Define, sub } from '../command.ts';
import { renderInvitation } from '../print/hosts.ts';
import { renderTable } from '../print/table.ts';
import { parseCount, parseSpan } from '../quantities.ts';

export const define: Define = (command, declare) => {
  add(
    sub(command, 'add', 'name a machine in the manifest, and make a token for it to join'),
    declare,
  );
  list(sub(command, 'ls', 'the hosts, and whether they have joined'), declare);
  token(sub(command, 'token', 'another token for a host that has not joined yet'), declare);
  remove(sub(command, 'remove', 'remove a host that has no members'), declare);
  adminToken(
    sub(
      command,
      'admin-token',
      'a token for another machine to manage the cluster: `pgorbit login`',
    ),
    declare,
  );
};

const withTtl = (command: Command): Command =>
  command.option('--ttl <span>', 'how long the token is valid', '1h');
const ttlOf = (options: { ttl: string }): number => parseSpan(options.ttl, '--ttl');

function add(command: Command, declare: Declare): void {
  withTtl(
    command
      .argument('<name>', 'its name in the manifest')
      .argument('<address>', 'where the other hosts and the clients reach it'),
  ).option('-p, --port <port>', "its agent's port (default: a free one)");
  declare<{ port?: string; ttl: string }>(
    command,
    'pgorbit host add h2 10.0.0.2',
    async (context, [name = '', address = ''], options) => {
      const port =
        options.port === undefined ? null : parseCount(options.port, '--port', 1, 65_535);
      const ttl = ttlOf(options);
      const { changes, invitation } = await addHost(context, { name, address, port }, ttl);
      context.out.text(renderInvitation(invitation));
      context.out.document({ added: name, changes, ...invitation });
    },
  );
}

function token(command: Command, declare: Declare): void {
  withTtl(command.argument('<name>', 'a host of the manifest'));
  declare<{ ttl: string }>(
    command,
    'pgorbit host token h2 --ttl 10min',
    async (context, [name = ''], options) => {
      const invitation = await inviteHost(context, name, ttlOf(options));
      context.out.text(renderInvitation(invitation));
      context.out.document(invitation);
    },
  );
}

function list(command: Command, declare: Declare): void {
  declare(command, 'pgorbit host ls', async (context) => {
    const rows = await listHosts(context);
    context.out.text(
      renderTable<HostRow>(
        [
          { title: 'host', value: (row) => row.host },
          {
            title: 'address',
            value: (row) => (row.port === null ? row.address : `${row.address}:${row.port}`),
          },
          { title: 'agent', value: (row) => row.state },
          { title: 'votes', value: (row) => (row.voter ? 'yes' : 'no') },
          {
            title: 'members',
            value: (row) => (row.members.length === 0 ? '-' : row.members.join(', ')),
          },
          { title: 'token', value: (row) => (row.token === null ? '-' : row.token) },
        ],
        rows,
      ),
    );
    context.out.document({ hosts: rows });
  });
}

function remove(command: Command, declare: Declare): void {
  command.argument('<name>', 'the host');
  declare(command, 'pgorbit host remove h2', async (context, [name = '']) => {
    const { changes } = await removeHost(context, name);
    context.out.text(`Host ${name} is no longer part of the cluster.\n`);
    context.out.document({ removed: name, changes });
  });
}

function adminToken(command: Command, declare: Declare): void {
  withTtl(command);
  declare<{ ttl: string }>(
    command,
    'pgorbit host admin-token',
    async (context, _operands, options) => {
      const invitation = await inviteAdmin(context, ttlOf(options));
      const { command: line, expires } = invitation;
      context.out.text(
        `To let another machine manage the cluster, run there (once, before ${expires}):\n\n  ${line}\n\n`,
      );
      context.out.document(invitation);
    },
  );
}
