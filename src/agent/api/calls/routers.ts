/** The calls about the routers and coordinators on the asked agent's own host. */
import { join } from 'node:path';
import * as z from 'zod';
import { logFile } from '../../../members/router/process.ts';
import { routersDir, type RouterRunner } from '../../../members/router/runner.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { readLog } from '../../../system/tail.ts';
import type { Agent } from '../../agent.ts';
import { clientsOf } from '../../monitoring/sources.ts';
import { ADMINISTRATOR, OWN_HOST } from '../../rpc/rights.ts';
import { call, name, nothing } from '../define.ts';

const router = name.describe('the group of a router, or GTM.NAME for a coordinator');

function runnerOf({ services, config }: Agent, wanted: string): RouterRunner {
  const runner = services.routers.runners().find((one) => one.report()?.group === wanted);
  if (runner !== undefined) return runner;
  throw new PgorbitError('no-such-member', `host ${config.host} runs no router ${wanted}`, {
    hint: 'see `pgorbit status`',
  });
}

export const routerLog = call({
  name: 'GET /v1/router/log',
  summary: "Lines of a router's log, as GET /v1/logs gives those of a member",
  since: '0.2.0',
  callers: OWN_HOST,
  request: z.object({ router, offset: z.string(), lines: z.string() }),
  answer: z.object({ text: z.string(), offset: z.int() }),
}).handledBy(async (agent, request) => {
  // This also keeps the name from leading to any other file.
  runnerOf(agent, request.router);
  const dir = join(routersDir(agent.home, agent.config.cluster, agent.config.host), request.router);
  return readLog(logFile(dir), Number(request.offset), Number(request.lines));
});

export const routerClients = call({
  name: 'GET /v1/router/clients',
  summary: "The number of a router's clients by endpoint; empty if it does not answer",
  since: '0.2.0',
  callers: ADMINISTRATOR,
  request: z.object({ router }),
  answer: z.object({ clients: z.record(z.string(), z.int()) }),
}).handledBy(async (agent, request) => ({
  clients: await clientsOf(runnerOf(agent, request.router)),
}));

export const restartRouter = call({
  name: 'POST /v1/router/restart',
  summary: 'Begins to restart a router; the status shows its new process',
  since: '0.2.0',
  callers: ADMINISTRATOR,
  request: z.object({ router }),
  answer: nothing,
}).handledBy(async (agent, request) => {
  runnerOf(agent, request.router).restart();
  return {};
});
