/** Answers the calls of common/api/calls/top.ts. */
import { parseProxyId } from '../../../contract/proxies.ts';
import { addressOf } from '../../../decide/top/sessions.ts';
import type { Inspector } from '../../../members/postgres/top/inspector.ts';
import { signalProcess } from '../../../members/postgres/top/sessions.ts';
import { installStatements } from '../../../members/postgres/top/statements.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { printable } from '../../../system/printable.ts';
import type { Agent } from '../../agent.ts';
import { begunBy } from '../../rpc/server.ts';
import type { Handlers } from '../handler.ts';
import { lookAtRouter, signalClient } from '../router-sessions.ts';
import { runnerOf } from './routers.ts';

function inspectorOf(
  agent: Agent,
  { group, member }: { group: string; member: string },
): Inspector {
  const inspector = agent.members.inspectorOf(group, member);
  if (inspector !== null) return inspector;
  throw new PgorbitError('postgres-failed', `${member} does not answer on ${agent.config.host}`, {
    hint: 'see `pgorbit status`',
  });
}

export const TOP_HANDLERS = {
  'GET /v1/top/member': async (agent, request) => ({
    look: await inspectorOf(agent, request).look(request),
  }),

  'GET /v1/top/router': async (agent, { router, clients }) => ({
    look: await lookAtRouter(runnerOf(agent, router), clients !== undefined),
  }),

  'POST /v1/top/signal': async (agent, { target, signal }, context) => {
    const isRouted = 'router' in target;
    const found = await (isRouted
      ? signalClient(runnerOf(agent, target.router), agent.view.secrets!.agent, target, signal)
      : inspectorOf(agent, target).run((sql) => signalProcess(sql, target, signal)));
    if (found === undefined)
      throw new PgorbitError('no-such-session', 'the session has ended meanwhile', {
        hint: '`pgorbit top` shows the present ones',
      });
    const what = signal === 'end' ? 'ended the session' : 'canceled the statement';
    const where = isRouted
      ? `through ${parseProxyId(target.router).shortName} on ${agent.config.host}`
      : `process ${target.pid} on ${target.member}`;
    agent.tell({
      level: 'info',
      kind: signal === 'end' ? 'session-ended' : 'statement-canceled',
      group: isRouted ? parseProxyId(target.router).group : target.group,
      message: printable(
        `${what} of ${found.user} in ${found.database} from ${addressOf(found) ?? 'a Unix socket'}, ${where}`,
      ),
      by: begunBy(context).by,
    });
    return {};
  },

  'POST /v1/top/statements': async (agent, request) => ({
    isLoaded: await inspectorOf(agent, request).run((sql) =>
      installStatements(sql, request.dryRun),
    ),
  }),
} satisfies Partial<Handlers>;
