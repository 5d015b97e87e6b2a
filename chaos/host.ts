/**
 * A host of the cluster: a network namespace, a small disk, and an agent that is restarted whenever
 * it exits, as systemd would do.
 */
import { chmod, mkdir, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { runningAgent } from '../src/agent/process/pid-file.ts';
import { identify, runsProgram, sendSignal, withDescendants } from '../src/system/proc.ts';
import { agentDir } from '../src/system/home.ts';
import { sleep } from '../src/system/lifecycle.ts';
import { BIN } from '../test/support/built.ts';
import {
  mustRun,
  runProgram,
  startProgram,
  type Ended,
  type Running,
} from '../test/support/program.ts';
import { inside, processesIn, type Node } from './net/network.ts';

const DISK = '768m';
const BALLAST = 'ballast';
/** Enough steps to fill the disk to its last block, including some that fail. */
const FILL_STEPS = 40;

export class ChaosHost {
  readonly node: Node;
  /** PGORBIT_HOME, where the disk of the host is mounted. */
  readonly home: string;
  readonly #cluster: string;
  readonly #empty: string;
  /** The agent is not restarted before this time, according to performance.now(). */
  #restartAt = 0;
  #frozen = 0;
  #fills = 0;

  static async make(folder: string, node: Node, cluster: string, disk = DISK): Promise<ChaosHost> {
    const host = new ChaosHost(folder, node, cluster);
    await mkdir(host.home, { mode: 0o755 });
    await mustRun('mount', [
      '-t',
      'tmpfs',
      '-o',
      `size=${disk},mode=755`,
      'pgorbit-chaos',
      host.home,
    ]);
    await chmod(host.home, 0o755);
    return host;
  }

  private constructor(folder: string, node: Node, cluster: string) {
    this.node = node;
    this.home = join(folder, node.name);
    this.#cluster = cluster;
    this.#empty = join(folder, 'empty');
  }

  get name(): string {
    return this.node.name;
  }

  get agentDir(): string {
    return agentDir(this.home, this.#cluster, this.name);
  }

  /** Runs `pgorbit …` on this host. */
  start(...args: string[]): Running {
    const [file, ...rest] = inside(this.node, [process.execPath, BIN, ...args]);
    return startProgram(file, rest, {
      cwd: '/',
      timeoutMs: 300_000,
      env: {
        PATH: process.env['PATH'],
        LANG: 'C.UTF-8',
        TERM: 'dumb',
        CI: '1',
        HOME: this.#empty,
        PGORBIT_HOME: this.home,
        PGORBIT_DEBUG: '1',
      },
    });
  }

  cli(...args: string[]): Promise<Ended> {
    return this.start(...args).ended;
  }

  /**
   * All processes on this host, except for ip(8), which runs in the namespace while faults are
   * injected.
   */
  processes(): number[] {
    return processesIn(this.node.namespace).filter((pid) => !runsProgram(pid, 'ip'));
  }

  async agentPid(): Promise<number | null> {
    return (await runningAgent(this.agentDir))?.pid ?? null;
  }

  /**
   * Restarts the agent if it should run but does not. Returns a description of the result, or null
   * if there was nothing to do.
   */
  async supervise(): Promise<string | null> {
    if (this.#frozen > 0 || performance.now() < this.#restartAt || (await this.agentPid()) !== null)
      return null;
    const { code, ms, stderr } = await this.cli(
      'agent',
      '--background',
      '--cluster',
      this.#cluster,
      '--host',
      this.name,
    );
    return `starting the agent of ${this.name} ended with ${code} after ${(ms / 1000).toFixed(1)} s${code === 0 ? '' : `: ${stderr.trim().split('\n').at(-1)}`}`;
  }

  /** Allows the agent to be restarted at once. */
  release(): void {
    this.#restartAt = 0;
  }

  /** Kills the agent with SIGKILL and does not restart it for `ms`. */
  async killAgent(ms: number): Promise<boolean> {
    this.#restartAt = Math.max(this.#restartAt, performance.now() + ms);
    const pid = await this.agentPid();
    return pid !== null && sendSignal(pid, 'SIGKILL');
  }

  /**
   * Kills all processes on this host with SIGKILL, like a power failure. The agent is not restarted
   * for `ms`.
   */
  async killAll(ms: number): Promise<number> {
    this.#restartAt = Math.max(this.#restartAt, performance.now() + ms);
    return this.#signalAll('SIGKILL');
  }

  async freeze(): Promise<number> {
    this.#frozen += 1;
    return this.#signalAll('SIGSTOP');
  }

  async thaw(): Promise<void> {
    this.#frozen = Math.max(0, this.#frozen - 1);
    if (this.#frozen === 0) for (const pid of this.processes()) sendSignal(pid, 'SIGCONT');
  }

  async freezeAgent(): Promise<boolean> {
    this.#frozen += 1;
    const pid = await this.agentPid();
    return pid !== null && sendSignal(pid, 'SIGSTOP');
  }

  /** Freezes only the processes of members. */
  freezeMembers(pids: readonly number[]): void {
    this.#frozen += 1;
    for (const pid of withDescendants(pids)) if (identify(pid) !== null) sendSignal(pid, 'SIGSTOP');
  }

  /**
   * Kills the main process of a member, or with `family` all of its processes.
   * @returns how many processes were killed
   */
  killMember(pid: number, family: boolean): number {
    const pids = family ? withDescendants([pid]) : [pid];
    return pids.filter((one) => identify(one) !== null && sendSignal(one, 'SIGKILL')).length;
  }

  /** Fills the disk of the host completely. */
  async fillDisk(): Promise<void> {
    this.#fills += 1;
    for (let i = 0; i < FILL_STEPS; i += 1) {
      const { bavail, bsize } = await statfs(this.home);
      if (bavail === 0) return;
      // Fill half of the free space in each step. Other processes write at the same time, and if a
      // file does not fit completely, fallocate frees it again.
      await runProgram('fallocate', [
        '-l',
        String(Math.ceil(bavail / 2) * bsize),
        join(this.home, `${BALLAST}.${this.#fills}.${i}`),
      ]);
    }
  }

  async emptyDisk(): Promise<void> {
    this.#fills -= 1;
    if (this.#fills <= 0) await mustRun('sh', ['-c', `rm -f "$0"/${BALLAST}.*`, this.home]);
  }

  async #signalAll(signal: 'SIGKILL' | 'SIGSTOP'): Promise<number> {
    const done = new Set<number>();
    // Repeat until there are no new processes, since a process may fork before it receives the
    // signal.
    for (;;) {
      const left = this.processes().filter((pid) => signal === 'SIGKILL' || !done.has(pid));
      if (left.length === 0) return done.size;
      for (const pid of left) {
        sendSignal(pid, signal);
        done.add(pid);
      }
      await sleep(signal === 'SIGKILL' ? 10 : 1);
    }
  }
}
