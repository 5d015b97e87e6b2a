import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { parseArgs } from 'node:util';
import { behindEndpoint, NAMED_ENDPOINTS } from '../../contract/proxies.ts';
import { branchLogin } from '../../control/branch/branches.ts';
import { bySocket } from '../../common/client/access.ts';
import type { Define } from '../command.ts';
import { citusBySocket, loginOf, refuseBoth, warnOfPassword } from '../connect.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { PgorbitError } from '../../system/errors.ts';
import { hasRequireAuth } from '../../engine/server-tls.ts';
import { findPsql, psqlMajor } from '../../control/machine/machine.ts';
import { chooseClientGroup, chooseMember } from '../../decide/cluster/names.ts';
import { libpqEnvironment } from '../libpq.ts';
import { awaitRouterTls } from '../../control/observe/offers-tls.ts';
import { variablesFor } from '../../model/connection.ts';
import { answering, coordinatorOf, groupConnection } from '../../control/observe/uri.ts';
import { withGivenUmask } from '../../system/umask.ts';
import { enginesOf, SEARCHED } from '../../engine/find.ts';
import { withGivenPath } from '../../system/paths/search-path.ts';

interface Options {
  member?: string;
  endpoint?: string;
  group?: string;
  user?: string;
  branch?: string;
}

/** The role that psql's own options name, which needs its password like that of `--user`. */
function roleIn(args: string[]): string | undefined {
  const taking = (short: string) => ({ type: 'string', short }) as const;
  const options = {
    ...Object.fromEntries(Array.from('cdfFhLopPRTv', (short) => [short, taking(short)])),
    username: taking('U'),
    user: { type: 'string' },
  } as const;
  const { values } = parseArgs({ args, options, strict: false });
  return [values.username, values.user].find((value) => typeof value === 'string');
}

export const define: Define = (command) => {
  command
    .argument('[args...]', "psql's own options and operands")
    .option('-m, --member <name>', 'connect to this member (default: the primary)')
    .option('-U, --user <role>', 'the role (default: the superuser)')
    .option(
      '--endpoint <name>',
      'connect through rw, ro, split, pgbouncer or the coordinator of this name (default: in a sharded cluster, any coordinator)',
    )
    .option(
      '--branch <name>',
      'connect to this branch; NAME@HOST if two hosts have one of this name',
    )
    .option('--group <name>', 'the group, if the cluster has several')
    .passThroughOptions()
    .allowUnknownOption();
  command.example(
    "pgorbit psql\npgorbit psql -U shop -d shop\npgorbit psql --member n2 -- -c 'select pg_is_in_recovery()'",
  );
  command.run<Options>(async (context, operands, options) => {
    refuseBoth(options);
    if (options.branch !== undefined && (options.member ?? options.endpoint) !== undefined)
      throw new PgorbitError('usage', 'a branch has neither members nor endpoints');
    const args = operands.flat() as string[];
    const user = roleIn(args) ?? options.user;
    if (context.out.json)
      throw new PgorbitError('usage', 'psql has no JSON output', {
        hint: "use `pgorbit sql --json -c '…'`",
      });
    const searched = withGivenPath(context.env);
    // A build from `pgorbit engine install` has a psql, but is not on the PATH.
    if ((await findPsql(searched)) === null)
      searched['PATH'] = (await enginesOf(SEARCHED, context.home)).map(({ bin }) => bin).join(':');
    const program = await findPsql(searched);
    if (program === null) {
      throw new PgorbitError('engine-missing', 'psql is not installed on this machine', {
        hint: "apt-get install postgresql-client; `pgorbit sql -c '…'` works without it",
      });
    }
    const env = await withCluster(context, async (cluster) => {
      if (options.branch !== undefined) {
        const [name = '', host] = options.branch.split('@');
        const which = { name, ...(host && { host }), ...(user && { user }) };
        const { place, account } = await branchLogin(context, cluster, which);
        return libpqEnvironment([place], account, context.env);
      }
      const { groups } = await cluster.status();
      if (user === undefined) warnOfPassword(context, groups);
      const chosen = options.member === undefined ? null : chooseMember(groups, options.member);
      const group = chosen?.group ?? chooseClientGroup(groups, options.group);
      const through = options.endpoint ?? (chosen === null && group.sharding ? 'rw' : null);
      const account = await loginOf(context, cluster, group, through, user);
      // Before version 16, psql would reveal the password to an impostor on a loopback port. It
      // then verifies the certificate of a router, and reaches members by their sockets.
      const insistsOnScram = hasRequireAuth((await psqlMajor(searched)) ?? 0);
      const tls = insistsOnScram ? {} : (account.libpqTls ?? {});
      const endpoint = NAMED_ENDPOINTS.find((name) => name === options.endpoint);
      if (endpoint !== undefined) {
        const here = cluster.file.agents.map(({ host }) => host);
        const { hosts, parameters } = groupConnection(group, endpoint, {
          account,
          database: '',
          here,
        });
        const isRouted = (behindEndpoint(endpoint, group).routers ?? []).length > 0;
        if (isRouted && 'sslmode' in tls) await awaitRouterTls(hosts[0]!, context.signal);
        return {
          ...libpqEnvironment(hosts, account, context.env),
          ...variablesFor({ ...parameters, ...(isRouted && tls) }),
        };
      }
      const coordinator = chosen === null ? coordinatorOf(group, options.endpoint) : null;
      if (coordinator !== null) {
        if ('sslmode' in tls) await awaitRouterTls(coordinator, context.signal);
        return { ...libpqEnvironment([coordinator], account, context.env), ...variablesFor(tls) };
      }
      const members = await Promise.all(
        (chosen === null ? group.members : [answering(chosen.member)]).map((one) =>
          citusBySocket(context, cluster, group.name, one),
        ),
      );
      const places = insistsOnScram
        ? members
        : await Promise.all(members.map((one) => bySocket(context, cluster.name, group.name, one)));
      return libpqEnvironment(places, account, context.env);
    });
    // psql handles Ctrl-C itself, by canceling the statement.
    process.removeAllListeners('SIGINT').on('SIGINT', () => undefined);
    const child = withGivenUmask(() => spawn(program, args, { stdio: 'inherit', env }));
    context.signal.addEventListener('abort', () => child.kill());
    const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
    context.signal.throwIfAborted();
    process.exit(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
  });
};
