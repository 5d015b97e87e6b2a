/** What an agent does for the agents of earlier releases. */
import type { RpcClient } from '../common/rpc/client.ts';
import { placeIn } from '../common/storage.ts';
import type { AgentEntry } from '../contract/documents.ts';
import { FRESH_MS, leaseMs, leaseOverMs } from '../decide/group/context.ts';
import { postgresProcessesIn } from '../engine/fence.ts';
import { findWatchdogs, startWatchdog } from '../engine/watchdog.ts';
import { KILL_AFTER_MS } from '../members/postgres/guard.ts';
import type { GroupSpec } from '../model/spec.ts';
import { traitsOf } from '../model/storage.ts';
import { activityOf } from '../system/activity.ts';
import { CLOCK } from '../system/clock.ts';
import { commandOf, parentOf, type ProcessId } from '../system/proc.ts';

/** The time that a watchdog gets to suspend a server. */
const MARGIN_MS = 150;
/** The default lease of the first releases is shorter than a take-over on a busy machine. */
const QUORUM_GRACE_MS = 4_000;

/**
 * How long a primary may run on whose agent has a status, and so was heard within FRESH_MS. With
 * `commit: quorum` that age need not be assumed: no commit is acknowledged after the voters' promises.
 */
function graceMs(spec: GroupSpec): number {
  const lease = leaseMs(spec, spec);
  if (spec.commit === 'quorum') return Math.max(lease, QUORUM_GRACE_MS);
  return Math.min(lease, leaseOverMs(spec, spec) - FRESH_MS - MARGIN_MS);
}

/** The postmaster in the folder, unless it is suspended or in recovery, where it has no WAL writer. */
function runningPrimaryIn(dataDir: string): ProcessId | undefined {
  const all = postgresProcessesIn(dataDir);
  const writer = all.find(({ pid }) =>
    /^postgres: (\S+: )?walwriter\s*$/.test(commandOf(pid).join('')),
  );
  const found = writer && all.find(({ pid }) => pid === parentOf(writer.pid));
  return found && activityOf(found.pid)?.state !== 'stopped' ? found : undefined;
}

/**
 * Needed for agents up to 0.3.0, which start no watchdogs: gives watchdogs to the primaries of such an
 * agent before it is replaced. They can then run on until the new agent has a lease, and are guarded if
 * it never gets one. Without an answer, the new agent suspends such a primary until it has a lease.
 */
export async function guardFormer(
  client: RpcClient,
  home: string,
  timeoutMs: number,
): Promise<void> {
  const { host } = client.target;
  const askedAt = CLOCK.now();
  // 0.1.0 leaves the status out.
  const { document, status } = await client.call('GET /v1/here', {}, { timeoutMs });
  if (document === null || status === null) return;
  const { id, spec } = document;
  for (const group of Object.values(spec.groups)) {
    if (!traitsOf(group).needsLease || group.withoutMajority === 'run') continue;
    if (status === undefined && group.commit !== 'quorum') continue;
    const withData = Object.values(group.members).filter(({ role }) => role !== 'logger');
    const isAlone = withData.length === 1 || Object.keys(spec.hosts).length === 1;
    if (isAlone && status?.site === undefined) continue;
    for (const member of withData.filter((one) => one.host === host)) {
      const server = runningPrimaryIn(placeIn(home, id, spec, group, member).dataDir);
      if (server === undefined || findWatchdogs(server).length > 0) continue;
      const leftMs = (): number => askedAt + graceMs(group) - CLOCK.now();
      startWatchdog(server, { leftMs, killAfterMs: KILL_AFTER_MS });
    }
  }
}

/**
 * Needed for the first build of 0.1.0, whose agents announce no key. Such an agent can't read an
 * encrypted authority. As the leader, it would promote a member of an adopting cluster while the source
 * accepts writes.
 */
export const lacksKey = (agent: AgentEntry | undefined): boolean => agent?.seal === undefined;

/**
 * Needed for a leading agent up to 0.2.0, which leaves `localhost` out of a server's certificate: for
 * this long it is not asked again.
 */
export const OLDER_LEADER_MS = 60_000;
