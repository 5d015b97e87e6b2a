import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { bySocket, fetchLogins } from '../../common/client/access.ts';
import type { Define } from '../command.ts';
import { refuseBoth, warnOfPassword } from '../connect.ts';
import { withCluster } from '../../common/client/cluster.ts';
import { PgorbitError } from '../../system/errors.ts';
import { hasRequireAuth } from '../../engine/server-tls.ts';
import { findPsql, psqlMajor } from '../../control/machine/machine.ts';
import { chooseClientGroup, chooseMember } from '../../decide/cluster/names.ts';
import { libpqEnvironment } from '../libpq.ts';
import { awaitRouterTls } from '../../control/observe/offers-tls.ts';
import { variablesFor } from '../../model/connection.ts';
import { answering, coordinatorOf } from '../../control/observe/uri.ts';
import { withGivenUmask } from '../../system/umask.ts';
import { enginesOf, SEARCHED } from '../../engine/find.ts';
import { withGivenPath } from '../../system/paths/search-path.ts';

interface Options {
  member?: string;
  endpoint?: string;
  group?: string;
}

export const define: Define = (command) => {
  command
    .argument('[args...]', "psql's own options and operands")
    .option('-m, --member <name>', 'connect to this member (default: the primary)')
    .option('--endpoint <name>', 'in a sharded cluster, the coordinator (default: any)')
    .option('--group <name>', 'the group, if the cluster has several')
    .passThroughOptions()
    .allowUnknownOption();
  command.example("pgorbit psql\npgorbit psql --member n2 -- -c 'select pg_is_in_recovery()'");
  command.run<Options>(async (context, operands, options) => {
    refuseBoth(options);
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
      const { groups } = await cluster.status();
      warnOfPassword(context, groups);
      const { superuser } = await fetchLogins(context, cluster);
      const chosen = options.member === undefined ? null : chooseMember(groups, options.member);
      const group = chosen?.group ?? chooseClientGroup(groups, options.group);
      const coordinator = chosen === null ? coordinatorOf(group, options.endpoint) : null;
      // Before version 16, psql would reveal the password to an impostor on a loopback port. It
      // then verifies a coordinator's certificate, and reaches members by their sockets.
      const insistsOnScram = hasRequireAuth((await psqlMajor(searched)) ?? 0);
      if (coordinator !== null) {
        const tls = insistsOnScram ? {} : superuser.libpqTls;
        if ('sslmode' in tls) await awaitRouterTls(coordinator, context.signal);
        return { ...libpqEnvironment([coordinator], superuser, context.env), ...variablesFor(tls) };
      }
      const members = chosen === null ? group.members : [answering(chosen.member)];
      const places = insistsOnScram
        ? members
        : await Promise.all(members.map((one) => bySocket(context, cluster.name, group.name, one)));
      return libpqEnvironment(places, superuser, context.env);
    });
    // psql handles Ctrl-C itself, by canceling the statement.
    process.removeAllListeners('SIGINT').on('SIGINT', () => undefined);
    const child = withGivenUmask(() =>
      spawn(program, operands.flat() as string[], { stdio: 'inherit', env }),
    );
    context.signal.addEventListener('abort', () => child.kill());
    const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
    context.signal.throwIfAborted();
    process.exit(code ?? 128 + (signal === null ? 0 : constants.signals[signal]));
  });
};
