/** What commands and agents do for agents of earlier releases. */
import type { AgentStatus, StatusDocument } from '../model/api.ts';

/** Needed for agents of 0.1.0, which do not mark their cluster as founded, but have written this file. */
export const EVENTS_FILE = 'events.jsonl';

/** Needed for a leading agent of 0.1.0, which does not know the releases of the others: asks them. */
export async function withReleases(
  status: StatusDocument,
  ping: (agent: AgentStatus) => Promise<{ release: string }>,
): Promise<StatusDocument> {
  const agents = status.agents.map(async (agent) =>
    agent.release === null && agent.state === 'follower'
      ? { ...agent, release: (await ping(agent).catch(() => agent)).release }
      : agent,
  );
  return { ...status, agents: await Promise.all(agents) };
}
