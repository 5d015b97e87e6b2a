/**
 * Gives an agent the processor before the queries of its host. See sched(7).
 *
 * A nice value belongs to a thread, and counts only among the threads of one scheduling group. That
 * is a cgroup with the CPU controller, such as the agent's systemd unit, or else an autogroup, of
 * which each session has its own. So both values are set, and the agent's long-running children get
 * sessions of their own.
 */
import { type ChildProcess, fork, type ForkOptions, spawnSync } from 'node:child_process';
import { getPriority, setPriority } from 'node:os';
import { readdirSync, readFileSync, writeFileSync } from './paths/fs.ts';
import { inStep } from './lifecycle.ts';
import { isAlive, leadsSession, type ProcessId } from './proc.ts';

/** The nice value of an agent. It then weighs as much as 28 other processes. */
export const AGENT_NICE = -15;
/** The nice value of the children of an agent that may not lower its own. */
const CHILD_NICE = 10;
/** How often the threads that have started meanwhile are looked for. */
const THREADS_EVERY_MS = 2_000;

/** With this flag of the kernel, neither children nor new threads inherit a negative nice value. */
const NOT_INHERITED = ['--reset-on-fork', '--other'];

/** How this process comes before its children; null unless it is an agent. */
let precedence: 'raised' | 'children-lowered' | null = null;

/** Raises the priority of this process or, without the privilege, lowers that of its children. */
export function takePrecedence(): 'raised' | 'children-lowered' {
  // Only the main thread starts children.
  const flag = spawnSync('chrt', [...NOT_INHERITED, '--pid', '0', String(process.pid)]);
  if (flag.status === 0) setThreads(process.pid, AGENT_NICE);
  precedence = flag.status === 0 && getPriority() < 0 ? 'raised' : 'children-lowered';
  if (precedence === 'raised') {
    // A session that another process leads, such as a terminal's, is not the agent's to change.
    if (leadsSession(process.pid)) hurrySession(process.pid);
    raiseNewThreads([]);
  }
  return precedence;
}

/** Call this for a child that has just been started in a session of its own. */
export function putBehind({ pid }: ChildProcess): void {
  if (precedence === 'children-lowered' && pid !== undefined) setThreads(pid, CHILD_NICE);
}

/** Like putBehind(), for a child that has to be as punctual as the agent. */
export function putAhead({ pid }: ChildProcess): void {
  if (precedence !== 'raised' || pid === undefined) return;
  setThreads(pid, AGENT_NICE);
  hurrySession(pid);
}

/** Like fork(), for a child that must not share the priority of an agent. */
export function forkBehind(program: string, args: string[], options: ForkOptions): ChildProcess {
  const child = fork(program, args, { ...options, detached: precedence !== null });
  putBehind(child);
  if (child.pid !== undefined) resetOomScore(child.pid);
  return child;
}

/** The adjustment of a process's score for the OOM killer. A negative one protects it: proc(5). */
export const oomScoreOf = (pid: number): number =>
  Number(attempt(() => readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8')) ?? 0);

/** Takes away the protection that a child has inherited. Only agents and postmasters keep it. */
export function resetOomScore(pid: number): void {
  if (oomScoreOf(pid) < 0) attempt(() => writeFileSync(`/proc/${pid}/oom_score_adj`, '0'));
}

/**
 * The command with which a new session runs `command` at the priority of this process from the
 * start. Otherwise a program takes many seconds to load on a busy machine.
 */
export function withPrecedence(command: readonly string[]): readonly string[] {
  if (precedence !== 'raised') return command;
  const script = `{ echo ${AGENT_NICE} >/proc/self/autogroup; } 2>/dev/null
    exec chrt ${NOT_INHERITED.join(' ')} 0 nice -n ${AGENT_NICE} "$@"`;
  return ['/bin/sh', '-c', script, 'sh', ...command];
}

/**
 * Raises the priority of the sessions of processes for which this one has to wait, such as agents
 * that don't raise their own.
 * @returns a function that restores the values
 */
export function hurry(partners: readonly ProcessId[]): () => void {
  const others = partners.map((id) => ({ id, restore: hurrySession(id.pid) }));
  return () => {
    for (const { id, restore } of others) if (isAlive(id)) restore();
  };
}

function raiseNewThreads(raised: readonly string[]): void {
  const all = setThreads(process.pid, AGENT_NICE, raised);
  setTimeout(raiseNewThreads, Math.ceil(inStep(THREADS_EVERY_MS)), all).unref();
}

/** @returns all threads of the process */
function setThreads(pid: number, nice: number, except: readonly string[] = []): string[] {
  const all = attempt(() => readdirSync(`/proc/${pid}/task`)) ?? [];
  for (const thread of all)
    if (!except.includes(thread)) attempt(() => setPriority(Number(thread), nice));
  return all;
}

function hurrySession(pid: number): () => void {
  const file = `/proc/${pid}/autogroup`;
  const before = Number(attempt(() => /nice (-?\d+)/.exec(readFileSync(file, 'utf8'))?.[1]));
  if (!(before > AGENT_NICE)) return () => undefined;
  attempt(() => writeFileSync(file, String(AGENT_NICE)));
  return () => attempt(() => writeFileSync(file, String(before)));
}

/** Undefined if the system does not allow it, or if the process has exited. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}
