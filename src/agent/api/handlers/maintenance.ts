/** Answers the calls of common/api/calls/maintenance.ts. */
import { requireRelease } from '../../../contract/release.ts';
import { pausedSince } from '../../../decide/cluster/maintenance.ts';
import { acceptRehearsed } from '../../../decide/group/rehearsal.ts';
import { type ErrorReport, PgorbitError } from '../../../system/errors.ts';
import type { Agent } from '../../agent.ts';
import { overruleLockOut } from '../../host/lock-out.ts';
import { currentStatus } from '../../status/current-status.ts';
import type { Handlers } from '../handler.ts';
import { admit } from '../../../decide/operation/admit.ts';
import { runningOf } from '../../operations/running.ts';
import { begunBy } from '../../rpc/server.ts';

/** Every agent has to know the feature, because each may lead, and each restarts its own members. */
async function requireAgents(agent: Agent, what: string): Promise<void> {
  const { agents } = await currentStatus(agent);
  const known = agents.filter(({ state, release }) => state !== 'unreachable' || release !== null);
  requireRelease(known, 'maintenance', what);
}

const groupsOf = ({ view }: Agent): string[] =>
  Object.keys(view.cluster?.document.spec.groups ?? {});

export const MAINTENANCE_HANDLERS = {
  'POST /v1/pause': (agent, _, context) =>
    agent.changes.inTurn(async () => {
      await requireAgents(agent, 'a pause');
      admit('pause', runningOf(agent.view));
      const records = [...agent.view.groups.values()].map(({ record }) => record);
      const at = pausedSince(records) ?? new Date().toISOString();
      // A group that is still being created refuses, which it has to do before the others are paused.
      const exists = (group: string): number =>
        Number(agent.view.groups.get(group)?.record.systemIdentifier != null);
      for (const group of groupsOf(agent).sort((a, b) => exists(a) - exists(b)))
        await agent.decider.maintain({ kind: 'pause', group, at }, begunBy(context).by);
      return {};
    }),

  'POST /v1/resume': (agent, _, context) =>
    agent.changes.inTurn(async () => {
      for (const group of groupsOf(agent).filter((one) => agent.view.groups.has(one)))
        await agent.decider.maintain({ kind: 'resume', group }, begunBy(context).by);
      return {};
    }),

  'POST /v1/accept-loss': async (agent, { group }, context) => {
    await agent.decider.maintain({ kind: 'accept-loss', group }, begunBy(context).by);
    return {};
  },

  'POST /v1/overrule-lock-out': (agent, _, context) =>
    agent.changes.inTurn(async () => {
      await overruleLockOut(agent, begunBy(context).by);
      return {};
    }),

  'POST /v1/member/stop': async (agent, { force = false, ...which }, context) => {
    await requireAgents(agent, 'stopping a member');
    const { by, since: at } = begunBy(context);
    await agent.decider.maintain({ kind: 'stop', ...which, force, at }, by);
    return {};
  },

  'POST /v1/member/start': async (agent, which, context) => {
    await agent.decider.maintain({ kind: 'start', ...which }, begunBy(context).by);
    return {};
  },

  'POST /v1/dry-run': async (agent, { group, kind, member }) => {
    const { decider } = agent;
    const outcome = { refusal: null as ErrorReport | null, to: null as string | null };
    let successor = agent.view.groups.get(group)?.record.promotion?.candidate ?? null;
    try {
      if (kind === 'pause' || kind === 'stop') await requireAgents(agent, `a ${kind}`);
      if (kind === 'pause') admit('pause', runningOf(agent.view));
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
  },
} satisfies Partial<Handlers>;
