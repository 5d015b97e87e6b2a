/**
 * A host of the cluster, whose agent is restarted whenever it exits, as systemd would do. Faults may
 * overlap: each kind of damage ends with the last fault that causes it.
 */
import { mkdir } from 'node:fs/promises';
import { keptFolderIn } from '../src/common/process/keeper.ts';
import { sleep } from '../src/system/lifecycle.ts';
import {
  commandOf,
  identify,
  isAlive,
  runsProgram,
  sendSignal,
  type ProcessId,
} from '../src/system/proc.ts';
import { runProgram, type Ended } from '../test/support/program.ts';
import type { Computer } from './computer.ts';
import { Machine } from './machines/machine.ts';
import type { Undo } from './machines/network.ts';
import { STORED_AT } from './topologies.ts';

/**
 * Fills half of the free space in each step. Other processes write at the same time, and a file that
 * does not fit completely may be freed again.
 */
const FILL = `for step in $(seq 40); do
  free=$(stat --file-system --format %a .); [ "$free" -gt 0 ] || break
  fallocate -l $(((free + 1) / 2 * 4096)) "ballast.$$.$step"
done`;

const LIST_FILES = `find . -name base -prune -o \\( -name '*.log*' -o -name 'events.jsonl*' \\) -type f \\
  -exec cp --parents -t "$0" {} + -o -path '*wal/0*' -fls "$0/wal.txt"`;

type Damage = 'off' | 'stopped' | 'frozen' | 'full' | 'unplugged' | 'slow' | 'blank';

export class ChaosHost {
  readonly computer: Computer;
  readonly name: string;
  readonly address: string;
  /** How many faults cause each kind of damage. */
  readonly #damage = new Map<Damage, number>();
  /** The agent is not restarted before this time, according to performance.now(). */
  #restartAt = 0;
  #agent: ProcessId | null = null;
  /** The processes that each fault has stopped. */
  #stopped: (readonly number[] | 'all')[] = [];

  constructor(computer: Computer) {
    this.computer = computer;
    this.name = computer.place.name;
    this.address = computer.place.address;
  }

  /** @throws Error on shared storage */
  get machine(): Machine {
    if (this.computer instanceof Machine) return this.computer;
    throw new Error(`${this.name} is not a machine of its own`);
  }

  get isOn(): boolean {
    return !this.#has('off') && (!(this.computer instanceof Machine) || this.computer.isOn);
  }

  /** Runs `pgorbit …` on this host. */
  cli(...args: string[]): Promise<Ended> {
    return this.computer.start(['pgorbit', ...args]).ended;
  }

  /** All processes on this host, except for those with which faults are injected. */
  processes(): number[] {
    return this.computer
      .processes()
      .filter((pid) => !runsProgram(pid, 'ip') && !runsProgram(pid, 'nsenter'));
  }

  agents(): number[] {
    return this.#running(/\/agent\/main\.js /);
  }

  /** The shells that would start an agent again. */
  keepers(): number[] {
    return this.processes().filter((pid) => keptFolderIn(commandOf(pid)) !== null);
  }

  postmasters(): number[] {
    return this.#running(/^\S+\/postgres -D /);
  }

  /** The postmasters and the loggers. */
  members(): number[] {
    return [...this.postmasters(), ...this.#running(/\/logger\/main\.js /)];
  }

  /** The supervisors of PgBouncer. */
  supervisors(): number[] {
    return this.#running(/\/pgbouncer\/main\.js /);
  }

  /** The processes that replay WAL. */
  startupProcesses(): ProcessId[] {
    return this.#running(/^postgres: (\S+ )?startup/).flatMap((pid) => identify(pid) ?? []);
  }

  /** Like pg_terminate_backend(). Returns whether there was a WAL receiver. */
  endWalReceivers(): boolean {
    const receivers = this.#running(/^postgres: (\S+ )?walreceiver/);
    return receivers.filter((pid) => sendSignal(pid, 'SIGTERM')).length > 0;
  }

  /** Stops a process until `over` resolves, or for as long as another fault stops it. */
  async holdUp(id: ProcessId, over: Promise<void>): Promise<void> {
    if (isAlive(id)) sendSignal(id.pid, 'SIGSTOP');
    await over;
    if (isAlive(id) && !this.#isStopped(id.pid)) sendSignal(id.pid, 'SIGCONT');
  }

  /** The NBD servers for the image of a member. */
  exporters(member: string): number[] {
    return this.#running(new RegExp(`^nbdkit .*/exports/main/${member}/`));
  }

  /** The clients that have opened the image on Ceph for writing. */
  imageWriters(): number[] {
    return this.#running(/^qemu-nbd .* json:\{"driver":"raw"/);
  }

  /** The processes of the NBD clients, in two lists: the scripts, and nbdfuse. */
  nbdClients(): number[][] {
    return [/^sh -c .* pgorbit-attach /s, /^nbdfuse /].map((command) => this.#running(command));
  }

  /**
   * Restarts the agent if it should run but does not. Returns a description of the result, or null
   * if there was nothing to do.
   */
  async supervise(): Promise<string | null> {
    if (!this.isOn || this.#has('stopped', 'blank') || performance.now() < this.#restartAt)
      return null;
    if (this.#agent === null || !isAlive(this.#agent))
      this.#agent = identify(this.agents()[0] ?? -1);
    if (this.#agent !== null) return null;
    return `starting the agent of ${this.name} ${describeEnd(await this.cli('agent', '--background'))}`;
  }

  /** Keeps the agent from being restarted for `ms`. */
  holdAgent(ms: number): void {
    this.#restartAt = Math.max(this.#restartAt, performance.now() + ms);
  }

  /** Signals all processes, also those that are forked meanwhile. */
  async signalAll(signal: 'SIGKILL' | 'SIGSTOP'): Promise<void> {
    const done = new Set<number>();
    for (;;) {
      const left = this.processes().filter((pid) => !done.has(pid));
      if (left.length === 0) return;
      for (const pid of left) {
        sendSignal(pid, signal);
        done.add(pid);
      }
      await sleep(1);
    }
  }

  /** Stops these processes with SIGSTOP, or else all. Others that a watchdog stops stay so. */
  stop(pids?: readonly number[]): Promise<Undo> {
    this.#stopped.push(pids ?? 'all');
    return this.#suffer(
      'stopped',
      async () =>
        pids ? pids.forEach((pid) => sendSignal(pid, 'SIGSTOP')) : this.signalAll('SIGSTOP'),
      async () => {
        // nsenter stops itself as long as its command is stopped, so it comes last.
        for (const pid of [...this.processes(), ...this.computer.processes()])
          if (this.#isStopped(pid)) sendSignal(pid, 'SIGCONT');
        this.#stopped = [];
      },
    );
  }

  /** Takes the host's interface down, so that its kernel returns errors to senders. */
  unplug(): Promise<Undo> {
    const set = (state: string) => async (): Promise<void> => {
      await this.computer.place.ip(`link set eth0 ${state}`).catch((error: unknown) => {
        if (this.isOn) throw error;
      });
    };
    return this.#suffer('unplugged', set('down'), set('up'));
  }

  /** @param rate in Mbit/s */
  slowDown(rate: number): Promise<Undo> {
    const set = (to: number | null) => async (): Promise<void> => {
      await this.computer.place.setRate(to).catch((error: unknown) => {
        if (this.isOn) throw error;
      });
    };
    return this.#suffer('slow', set(rate), set(null));
  }

  fillDisk(): Promise<Undo> {
    return this.#suffer(
      'full',
      () => this.#shell(FILL),
      () => this.removeBallast(),
    );
  }

  /** A volume in an image file is allocated in full, so a full disk does not affect it. */
  fillVolume(): Promise<Undo> {
    return this.#suffer(
      'full',
      () => this.#shell(`cd ${STORED_AT} && mountpoint -q . || exit\n${FILL}`),
      () => this.removeBallast(),
    );
  }

  /** Ballast survives a fault that has ended while the machine was off, and a snapshot has it too. */
  async removeBallast(): Promise<void> {
    if (this.computer instanceof Machine && !this.#has('full'))
      await this.#shell(`rm -f ballast.* ${STORED_AT}/ballast.*`);
  }

  freezeDisk(): Promise<Undo> {
    return this.#suffer(
      'frozen',
      () => this.machine.freeze(),
      () => this.machine.thaw(),
    );
  }

  /** The machine boots at the end. */
  cutPower(): Promise<Undo> {
    return this.#suffer(
      'off',
      () => this.machine.powerCut(),
      () => this.machine.boot(),
    );
  }

  /** Empties the disk. No agent is started until the end. */
  wipe(): Promise<Undo> {
    return this.#suffer(
      'blank',
      () => this.machine.wipe(),
      async () => undefined,
    );
  }

  /** No agent is started until the end. */
  withholdAgent(): Promise<Undo> {
    const nothing = async (): Promise<void> => undefined;
    return this.#suffer('blank', nothing, nothing);
  }

  /** Copies the logs, the events and a list of the WAL files. */
  async saveLogs(target: string): Promise<void> {
    await mkdir(target, { recursive: true });
    await runProgram('sh', ['-c', LIST_FILES, target], { cwd: this.computer.outerHome });
  }

  async #suffer(damage: Damage, begin: () => Promise<void>, end: Undo): Promise<Undo> {
    const add = (step: number): void =>
      void this.#damage.set(damage, (this.#damage.get(damage) ?? 0) + step);
    add(1);
    await begin();
    return async () => {
      add(-1);
      if (!this.#has(damage)) await end();
    };
  }

  #isStopped(pid: number): boolean {
    return this.#stopped.some((pids) => pids === 'all' || pids.includes(pid));
  }

  #has(...kinds: Damage[]): boolean {
    return kinds.some((kind) => (this.#damage.get(kind) ?? 0) > 0);
  }

  #running(command: RegExp): number[] {
    return this.processes().filter((pid) => command.test(commandOf(pid).join(' ')));
  }

  async #shell(script: string): Promise<void> {
    if (this.isOn) await this.computer.start(['sh', '-c', script]).ended;
  }
}

export const describeEnd = ({ code, ms, stderr }: Ended): string =>
  `ended with ${code} after ${(ms / 1000).toFixed(1)} s${code === 0 ? '' : `: ${stderr.trim().split('\n').slice(-3).join(' ')}`}`;
