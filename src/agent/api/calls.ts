/**
 * The agents' API: HTTPS with client certificates that the cluster's own CA issued, JSON in both
 * directions. An error is an `ErrorReport` with a 4xx or 5xx status. Frequent messages between
 * agents use a stream instead: `agent/rpc/streams.ts`.
 *
 * Every export of a module in calls/ is a call. Clients import only the types from here.
 */
import type * as z from 'zod';
import { refuseWhileAdopting } from '../adoption/refusals.ts';
import type { Agent } from '../agent.ts';
import { byLeader } from '../leading/leader.ts';
import type { CallContext, Route } from '../rpc/server.ts';
import * as adoption from './calls/adoption.ts';
import * as backups from './calls/backups.ts';
import * as branches from './calls/branches.ts';
import * as builds from './calls/builds.ts';
import * as change from './calls/change.ts';
import * as cluster from './calls/cluster.ts';
import * as console from './calls/console.ts';
import * as enrolment from './calls/enrolment.ts';
import * as history from './calls/history.ts';
import * as host from './calls/host.ts';
import * as images from './calls/images.ts';
import * as maintenance from './calls/maintenance.ts';
import * as restore from './calls/restore.ts';
import * as routers from './calls/routers.ts';
import * as sites from './calls/sites.ts';
import * as status from './calls/status.ts';
import type { Call } from './define.ts';
import { PgorbitError } from '../../system/errors.ts';

const MODULES = [
  status,
  change,
  cluster,
  maintenance,
  history,
  host,
  images,
  routers,
  backups,
  restore,
  branches,
  builds,
  console,
  enrolment,
  sites,
  adoption,
] as const;

type ExportOf<Module> = Module extends unknown ? Module[keyof Module] : never;
type Defined = ExportOf<(typeof MODULES)[number]>;

/** The request and the answer of each call. */
export type Calls = {
  [C in Defined as C['name']]: { request: z.output<C['request']>; answer: z.output<C['answer']> };
};
export type CallName = keyof Calls;

export const CALLS = MODULES.flatMap((module) => Object.values(module)) as readonly Call<
  CallName,
  object,
  object
>[];

/** What the agent's server answers, by the name of the call. */
export const routesOf = (agent: Agent): ReadonlyMap<string, Route> =>
  new Map(
    CALLS.map((call) => {
      const here = async (request: object, context: CallContext): Promise<object> => {
        const obstacle = call.leader ? agent.view.obstacle() : null;
        if (obstacle !== null) throw PgorbitError.fromReport(obstacle);
        refuseWhileAdopting(call.name, agent.view.secrets?.adoption);
        return call.handle(agent, request, context);
      };
      const { callers, request } = call;
      return [
        call.name,
        { callers, request, handle: call.leader ? byLeader(agent, call, here) : here },
      ];
    }),
  );
