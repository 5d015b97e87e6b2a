/** Starts and upgrades agents without a manifest, which is all that a joined machine can do. */
import { launchAgent } from '../agent/process/launch.ts';
import { listClusters } from '../control/machine/admin.ts';
import { listAgents } from '../control/machine/agents.ts';
import { type Host, replaceAgents } from '../control/machine/replace-agents.ts';
import type { Context } from './context.ts';

/**
 * The agents that `up` without a manifest looks after, because this machine has joined their
 * cluster and does not manage it. None if `up` has a cluster to manage, or a demo to create.
 */
export async function joinedAgents({ home, wantedCluster }: Context): Promise<Host[]> {
  const isMeant = (cluster: string): boolean => cluster === (wantedCluster ?? cluster);
  if ((await listClusters(home)).some(isMeant)) return [];
  return (await listAgents(home)).filter(({ cluster }) => isMeant(cluster));
}

/** Replaces those of the agents that are outdated, starts those that do not run, and prints all. */
export async function startAgents(
  context: Context,
  agents: readonly Host[],
  {
    home = context.home,
    only,
    dryRun = false,
  }: { home?: string; only?: string | undefined; dryRun?: boolean },
): Promise<void> {
  for (const cluster of new Set(agents.map((one) => one.cluster)))
    await replaceAgents({ ...context, home }, cluster, { only, dryRun });
  if (dryRun) {
    context.out.text(
      'This machine has only joined: `pgorbit up` upgrades and starts its agents.\n',
    );
    return context.out.document({
      dryRun,
      agents: agents.map(({ cluster, host }) => ({ cluster, host })),
    });
  }
  const started: (Host & { pid: number })[] = [];
  for (const { cluster, host } of agents) {
    const pid = await launchAgent({ home, cluster, host });
    started.push({ cluster, host, pid });
    context.out.text(`The agent of host ${host} of cluster ${cluster} runs (process ${pid}).\n`);
  }
  context.out.document({ agents: started });
}
