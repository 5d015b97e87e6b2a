/** The calls about the routers and coordinators on the asked agent's own host. */
import * as z from 'zod';
import { OWN_HOST } from '../../rpc/rights.ts';
import { call, name, nothing } from '../define.ts';

const router = name.describe('the group of a router, or GTM.NAME for a coordinator');

export const routerLog = call({
  name: 'GET /v1/router/log',
  summary: "Lines of a router's log, as GET /v1/logs gives those of a member",
  callers: OWN_HOST,
  request: z.object({ router, offset: z.string(), lines: z.string(), mark: z.string().optional() }),
  answer: z.object({ text: z.string(), offset: z.int(), mark: z.string().optional() }),
});

export const routerClients = call({
  name: 'GET /v1/router/clients',
  summary: "The number of a router's clients by endpoint; empty if it does not answer",
  request: z.object({ router }),
  answer: z.object({ clients: z.record(z.string(), z.int()) }),
});

export const restartRouter = call({
  name: 'POST /v1/router/restart',
  summary: 'Begins to restart a router; the status shows its new process',
  request: z.object({ router }),
  answer: nothing,
});
