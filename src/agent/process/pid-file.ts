/**
 * The file `agent.pid` in an agent's folder: the agent's process, and the address on which it
 * listens.
 */
import { alreadyRuns, lockFolder, ownerOf, type ProcessLock } from '../../system/process-lock.ts';
import type { ProcessId } from '../../system/proc.ts';

interface Listens {
  /** Null until the agent listens. */
  listens: { address: string; port: number } | null;
}

export type AgentProcess = ProcessId & Listens;

const FILE = 'agent.pid';

/** The agent that runs in `dir`, or null. */
export async function runningAgent(dir: string): Promise<AgentProcess | null> {
  const owner = ownerOf<Listens>(dir, FILE);
  return owner === null ? null : { ...owner, listens: owner.listens ?? null };
}

/**
 * Makes this process the agent of `dir`.
 * @throws `locked` while another agent runs there.
 */
export const claimAgentDir = (dir: string): Promise<ProcessLock<Listens>> =>
  lockFolder<Listens>(dir, {
    file: FILE,
    details: { listens: null },
    mode: 0o700,
    refusal: alreadyRuns('agent', dir),
  });
