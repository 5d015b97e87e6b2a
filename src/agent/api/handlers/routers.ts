/** Answers the calls of common/api/calls/routers.ts. */
import { join } from 'node:path';
import { logFile } from '../../../members/router/process.ts';
import { routersDir, type RouterRunner } from '../../../members/router/runner.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { followLog } from '../../../system/tail.ts';
import type { Agent } from '../../agent.ts';
import { clientsOf } from '../../monitoring/sources.ts';
import type { Handlers } from '../handler.ts';

export function runnerOf({ services, config }: Agent, wanted: string): RouterRunner {
  const runner = services.routers.runners().find((one) => one.report()?.group === wanted);
  if (runner !== undefined) return runner;
  throw new PgorbitError('no-such-member', `host ${config.host} runs no router ${wanted}`, {
    hint: 'see `pgorbit status`',
  });
}

export const ROUTERS_HANDLERS = {
  'GET /v1/router/log': async (agent, request) => {
    // This also keeps the name from leading to any other file.
    runnerOf(agent, request.router);
    const dir = join(
      routersDir(agent.home, agent.config.cluster, agent.config.host),
      request.router,
    );
    return followLog(
      logFile(dir),
      { offset: Number(request.offset), mark: request.mark },
      Number(request.lines),
    );
  },

  'GET /v1/router/clients': async (agent, request) => ({
    clients: await clientsOf(runnerOf(agent, request.router)),
  }),

  'POST /v1/router/restart': async (agent, request) => {
    runnerOf(agent, request.router).restart();
    return {};
  },
} satisfies Partial<Handlers>;
