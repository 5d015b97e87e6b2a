/** Starts and upgrades agents without a manifest. */
import { launchAgent } from '../common/process/launch.ts';
import { listAgents, listClusters, readCluster } from '../common/client/admin.ts';
import { type Host, replaceAgents } from '../control/machine/replace-agents.ts';
import type { AgentConfig } from '../contract/home.ts';
import type { Context } from './context.ts';
import { askOwnAgent, hasOnlyJoined, useOwnRights } from '../common/client/joined.ts';

interface StartOptions {
  home?: string;
  only?: string | undefined;
  dryRun?: boolean;
}

/**
 * The agents that `up` without a manifest looks after, because this machine has only joined their
 * cluster. None if `up` has a cluster to manage, or a demo to create.
 */
export async function joinedAgents({ home, wantedCluster }: Context): Promise<AgentConfig[]> {
  const isMeant = (cluster: string): boolean => cluster === (wantedCluster ?? cluster);
  for (const cluster of (await listClusters(home)).filter(isMeant))
    if (!(await hasOnlyJoined(home, cluster))) return [];
  return (await listAgents(home)).filter(({ cluster }) => isMeant(cluster));
}

/**
 * Starts the agents of a machine that has only joined.
 * @returns true if `pgorbit down` has stopped their cluster, which `up` then has to start, too
 */
export async function startJoined(
  context: Context,
  agents: readonly AgentConfig[],
  dryRun: boolean,
): Promise<boolean> {
  const document = await bringUp(context, agents, { dryRun });
  const [first] = agents;
  if (!dryRun && first !== undefined && agents.every(({ cluster }) => cluster === first.cluster)) {
    const here = await askOwnAgent(context, first);
    if (here?.document?.stopped === true) {
      await useOwnRights(context, first.cluster);
      if ((await readCluster(context.home, first.cluster)) !== null) return true;
      context.progress.warn(
        `cluster ${first.cluster} is stopped: run \`pgorbit up\` on a host that votes`,
      );
    }
    if (here?.document === null)
      context.progress.warn(
        `the agents of ${first.cluster} have no majority yet; if \`pgorbit down\` has stopped the cluster, run \`pgorbit up\` again when the other agents run`,
      );
  }
  context.out.document(document);
  return false;
}

/** Replaces those of the agents that are outdated, starts those that do not run, and prints all. */
export async function startAgents(
  context: Context,
  agents: readonly Host[],
  options: StartOptions,
): Promise<void> {
  context.out.document(await bringUp(context, agents, options));
}

/** @returns the document for `--json` */
async function bringUp(
  context: Context,
  agents: readonly Host[],
  { home = context.home, only, dryRun = false }: StartOptions,
): Promise<{ dryRun: true; agents: Host[] } | { agents: (Host & { pid: number })[] }> {
  for (const cluster of new Set(agents.map((one) => one.cluster)))
    await replaceAgents({ ...context, home }, cluster, { only, dryRun });
  if (dryRun) {
    context.out.text(
      'This machine has only joined: `pgorbit up` upgrades and starts its agents.\n',
    );
    return {
      dryRun,
      agents: agents.map(({ cluster, host }) => ({ cluster, host })),
    };
  }
  const started: (Host & { pid: number })[] = [];
  for (const { cluster, host } of agents) {
    const pid = await launchAgent({ home, cluster, host });
    started.push({ cluster, host, pid });
    context.out.text(`The agent of host ${host} of cluster ${cluster} runs (process ${pid}).\n`);
  }
  return { agents: started };
}
