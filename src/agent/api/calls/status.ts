/** The calls that show what the cluster does: its status, events and logs. */
import * as z from 'zod';
import { join } from 'node:path';
import type { StatusDocument } from '../../../model/api.ts';
import type { ChangeProgress } from '../../../model/change.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { memberDir } from '../../../system/home.ts';
import { readLog } from '../../../system/tail.ts';
import { call, name, nothing, opaque, text } from '../define.ts';
import { withoutVote } from '../../leading/leader.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import { currentStatus } from '../../status/current-status.ts';

const number = z.number().nullable();

type Group = StatusDocument['groups'][number];
type Member = Group['members'][number];

const memberStatus = z.object({
  name,
  role: z.string().describe('primary, replica, logger or standby'),
  host: name,
  address: z.string(),
  port: z.int(),
  pid: number,
  state: z.string(),
  step: text.describe('what its agent does at present'),
  timeline: number,
  lsn: text,
  lagBytes: number,
  lagMs: number,
  upstream: text.describe('the member that it follows'),
  retainedBytes: number.describe('WAL that its replication slot retains'),
  voter: z.boolean(),
  synchronous: z.boolean(),
  pendingRestart: z.array(z.string()).describe('settings that wait for a restart'),
  release: z
    .object({ runs: z.string(), installed: z.string() })
    .nullable()
    .describe('of PostgreSQL: the one that runs, and the one that is installed on its host'),
  problems: opaque<Member['problems']>('an array of { code, level, message }'),
  error: opaque<Member['error']>('null, or the error that the member reports at present'),
});

const endpoints = z.object({ rw: text, ro: text, split: text });

const document: z.ZodType<StatusDocument> = z.object({
  cluster: name,
  site: opaque<NonNullable<StatusDocument['site']>>(
    'for a cluster that is one of two sites',
  ).exactOptional(),
  agents: z.array(
    z.object({
      host: name,
      address: z.string(),
      port: z.int(),
      pid: number,
      state: z.enum(['leader', 'follower', 'unreachable']),
      voter: z.boolean(),
      release: text.describe('of pgorbit; null if it is not known'),
    }),
  ),
  groups: z.array(
    z.object({
      name,
      storage: z.string(),
      commit: z.string(),
      term: z.int(),
      primary: text,
      state: z.enum(['healthy', 'degraded', 'down']),
      reason: z.string(),
      engine: text,
      operation: text.describe('the operation that runs'),
      results: opaque<Group['results']>('an array of { id, kind, ok, message }, the latest last'),
      archive: opaque<Group['archive']>('the state of the WAL archive, or null'),
      routers: opaque<Group['routers']>('an array of { host, address, ports, pid, error }'),
      endpoints,
      members: z.array(memberStatus),
    }),
  ),
  change: opaque<ChangeProgress>(
    'the change in progress, as GET /v1/change shows it',
  ).exactOptional(),
  volumes: opaque<StatusDocument['volumes']>('what each volume holds'),
  endpoints: endpoints.describe('those of the only group; null if there are several'),
});

export const status = call({
  name: 'GET /v1/status',
  summary: 'The status of the cluster, as `pgorbit status --json` prints it',
  since: '0.1.0',
  callers: ADMINISTRATOR,
  public: true,
  leader: true,
  request: nothing,
  answer: document,
}).handledBy(async (agent) => {
  const now = await currentStatus(agent);
  const change = agent.changes.progress();
  return change?.state === 'running' ? { ...now, change } : now;
});

export const readEvents = call({
  name: 'GET /v1/events',
  summary: "The asked agent's events after a sequence number; waits for the first one",
  since: '0.1.0',
  callers: ADMINISTRATOR,
  public: true,
  request: z.object({
    after: z.string().describe('the sequence number; 0: from the start'),
    waitMs: z.string().describe('how long to wait, ms'),
  }),
  answer: z.object({
    events: z.array(
      z.object({
        time: z.string(),
        sequence: z.int(),
        host: name,
        group: text,
        member: text,
        level: z.enum(['info', 'warning', 'error']),
        kind: z.string(),
        message: z.string(),
        operation: text,
      }),
    ),
    sequence: z.int().describe('for `after` of the next request'),
  }),
}).handledBy(async (agent, { after, waitMs }, { signal }) => {
  const events = await agent.events.wait(Number(after), Number(waitMs), signal);
  return {
    events,
    sequence: events.at(-1)?.sequence ?? Math.max(Number(after), agent.events.sequence),
  };
});

export const logs = call({
  name: 'GET /v1/logs',
  summary: "Lines of a member's log",
  since: '0.1.0',
  callers: ADMINISTRATOR,
  public: true,
  request: z.object({
    group: name,
    member: name,
    offset: z.string().describe('from the last answer, or -1 for the end of the log'),
    lines: z.string().describe('the number of lines if `offset` is -1'),
  }),
  answer: z.object({ text: z.string(), offset: z.int() }),
}).handledBy(async (agent, { group, member, offset, lines }, { caller, signal }) => {
  const record = agent.view.groups.get(group)?.record.members[member];
  if (record === undefined)
    throw new PgorbitError('no-such-member', `group ${group} has no member ${member}`);
  if (record.host !== agent.config.host) {
    if (!agent.mayForward()) throw withoutVote();
    return agent
      .clientOf(record.host)
      .call('GET /v1/logs', { group, member, offset, lines }, { signal, onBehalfOf: caller });
  }
  const file = join(
    memberDir(agent.home, agent.config.cluster, agent.config.host, group, member),
    'log',
    'postgresql.log',
  );
  return readLog(file, Number(offset), Number(lines));
});
