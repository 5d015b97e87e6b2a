/** Takes the leadership away from a host that can't do the work, as when its disk hangs. */
import type { Needs } from '../needs.ts';

/** Passes the leadership on if this agent is on that host, and the other voters are a majority. */
export function stepAside(
  agent: Needs<'config' | 'decider' | 'store' | 'voters'>,
  avoided: string,
): void {
  if (avoided !== agent.config.host) return;
  const voters = agent.voters();
  const others = voters.filter((host) => host !== avoided && agent.decider.hears(host));
  if (2 * others.length > voters.length) agent.store.handOver(others[0]!);
}
