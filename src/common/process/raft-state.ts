/**
 * Opens the agent's Raft state. State that is missing or damaged comes back from the other agents
 * (consensus/core/recovery.ts). If there are none, the agent refuses to start.
 */
import { join } from 'node:path';
import { rename, rm } from '../../system/paths/fs.ts';
import { FileLog } from '../../consensus/log/file-log.ts';
import type { AgentConfig } from '../../contract/home.ts';
import { readText, syncFolder, writeDurably } from '../../system/durable.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import type { EventDraft } from '../../system/event.ts';
import { raftDir } from '../../system/home.ts';
import { EVENTS_FILE } from '../compat.ts';

/** An empty file in the agent's folder: the cluster exists, so this agent must not found it. */
const FOUNDED = 'founded';

export interface RaftState {
  storage: FileLog;
  /** Whether this agent has to create the initial state. */
  founds: boolean;
  /** Whether this agent has never had any state. */
  isNew: boolean;
  /** The event to report if the state was damaged. */
  damage: EventDraft | null;
}

/** @throws `state-corrupt` if the state is missing or damaged, and no other agent is known */
export async function openRaftState(dir: string, config: AgentConfig): Promise<RaftState> {
  const alone = config.agents.every(({ host }) => host === config.host);
  const refusal = (what: string, cause?: unknown): PgorbitError =>
    new PgorbitError('state-corrupt', `${what}, and no other agent has a copy`, {
      hint: 'the servers and their data are untouched: put the folder back from a copy of this machine, or restore a backup into a new cluster',
      cause,
    });
  let damage: EventDraft | null = null;
  const storage = await FileLog.open(raftDir(dir)).catch(async (error: Error) => {
    if (!hasCode(error, 'state-corrupt')) throw error;
    if (alone) throw refusal(error.message, error);
    damage = await setAside(dir, error.message);
    return FileLog.open(raftDir(dir));
  });
  if (!storage.blank) return { storage, founds: false, isNew: false, damage };
  const isNew = !(await isFounded(dir));
  if (!isNew && alone) throw refusal(`the state of the cluster in ${raftDir(dir)} is missing`);
  return { storage, founds: isNew && config.founders.includes(config.host), isNew, damage };
}

/** Keeps the state under another name, and leaves a new one that says that it is lost. */
export async function setAside(dir: string, why: string): Promise<EventDraft> {
  const aside = `${raftDir(dir)}.${new Date().toISOString().replaceAll(/[-:.]/g, '')}`;
  await markFounded(dir);
  await rename(raftDir(dir), aside);
  const log = await FileLog.open(raftDir(dir));
  const hardState = { term: 0, vote: null, commit: 0, lost: true } as const;
  await log.save({ hardState, entries: [], snapshot: null, mustSync: true });
  await log.close();
  await syncFolder(dir);
  return {
    level: 'error',
    kind: 'agent-state-damaged',
    message: `${why}; the agent's state is kept in ${aside}, which you may delete`,
  };
}

const isFounded = async (dir: string): Promise<boolean> =>
  (await readText(join(dir, FOUNDED))) !== null || Boolean(await readText(join(dir, EVENTS_FILE)));

export async function markFounded(dir: string): Promise<void> {
  if ((await readText(join(dir, FOUNDED))) === null) await writeDurably(join(dir, FOUNDED), '');
}

/** Lets a stopped agent found its cluster anew. Only for a cluster that has no manifest yet. */
export async function forgetRaftState(dir: string): Promise<void> {
  for (const path of [join(dir, FOUNDED), join(dir, EVENTS_FILE), raftDir(dir)])
    await rm(path, { recursive: true, force: true });
}
