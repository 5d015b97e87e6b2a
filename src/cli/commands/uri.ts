import { behindEndpoint, NAMED_ENDPOINTS } from '../../contract/proxies.ts';
import type { Define } from '../command.ts';
import { loginOf, refuseBoth, warnOfPassword } from '../connect.ts';
import { chooseClientGroup, chooseMember } from '../../decide/cluster/names.ts';
import {
  answering,
  type UriOptions,
  databasesOf,
  groupConnection,
  memberConnection,
} from '../../control/observe/uri.ts';
import { awaitRouterTls, offersTls } from '../../control/observe/offers-tls.ts';
import { serverTls } from '../../engine/server-tls.ts';
import type { Connection } from '../../model/connection.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { isLocal } from '../../wire/remote-tls.ts';
import type { Context } from '../context.ts';
import { FORMAT, printerOf } from '../print/connection.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import { PgorbitError } from '../../system/errors.ts';

interface Options {
  member?: string;
  endpoint?: string;
  group?: string;
  user?: string;
  format?: string;
  ca?: string;
  db?: string;
  balance?: boolean;
  allHosts?: boolean;
}

export const define: Define = (command) => {
  command
    .option('-U, --user <role>', 'the role (default: the superuser)')
    .option(
      '-d, --db <name>',
      "the database (default: the role's only one in the manifest, or postgres)",
    )
    .option(...FORMAT)
    .option(
      '--ca <file>',
      'have the client verify the server with this file, which is its copy of the output of `pgorbit ca`',
    )
    .option('-m, --member <name>', 'name only this member')
    .option(
      '-e, --endpoint <which>',
      'rw for reads and writes, ro for reads, split for both with reads sent to replicas, pgbouncer, or the name of a coordinator (default: rw)',
    )
    .option('-g, --group <name>', 'the group, if the cluster has several')
    .option('--all-hosts', 'name the routers of all hosts; not every driver can parse that')
    .option('--balance', 'with `--endpoint ro`: pick a replica at random (libpq 16 and later)');
  command.example(
    'pgorbit uri --user shop --db shop\npgorbit uri --user shop --ca /etc/shop/ca.crt --format env\npgorbit uri --endpoint ro --db shop',
  );
  command.run<Options>(async (context, _operands, options) => {
    refuseBoth(options);
    const { user, ca } = options;
    const print = printerOf(context, options.format);
    for (const [name, value] of Object.entries({ user, ca }))
      if (value === '') throw new PgorbitError('usage', `--${name} is empty`);
    const endpoint = options.endpoint ?? 'rw';
    const isOne =
      options.member !== undefined || !NAMED_ENDPOINTS.some((name) => name === endpoint);
    if (options.allHosts === true && isOne)
      throw new PgorbitError(
        'usage',
        '--all-hosts does not go with a single member or coordinator',
        {
          hint: 'leave out --member, and give --endpoint as rw, ro, split or pgbouncer',
        },
      );
    await withClusterToRead(context, async (cluster) => {
      const status = await cluster.status();
      if (user === undefined) warnOfPassword(context, status.groups);
      const chosen =
        options.member === undefined ? null : chooseMember(status.groups, options.member);
      const group = chosen?.group ?? chooseClientGroup(status.groups, options.group);
      const spec = (await cluster.document()).spec.groups[group.name];
      const proxy = chosen === null ? behindEndpoint(endpoint, group, spec).settings : null;
      const account = await loginOf(
        context,
        cluster,
        group,
        chosen === null ? endpoint : null,
        user,
        options.db,
      );
      const uriOptions: UriOptions = {
        account,
        database: options.db ?? onlyDatabaseOf(user, spec) ?? 'postgres',
        balance: options.balance === true,
        here: cluster.file.agents.map(({ host }) => host),
        allHosts: options.allHosts === true,
        ca,
      };
      const connection =
        chosen === null
          ? groupConnection(group, endpoint, uriOptions)
          : memberConnection(answering(chosen.member), uriOptions);
      const isRouted = proxy != null;
      if (ca !== undefined) await requireTls(context, connection, spec, isRouted);
      print(connection);
    });
  });
};

function onlyDatabaseOf(
  user: string | undefined,
  group: GroupSpec | undefined,
): string | undefined {
  const [only, ...more] = user === undefined ? [] : databasesOf(user, group?.databases);
  return more.length === 0 ? only : undefined;
}

/** On a loopback address, a server has a certificate only if something needs it, so it is asked. */
async function requireTls(
  { signal }: Context,
  { hosts }: Connection,
  group: GroupSpec | undefined,
  isRouted: boolean,
): Promise<void> {
  const refusal = (hint: string): PgorbitError =>
    new PgorbitError('usage', '--ca needs TLS, which these servers do not offer', { hint });
  if (serverTls(group?.settings ?? {}) === 'off') throw refusal('`pgorbit set ssl=` turns it on');
  const local = hosts.filter(({ address }) => isLocal(address));
  if (isRouted) await Promise.all(local.map((router) => awaitRouterTls(router, signal)));
  if ((await Promise.all(local.map(offersTls))).includes(false))
    throw refusal(
      isRouted
        ? "the router has no certificate yet; its agent's log says why"
        : 'on a loopback address, connect through a coordinator or a router (`router: true` in the manifest)',
    );
}
