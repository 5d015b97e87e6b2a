/** Shuts down what runs in this container. Unlike `pgorbit down`, it leaves the cluster running. */
import { listAgents } from '../../common/client/admin.ts';
import type { Control } from '../../common/control.ts';
import { endKeepers } from '../../common/process/keeper.ts';
import { HALT_SIGNAL, runningAgent } from '../../common/process/launch.ts';
import { endStarting } from '../../common/process/starting.ts';
import { allEnded } from '../../system/all-ended.ts';
import { agentDir } from '../../system/home.ts';
import { isAlive, sendSignal } from '../../system/proc.ts';
import { until } from '../../system/wait.ts';
import { stopWithoutAgents } from '../machine/stop.ts';

const POLL_MS = 50;

/**
 * It has no time limit of its own: the container's grace period is that.
 * @param only the name of a cluster; default: all
 */
export async function haltHosts(control: Control, only?: string): Promise<void> {
  const { home } = control;
  const agents = (await listAgents(home)).filter(({ cluster }) => cluster === (only ?? cluster));
  await allEnded(
    agents.map(async ({ cluster, host }) => {
      const dir = agentDir(home, cluster, host);
      await endKeepers(dir);
      await endStarting(home, cluster);
      const agent = await runningAgent(dir);
      if (agent === null) return;
      sendSignal(agent.pid, HALT_SIGNAL);
      await until(() => !isAlive(agent) || control.signal.aborted, Infinity, POLL_MS);
      control.signal.throwIfAborted();
    }),
  );
  // An agent may have been dead, or too new to know its members.
  for (const { cluster, host } of agents)
    await stopWithoutAgents(control, { cluster, agents: [{ host }] });
}
