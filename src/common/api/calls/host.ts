/** The calls about the asked agent's own host. They are answered without a leading agent, too. */
import * as z from 'zod';
import type { DetachedStandby } from '../../../model/api.ts';
import { call, name, nothing, opaque, port, recoveryPoint, stored } from '../define.ts';
import { HOSTS, OWN_HOST } from '../../rpc/rights.ts';
import { AUTHORITY, CLUSTER } from '../../../contract/documents.ts';
import { STATUS } from '../../../contract/status.ts';
import type { Sealed } from '../../identity/seal.ts';

const standby = z.object({
  group: name,
  member: name,
  owner: z.object({ cluster: name, clusterId: name }),
});

export const ping = call({
  name: 'GET /v1/ping',
  summary: 'Who the agent is',
  callers: [...HOSTS, 'administrator'],
  request: nothing,
  answer: z.object({
    cluster: name,
    clusterId: name,
    host: name,
    pid: z.int(),
    version: z.string().describe('may be the installed version instead of `release`'),
    release: z.string().describe('the release that the agent runs'),
  }),
});

export const here = call({
  name: 'GET /v1/here',
  summary: 'What this agent knows about its cluster',
  callers: OWN_HOST,
  request: nothing,
  answer: z.object({
    document: stored(CLUSTER).nullable(),
    detached: z.array(standby),
    parted: z.array(standby).exactOptional().describe('the earlier name of `detached`'),
    status: stored(STATUS).nullable().exactOptional().describe('null without a leading agent'),
    authority: stored(AUTHORITY).nullable().exactOptional(),
    secrets: opaque<Sealed | null>('the passwords, encrypted for this host').exactOptional(),
  }),
});

export const freePort = call({
  name: 'POST /v1/port',
  summary: 'The first free TCP port on an address of this host',
  request: z.object({
    address: z.string(),
    from: port,
    except: z.array(z.int()).readonly(),
    exactly: z.boolean().describe('try only `from` itself'),
  }),
  answer: z.object({ port: port.nullable() }),
});

export const detach = call({
  name: 'POST /v1/detach',
  summary: 'Promotes and stops a standby, and marks its data as those of another cluster',
  callers: OWN_HOST,
  request: standby.extend({
    cutsOff: z.boolean().exactOptional().describe('cut the data off from other systems'),
    archived: z
      .array(z.object({ systemIdentifier: z.string(), timeline: z.int(), lsn: z.string() }))
      .exactOptional()
      .describe('refuse unless the member has the WAL up to these positions'),
  }),
  answer: opaque<DetachedStandby>('what the other cluster begins with'),
});

export const part = call({
  name: 'POST /v1/part',
  summary: 'The earlier name of POST /v1/detach',
  callers: OWN_HOST,
  request: standby,
  answer: opaque<DetachedStandby & { parted: DetachedStandby['detached'] }>('as for that call'),
});

export const drill = call({
  name: 'POST /v1/drill',
  summary:
    "Promotes a temporary copy of a standby on the asked agent's host, and runs checks on it",
  request: z.strictObject({
    group: name,
    member: name,
    database: z.string(),
    checks: z.array(z.object({ name: z.string(), sql: z.string() })),
  }),
  answer: z.object({
    how: z.enum(['snapshot', 'clone', 'copy']),
    point: recoveryPoint,
    seconds: z.object({ data: z.number(), answered: z.number() }),
    checks: z.array(z.object({ name: z.string(), ok: z.boolean(), message: z.string() })),
  }),
});

export const shutdown = call({
  name: 'POST /v1/shutdown',
  summary: 'Stops the agent',
  request: z.object({
    stopMembers: z.boolean(),
    leave: z.boolean().exactOptional().describe('also remove the agent from the cluster'),
  }),
  answer: nothing,
});
