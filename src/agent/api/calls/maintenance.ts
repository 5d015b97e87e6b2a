/** The calls that pause the cluster, and that stop and start its members. All can be repeated. */
import * as z from 'zod';
import { requireRelease } from '../../../contract/release.ts';
import { pausedSince } from '../../../decide/cluster/maintenance.ts';
import { acceptRehearsed, REHEARSED } from '../../../decide/group/rehearsal.ts';
import { type ErrorReport, PgorbitError } from '../../../system/errors.ts';
import type { Agent } from '../../agent.ts';
import { refuseDuringChange } from '../../change/begin.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import { currentStatus } from '../../status/current-status.ts';
import { call, name, nothing, opaque, text } from '../define.ts';

const COMMON = { since: '0.2.0', callers: ADMINISTRATOR, public: true, leader: true } as const;

/** An older agent would fail over and restart as usual, as a leader or on its own host. */
async function requireAgents(agent: Agent, what: string): Promise<void> {
  const { agents } = await currentStatus(agent);
  const known = agents.filter(({ state, release }) => state !== 'unreachable' || release !== null);
  requireRelease(known, COMMON.since, what);
}

const groupsOf = ({ view }: Agent): string[] =>
  Object.keys(view.cluster?.document.spec.groups ?? {});

export const pause = call({
  name: 'POST /v1/pause',
  summary:
    'Suspends failovers, restarts and repairs; the status shows which hosts have confirmed it',
  ...COMMON,
  request: nothing,
  answer: nothing,
}).handledBy((agent) =>
  agent.changes.inTurn(async () => {
    await requireAgents(agent, 'a pause');
    refuseDuringChange(agent.changes.document);
    const records = [...agent.view.groups.values()].map(({ record }) => record);
    const at = pausedSince(records) ?? new Date().toISOString();
    // A group that is still being created refuses, which it has to do before the others are paused.
    const exists = (group: string): number =>
      Number(agent.view.groups.get(group)?.record.systemIdentifier != null);
    for (const group of groupsOf(agent).sort((a, b) => exists(a) - exists(b)))
      await agent.decider.maintain({ kind: 'pause', group, at });
    return {};
  }),
);

export const resume = call({
  name: 'POST /v1/resume',
  summary: 'Ends a pause',
  ...COMMON,
  request: nothing,
  answer: nothing,
}).handledBy((agent) =>
  agent.changes.inTurn(async () => {
    for (const group of groupsOf(agent).filter((one) => agent.view.groups.has(one)))
      await agent.decider.maintain({ kind: 'resume', group });
    return {};
  }),
);

export const stopMember = call({
  name: 'POST /v1/member/stop',
  summary: 'Has a member stopped until it is started on request',
  ...COMMON,
  request: z.strictObject({
    group: name,
    member: name,
    force: z.boolean().exactOptional().describe('even if the group then accepts no writes'),
  }),
  answer: nothing,
}).handledBy(async (agent, { force = false, ...which }) => {
  await requireAgents(agent, 'stopping a member');
  await agent.decider.maintain({ kind: 'stop', ...which, force, at: new Date().toISOString() });
  return {};
});

export const startMember = call({
  name: 'POST /v1/member/start',
  summary: 'Has a member started that is stopped on request, or is down during a pause',
  ...COMMON,
  request: z.strictObject({ group: name, member: name }),
  answer: nothing,
}).handledBy(async (agent, which) => {
  await agent.decider.maintain({ kind: 'start', ...which });
  return {};
});

export const dryRun = call({
  name: 'POST /v1/dry-run',
  summary: 'Makes the checks of a request to a group, and changes nothing',
  since: '0.2.0',
  callers: ADMINISTRATOR,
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
}).handledBy(async (agent, { group, kind, member }) => {
  const { decider } = agent;
  const outcome = { refusal: null as ErrorReport | null, to: null as string | null };
  let successor = agent.view.groups.get(group)?.record.promotion?.candidate ?? null;
  try {
    if (kind === 'pause' || kind === 'stop') await requireAgents(agent, `a ${kind}`);
    if (kind === 'pause') refuseDuringChange(agent.changes.document);
    const { operation } = decider.rehearse(group, (input, record) =>
      kind === null ? { record, events: [] } : acceptRehearsed(input, record, kind, member),
    );
    if (operation?.kind === 'switchover') outcome.to = operation.to;
    if (operation?.kind === 'promote') successor ??= operation.to;
  } catch (error) {
    if (!(error instanceof PgorbitError)) throw error;
    outcome.refusal = error.toReport();
  }
  const sessions = Object.entries(decider.seen(group)).map(
    ([one, { report }]) => [one, decider.hears(report.host) ? report.sessions : null] as const,
  );
  return { ...outcome, successor, sessions: Object.fromEntries(sessions) };
});
