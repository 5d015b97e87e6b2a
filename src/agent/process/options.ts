/** What an agent is started with, and why it exits. */
import type { Notice } from '../../model/agents.ts';
import type { Identity } from '../../common/identity/ca.ts';
import type { Predecessor } from './take-over.ts';
import type { Journal } from './unit.ts';
import type { OsUser } from '../../system/os-user.ts';
import type { Log } from '../../system/log.ts';
import type { AgentConfig } from '../../contract/home.ts';

/** Why an agent exits. */
export interface Ending {
  /** The members are stopped too; otherwise they keep running. */
  stopMembers: boolean;
  /** The host has left the cluster: the agent's folder is deleted. */
  leave: boolean;
  /** The exit was requested through pgorbit: systemd must not restart the agent. */
  asked: boolean;
  /** The cluster has removed or replaced this machine in its absence. */
  notice?: Notice;
}

export interface AgentOptions {
  home: string;
  config: AgentConfig;
  identity: Identity;
  user: OsUser | null;
  /** The agent that this one has just stopped in order to replace it; null if there was none. */
  predecessor: Predecessor | null;
  log: Log;
  journal?: Journal | undefined;
  /** Called when the agent has to exit: on request, or after a fatal error of the consensus. */
  onShutdown: (ending: Ending) => void;
}
