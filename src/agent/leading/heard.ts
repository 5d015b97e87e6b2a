/**
 * Which reports the cluster's status may show, and whether it has to wait for more. A leading agent
 * that has just been elected has no reports yet, and an agent that has just been started has not
 * checked its members yet. Without waiting, the status would briefly show running members as
 * unknown or stopped. Pure.
 */
import { FRESH_MS, type Seen } from '../../decide/group/context.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { Heard } from './decider.ts';

/**
 * How long a report is shown after the connection to its agent has ended. The connection may have
 * broken, or the agent may be restarting.
 */
const DISCONNECTED_MS = 1_000;

export interface Hearing {
  /** The hosts whose agents are connected, and that of the leading agent itself. */
  connected: ReadonlySet<string>;
  /** The newest report of each agent, by host. */
  agents: ReadonlyMap<string, Heard>;
  records: Iterable<GroupRecord>;
  seen: (group: string) => Readonly<Record<string, Seen>>;
  /** How long this agent has been the leading agent, in milliseconds. */
  leaderFor: number;
  /** Monotonic time, in milliseconds. */
  now: number;
}

/** Whether the newest report of the host's agent is recent enough to be shown. */
export function isHeard({ connected, agents, now }: Hearing, host: string): boolean {
  const heard = agents.get(host);
  return (
    heard !== undefined && now - heard.at <= (connected.has(host) ? FRESH_MS : DISCONNECTED_MS)
  );
}

/** The reports of a group's members that were sent by agent processes that are still running. */
export function reportsHeard(hearing: Hearing, group: string): Readonly<Record<string, Seen>> {
  return Object.fromEntries(
    Object.entries(hearing.seen(group)).filter(
      ([, { report, at }]) =>
        isHeard(hearing, report.host) && at >= (hearing.agents.get(report.host)?.since ?? Infinity),
    ),
  );
}

/** Whether a report that the status needs will arrive in a moment. */
export function isAwaiting(hearing: Hearing): boolean {
  const { connected, agents, leaderFor, now } = hearing;
  // The status shows the release of a host without members, too.
  if (leaderFor < FRESH_MS && [...connected].some((host) => !agents.has(host))) return true;
  for (const record of hearing.records) {
    const reports = reportsHeard(hearing, record.group);
    for (const { name, host } of Object.values(record.members)) {
      const heard = agents.get(host);
      if (!connected.has(host)) {
        if (isHeard(hearing, host)) return true;
      } else if (heard === undefined) continue;
      else if (!isHeard(hearing, host)) return true;
      else if (now - heard.since < FRESH_MS && !hasLooked(reports[name]?.report)) return true;
    }
  }
  return false;
}

/** False for the first reports of an agent, which has not checked its member yet. */
const hasLooked = (report: MemberReport | undefined): boolean =>
  report !== undefined &&
  // The answer to this report ends the suspension.
  report.state !== 'suspended' &&
  (report.pid !== null || report.incarnation > 0 || report.empty || report.error !== null);
