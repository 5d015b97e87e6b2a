/** Runs the process of an agent, from locking the agent's folder until it exits. */
import { rm } from 'node:fs/promises';
import { Agent } from '../agent.ts';
import { agentOf, readAgentConfig } from './config.ts';
import { readIdentity } from '../identity/files.ts';
import { stopAgent } from './launch.ts';
import { claimAgentDir } from './pid-file.ts';
import { postgresOsUser } from '../../system/os-user.ts';
import { agentDir } from '../../system/home.ts';
import { feedFolder } from '../../topology/lines.ts';
import type { Log } from '../../system/log.ts';

/** Why an agent exits. */
export interface Ending {
  /** The members are stopped too; otherwise they keep running. */
  stopMembers: boolean;
  /** The host has left the cluster: the agent's folder is deleted. */
  leave: boolean;
  /** The exit was requested through pgorbit: systemd must not restart the agent. */
  asked: boolean;
}

/** The exit status after a requested stop. The systemd unit has it in RestartPreventExitStatus. */
export const ASKED_TO_END = 10;

export interface RunOptions {
  home: string;
  cluster: string;
  host: string;
  /** Stop an agent of this host that is already running. */
  replace?: boolean;
  log: Log;
}

/**
 * Runs the agent of a host until it is asked to stop, or receives SIGTERM or SIGINT.
 * @returns the exit status
 */
export async function runAgent({ home, cluster, host, replace, log }: RunOptions): Promise<number> {
  const dir = agentDir(home, cluster, host);
  const config = await readAgentConfig(dir);
  const identity = await readIdentity(dir);
  if (replace === true) await stopAgent(dir);
  const claim = await claimAgentDir(dir);
  let end: (ending: Ending) => void = () => undefined;
  const ended = new Promise<Ending>((resolve) => {
    end = resolve;
  });
  const agent = await Agent.open({
    home,
    config,
    identity,
    user: await postgresOsUser(),
    log,
    onShutdown: end,
  });
  for (const signal of ['SIGTERM', 'SIGINT'] as const)
    process.on(signal, () => end({ stopMembers: false, leave: false, asked: false }));
  process.on('unhandledRejection', (error) =>
    log.error({ err: error }, 'unhandled promise rejection'),
  );
  const port = await agent.start();
  await claim.publish({ listens: { address: agentOf(config, host).address, port } });
  log.info({ port }, 'the agent is up');
  const ending = await ended;
  log.info({ ...ending }, 'the agent ends');
  await agent.stop(ending.stopMembers);
  if (ending.leave)
    for (const folder of [feedFolder(home, cluster, host), dir])
      await rm(folder, { recursive: true, force: true });
  await claim.release();
  return ending.asked ? ASKED_TO_END : 0;
}
