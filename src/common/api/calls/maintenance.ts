/** The calls that pause the cluster, and that stop and start its members. All can be repeated. */
import * as z from 'zod';
import { REHEARSED } from '../../../decide/group/rehearsal.ts';
import type { ErrorReport } from '../../../system/errors.ts';
import { call, name, nothing, opaque, text } from '../define.ts';

export const pause = call({
  name: 'POST /v1/pause',
  summary:
    'Suspends failovers, restarts and repairs; the status shows which hosts have confirmed it',
  leader: true,
  request: nothing,
  answer: nothing,
});

export const resume = call({
  name: 'POST /v1/resume',
  summary: 'Ends a pause',
  leader: true,
  request: nothing,
  answer: nothing,
});

export const acceptLoss = call({
  name: 'POST /v1/accept-loss',
  summary: 'Ends the degraded state that a forced promotion has left in a sharded cluster',
  leader: true,
  request: z.strictObject({ group: name }),
  answer: nothing,
});

export const overruleLockOut = call({
  name: 'POST /v1/overrule-lock-out',
  summary: 'Starts a cluster again that was declared lost',
  leader: true,
  request: nothing,
  answer: nothing,
});

export const stopMember = call({
  name: 'POST /v1/member/stop',
  summary: 'Has a member stopped until it is started on request',
  leader: true,
  request: z.strictObject({
    group: name,
    member: name,
    force: z.boolean().exactOptional().describe('even if the group then accepts no writes'),
  }),
  answer: nothing,
});

export const startMember = call({
  name: 'POST /v1/member/start',
  summary: 'Has a member started that is stopped on request, or is down during a pause',
  leader: true,
  request: z.strictObject({ group: name, member: name }),
  answer: nothing,
});

export const dryRun = call({
  name: 'POST /v1/dry-run',
  summary: 'Makes the checks of a request to a group, and changes nothing',
  leader: true,
  request: z.strictObject({
    group: name,
    kind: z.enum(REHEARSED).nullable().describe('null: only describe the group'),
    member: name.nullable().describe('for a switchover, the new primary'),
  }),
  answer: z.object({
    refusal: opaque<ErrorReport | null>('why the request would be refused, or null'),
    successor: text.describe('the member that is being promoted'),
    to: text.describe('the member that a switchover would choose'),
    sessions: z.record(z.string(), z.int().nullable()).describe('client connections by member'),
  }),
});
