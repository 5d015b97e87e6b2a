/** What an agent does only in its systemd unit. */
import { join } from 'node:path';
import { isServerCgroup, moveToOwnCgroup } from '../../system/cgroup.ts';
import type { EventDraft } from '../../system/event.ts';
import { BackgroundOutput } from '../../system/log-output.ts';
import { scrub } from '../../system/log.ts';
import { fstatSync, realpath } from '../../system/paths/fs.ts';
import { printable } from '../../system/printable.ts';
import { resetOomScore } from '../../system/priority.ts';
import { allPids, linkOf, runsProgram, withDescendants } from '../../system/proc.ts';

export type Journal = (level: EventDraft['level'], message: string) => void;

/** The unit passes the journal here, because standard output goes to the agent's log. */
const JOURNAL_FD = 3;
/** The prefixes of sd-daemon(3). */
const PRIORITY = { error: '<3>', warning: '<4>', info: '<6>' } as const;

/** Outside a unit, and in one whose output goes elsewhere, there is no journal. */
export function openJournal(): Journal | undefined {
  const stream = process.env['JOURNAL_STREAM'];
  if (stream === undefined) return undefined;
  const { dev, ino } = fstatSync(JOURNAL_FD);
  if (stream !== `${dev}:${ino}`) return undefined;
  const output = new BackgroundOutput(JOURNAL_FD);
  return (level, message) => output.write(`${PRIORITY[level]}${printable(scrub(message))}\n`);
}

/**
 * Moves what earlier agents of `dir` have started into this agent's unit. In the cgroup of a login,
 * a router would be killed at the logout, and at the very beginning of a shutdown.
 */
export async function gatherProcesses(dir: string): Promise<void> {
  // They have inherited this file (system/presence.ts).
  const prefix = join(await realpath(dir), 'running.');
  const isOurs = (pid: number): boolean => linkOf(pid, 'fd/3').startsWith(prefix);
  for (const pid of withDescendants(allPids().filter(isOurs))) {
    if (!isServerCgroup(pid)) moveToOwnCgroup(pid);
    if (runsProgram(pid, 'node')) resetOomScore(pid);
  }
}
