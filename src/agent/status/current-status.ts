/** The status that `pgorbit status` shows. Only the leading agent has the reports for it. */
import type { StatusDocument } from '../../model/api.ts';
import { siteStatus } from '../../decide/site/status.ts';
import { sleep } from '../../system/lifecycle.ts';
import { isAwaiting, isHeard, reportsHeard, type Hearing } from '../leading/heard.ts';
import { leaderless } from '../../common/rpc/silence.ts';
import { keptCredentials } from '../membership/departed.ts';
import { looseReasons } from '../access/reasons.ts';
import type { Findings } from './findings.ts';
import { statusOf } from './status.ts';
import { releaseOf } from '../leading/releases.ts';
import { unenforcedGroups } from '../../manifest/access.ts';
import { connectionWarnings } from '../../manifest/connections.ts';
import type { Needs } from '../needs.ts';
import type { ChangeProgress } from '../../model/change.ts';
import { sharingReasons } from '../../decide/group/sharing.ts';
import { judged } from '../../decide/health/reasons.ts';
import { dialled } from '../../system/addresses.ts';
import { withZones, zoneOutlookOf } from '../live/zones.ts';

export type StatusNeeds = Needs<
  'config' | 'view' | 'decider' | 'volumes' | 'members' | 'keeper' | 'transport'
> &
  Needs<'now' | 'isDecider' | 'agents' | 'voters'> & { findings: Findings };

/** How long the status waits at most for reports that are about to arrive. */
const PATIENCE_MS = 3_000;
const POLL_MS = 20;

/**
 * Builds the status. Waits briefly for missing reports that are about to arrive.
 * @throws `agent-unreachable` if this agent is not the leading agent any more
 */
export async function currentStatus(
  agent: StatusNeeds,
  patienceMs = PATIENCE_MS,
): Promise<StatusDocument> {
  const { view, decider, volumes, config, keeper } = agent;
  const measured = await volumes.glance();
  const patient = agent.now() + patienceMs;
  while (agent.isDecider && isAwaiting(hearingOf(agent)) && agent.now() < patient)
    await sleep(POLL_MS);
  if (!agent.isDecider) throw leaderless();
  const hearing = hearingOf(agent);
  const seen: Hearing['seen'] = (group) => reportsHeard(hearing, group);
  const records = new Map([...view.groups].map(([name, { record }]) => [name, record]));
  const site = keeper.site;
  const credentials = keptCredentials(view.departed?.machines ?? [], view);
  const status = statusOf({
    cluster: config.cluster,
    document: view.cluster?.document ?? null,
    lockOut: view.lockOut,
    records,
    site:
      site === null
        ? null
        : siteStatus({ site, heard: keeper.heard, records, seen, now: hearing.now }),
    adoption: keeper.source.status(),
    seen,
    archive: (group, index) => decider.archive(group, index),
    router: (group, host) => decider.router(group, host),
    agents: agent.agents(),
    heard: new Map([...decider.agents].filter(([host]) => isHeard(hearing, host))),
    silentMs: (host) => decider.silentMs(host),
    leader: { host: config.host, pid: process.pid },
    voters: agent.voters(),
    release: (host) =>
      releaseOf(host, {
        agents: view.agents,
        reported: decider.agents,
        connected: hearing.connected,
      }),
    settled: (group) => decider.settled(group),
    sharing: (group) => {
      const context = view.cluster?.document.stopped ? null : decider.contextOf(group);
      return context === null ? [] : sharingReasons(context);
    },
    loose: (group) => looseReasons(view, agent.findings, group),
    volumes: measured,
    engine: agent.members.engine,
    upgradedEngine: (group) => agent.members.engineOf(group),
    now: hearing.now,
  });
  const unenforcedHba = view.cluster === null ? [] : unenforcedGroups(view.cluster.document.spec);
  const overbooked = view.cluster === null ? [] : connectionWarnings(view.cluster.document.spec);
  const wasReadOnly = (host: string): boolean =>
    [...records.keys()]
      .flatMap((group) => Object.values(decider.seen(group)))
      .some(
        ({ report }) =>
          report.host === host && report.problems.some(({ code }) => code === 'disk-read-only'),
      );
  const groups = withZones(status.groups, ({ name, routers: own, pgbouncers = [] }) => {
    const routers = own.length > 0 ? own : pgbouncers;
    const context = decider.contextOf(name);
    const cluster = view.cluster?.document.spec;
    if (context === null || cluster === undefined) return null;
    return zoneOutlookOf(context, { cluster, agents: status.agents, routers, ipOf: dialled });
  });
  return judged({
    ...status,
    groups,
    agents: agent.findings.silences.explain(status, wasReadOnly),
    ...(credentials && { credentials }),
    ...(unenforcedHba.length > 0 && { unenforcedHba }),
    ...(overbooked.length > 0 && { overbooked }),
  });
}

/** Like currentStatus(), with the change of the manifest that is in progress. */
export async function statusWithChange(
  agent: StatusNeeds & { changes: { progress(): ChangeProgress | null } },
  patienceMs?: number,
): Promise<StatusDocument> {
  const now = await currentStatus(agent, patienceMs);
  const change = agent.changes.progress();
  return change?.state === 'running' ? judged({ ...now, change }) : now;
}

const hearingOf = ({ config, decider, now, transport, view }: StatusNeeds): Hearing => ({
  connected: new Set([config.host, ...transport.connected()]),
  agents: decider.agents,
  records: [...view.groups.values()].map(({ record }) => record),
  seen: (group) => decider.seen(group),
  leaderFor: decider.leaderFor,
  now: now(),
});
