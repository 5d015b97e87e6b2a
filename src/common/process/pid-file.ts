/**
 * The file `agent.pid` in an agent's folder: the agent's process and release, and the address on
 * which it listens.
 */
import { join } from 'node:path';
import { readFile } from '../../system/paths/fs.ts';
import { UNTOLD, type AgentDetails } from '../../contract/agent-process.ts';
import { RELEASE } from '../../contract/release.ts';
import { alreadyRuns, lockFolder, ownerOf } from '../../system/process-lock.ts';
import { bootId, isAlive, type ProcessId } from '../../system/proc.ts';
import { useReserve } from '../../system/reserve.ts';

export type AgentProcess = ProcessId & AgentDetails;

export interface AgentClaim {
  /** Changes these details in the file, and keeps the others. Calls must not overlap. */
  publish(details: Partial<AgentDetails>): Promise<void>;
  release(): Promise<void>;
}

const FILE = 'agent.pid';

/** What a new agent waits for first. */
export const LEADER = 'the leading agent';

/** The agent that runs in `dir`, or null. */
export async function runningAgent(dir: string): Promise<AgentProcess | null> {
  const owner = ownerOf<AgentDetails>(dir, FILE);
  return owner && { ...UNTOLD, ...owner };
}

/** The process ID of an agent that has died in `dir` since the machine has booted, or null. */
export function deadAgent(dir: string): Promise<number | null> {
  return readFile(join(dir, FILE), 'utf8')
    .then((text) => JSON.parse(text) as ProcessId)
    .then((id) => (id.bootId === bootId() && !isAlive(id) ? id.pid : null))
    .catch(() => null);
}

/**
 * Makes this process the agent of `dir`, and lets it use the reserve there.
 * @throws `locked` while another agent runs there.
 */
export async function claimAgentDir(dir: string, build: string): Promise<AgentClaim> {
  const details: AgentDetails = { listens: null, release: RELEASE, build, waitsFor: [LEADER] };
  useReserve(dir);
  const refusal = alreadyRuns('agent', dir);
  const lock = await lockFolder<AgentDetails>(dir, { file: FILE, details, mode: 0o700, refusal });
  return {
    publish: (changed) => lock.publish(Object.assign(details, changed)),
    release: lock.release,
  };
}
