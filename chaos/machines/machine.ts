/**
 * A machine of a lab. It has its own network, mounts, process ids, IPC, host name and cgroups, a
 * disk at /srv, and /tmp, /run and /dev/shm in memory. The other folders are those of this computer.
 * Its state is in files, so that several processes can control it.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { unifiedMount } from '../../src/system/cgroup.ts';
import {
  childrenOf,
  identify,
  isAlive,
  parentOf,
  sendSignal,
  type ProcessId,
} from '../../src/system/proc.ts';
import { ROOT } from '../../test/support/built.ts';
import { LAB_BIN } from '../../test/support/releases.ts';
import {
  runProgram,
  startProgram,
  type Ended,
  type ProgramOptions,
  type Running,
} from '../../test/support/program.ts';
import { Disk } from './disk.ts';
import type { Place } from './network.ts';

/** Where a machine has its disk. */
export const DISK = '/srv';

const ENVIRONMENT = {
  PATH: `${LAB_BIN}:${dirname(process.execPath)}:${process.env['PATH']}`,
  LANG: 'C.UTF-8',
  HOME: DISK,
  PGORBIT_HOME: join(DISK, 'pgorbit'),
};

export class Machine {
  readonly name: string;
  /** The name that /etc/hosts of every machine has for it. */
  readonly hostname: string;
  readonly address: string;
  /** PGORBIT_HOME on the machine. */
  readonly home = ENVIRONMENT.PGORBIT_HOME;
  /** The path at which this process finds that folder, in every boot. */
  readonly outerHome: string;
  readonly place: Place;
  readonly #lab: string;
  readonly #folder: string;
  readonly #disk: Disk;
  readonly #diskSize: string;
  readonly #visible: readonly string[];
  readonly #cgroup: string | null;
  #last: Promise<unknown> = Promise.resolve();
  #destroyed = false;

  constructor(lab: string, place: Place, diskSize: string, visible: readonly string[]) {
    this.name = place.name;
    this.hostname = `${place.name}.lab`;
    this.address = place.address;
    this.place = place;
    this.#lab = lab;
    this.#folder = join(lab, place.name);
    this.#disk = new Disk(this.#folder);
    this.outerHome = join(this.#disk.path, basename(this.home));
    this.#diskSize = diskSize;
    this.#visible = visible;
    const cgroups = unifiedMount(readFileSync('/proc/mounts', 'utf8'));
    this.#cgroup = cgroups === null ? null : join(cgroups, `${basename(lab)}-${place.name}`);
  }

  get isOn(): boolean {
    return this.#init() !== null;
  }

  /** The command line that runs `command` on the machine, as root and in /srv. */
  command(command: readonly string[]): [string, ...string[]] {
    const init = this.#mustBeOn();
    const enter = [`--target=${init}`, '--all', `--wdns=${DISK}`];
    // The command ends with nsenter, which waits for it outside.
    const tie = ['setpriv', '--pdeathsig=KILL'];
    const variables = Object.entries(ENVIRONMENT).map(([name, value]) => `${name}=${value}`);
    return this.#inCgroup(['nsenter', ...enter, ...tie, 'env', ...variables, ...command]);
  }

  /** Starts a program. Of this process's environment it gets nothing but the PATH. */
  start(command: readonly string[], options: ProgramOptions = {}): Running {
    const [file, ...args] = this.command(command);
    const env = { PATH: process.env['PATH'], TERM: 'dumb', CI: '1', ...options.env };
    const running = startProgram(file, args, { ...options, env });
    const stop: Running['stop'] = (signal = 'SIGTERM') => {
      const [inner] = running.child.exitCode === null ? childrenOf(running.child.pid ?? -1) : [];
      if (inner === undefined) return running.stop(signal);
      sendSignal(inner, signal);
      return running.ended;
    };
    return { ...running, stop };
  }

  run(command: readonly string[], options?: ProgramOptions): Promise<Ended> {
    return this.start(command, options).ended;
  }

  /** Runs `pgorbit …`. */
  cli(...args: string[]): Promise<Ended> {
    return this.run(['pgorbit', ...args], { timeoutMs: 300_000 });
  }

  /** The path at which this process finds a file or a Unix socket of the running machine. */
  path(path: string): string {
    return join(`/proc/${this.#mustBeOn()}/root`, path);
  }

  /** Sets the contents of a file in /etc, at once and for later boots. */
  async setEtc(file: 'hosts' | 'resolv.conf', text: string): Promise<void> {
    await mkdir(this.#folder, { recursive: true });
    await writeFile(join(this.#folder, file), text);
  }

  /** The processes that were started on the machine, by the ids that they have outside of it. */
  processes(): number[] {
    const init = this.#init();
    if (init === null) return [];
    const unshare = parentOf(init);
    return this.place.processes().filter((pid) => pid !== init && pid !== unshare);
  }

  /** Translates a process id of the machine, such as one in `status`. Null if there is none. */
  outerPid(pid: number): number | null {
    const inner = new RegExp(`^NSpid:(\\t\\d+)+\\t${pid}$`, 'm');
    const found = this.processes().find((outer) => {
      try {
        return inner.test(readFileSync(`/proc/${outer}/status`, 'latin1'));
      } catch {
        return false; // The process has just exited.
      }
    });
    return found ?? null;
  }

  /** Boots the machine unless it is on. Nothing runs on it afterwards, not even an agent. */
  boot({ firstPid = 1 } = {}): Promise<void> {
    return this.#inTurn(async () => {
      if (this.isOn) return;
      await this.#cut();
      await this.place.create();
      await this.#disk.mount();
      await writeFile(join(this.#folder, 'boot_id'), `${randomUUID()}\n`);
      // Without the right to create a cgroup, the machine has none.
      if (this.#cgroup !== null) await mkdir(this.#cgroup).catch(() => undefined);
      await writeFile(this.#initFile, JSON.stringify(await this.#startInit(firstPid)));
    });
  }

  /** Cuts the power: no packet leaves any more, and what was not flushed to the disk is lost. */
  powerCut(): Promise<void> {
    return this.#inTurn(() => this.#cut());
  }

  /** Flushes the file system, and makes every write to it wait until thaw() or a power cut. */
  async freeze(): Promise<void> {
    await this.#inTurn(() => this.#disk.freeze());
  }

  thaw(): Promise<void> {
    return this.#inTurn(() => this.#disk.thaw());
  }

  /** Makes the disk read-only until the next boot, as an error of its file system does. */
  makeReadOnly(): Promise<void> {
    return this.#inTurn(() => this.#disk.fail());
  }

  /** Saves the disk as it is now, while the machine is on or off. */
  snapshot(name = 'snapshot'): Promise<void> {
    return this.#inTurn(async () => {
      const froze = this.isOn && (await this.#disk.freeze());
      try {
        await this.#disk.save(name);
      } finally {
        if (froze) await this.#disk.thaw();
      }
    });
  }

  /** Cuts the power and puts a snapshot in the place of the disk. The machine stays off. */
  revert(name = 'snapshot'): Promise<void> {
    return this.#inTurn(async () => {
      await this.#cut();
      await this.#disk.restore(name);
    });
  }

  /** Cuts the power, and gives the machine an empty disk and a new id. It stays off. */
  wipe(): Promise<void> {
    return this.#inTurn(async () => {
      await this.#cut();
      await this.#disk.format(this.#diskSize);
      await writeFile(join(this.#folder, 'machine-id'), `${randomUUID().replaceAll('-', '')}\n`);
    });
  }

  /** Cuts the power for good. */
  destroy(): Promise<void> {
    return this.#inTurn(() => {
      this.#destroyed = true;
      return this.#cut();
    });
  }

  /** Also removes what an interrupted boot or power cut has left. */
  async #cut(): Promise<void> {
    const stop = (): void => this.processes().forEach((pid) => sendSignal(pid, 'SIGSTOP'));
    // Stopped processes neither notice the failure of the disk nor close their connections.
    stop();
    try {
      await Promise.all([
        this.#disk.shutDown({ mayFlush: this.#destroyed }),
        this.place.disconnect(),
      ]);
    } finally {
      await rm(this.#initFile, { force: true });
      await this.place.remove();
      await this.#disk.unmount();
      if (this.#cgroup !== null && existsSync(this.#cgroup))
        await runProgram('find', [this.#cgroup, '-depth', '-type', 'd', '-delete']);
    }
  }

  #startInit(firstPid: number): Promise<ProcessId | null> {
    const unshare = 'unshare --mount --pid --ipc --uts --cgroup --fork --mount-proc'.split(' ');
    const init = ['sh', join(ROOT, 'chaos', 'machines', 'init.sh'), this.#folder, this.name, DISK];
    const settings = [String(firstPid), this.#hasCgroup() ? 'yes' : 'no'];
    const kept = [ROOT, dirname(dirname(process.execPath)), join(this.#lab, 'shared')];
    const [file, ...args] = this.#inCgroup(
      this.place.command([...unshare, ...init, ...settings, ...kept, ...this.#visible]),
    );
    const child = spawn(file, args, { cwd: '/', detached: true });
    let said = '';
    child.stderr.on('data', (text: Buffer) => (said += text.toString()));
    return new Promise((resolve, reject) => {
      child.once('error', reject);
      child.once('close', () => reject(new Error(`${this.name} did not boot: ${said}`)));
      child.stdout.once('data', () => {
        for (const stream of child.stdio) stream?.destroy();
        child.unref();
        resolve(identify(childrenOf(child.pid ?? -1)[0] ?? -1));
      });
    });
  }

  #hasCgroup(): boolean {
    return this.#cgroup !== null && existsSync(this.#cgroup);
  }

  #inCgroup(command: [string, ...string[]]): [string, ...string[]] {
    if (!this.#hasCgroup()) return command;
    return ['sh', '-c', 'echo $$ >"$0" && exec "$@"', `${this.#cgroup}/cgroup.procs`, ...command];
  }

  get #initFile(): string {
    return join(this.#folder, 'init.json');
  }

  #init(): number | null {
    try {
      const id = JSON.parse(readFileSync(this.#initFile, 'utf8')) as ProcessId;
      return isAlive(id) ? id.pid : null;
    } catch {
      return null; // The machine is off, or is booting.
    }
  }

  #mustBeOn(): number {
    const init = this.#init();
    if (init === null) throw new Error(`machine ${this.name} is off`);
    return init;
  }

  /** Runs the changes of the machine one after the other. */
  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const result = this.#last.then(() => {
      if (this.#destroyed) throw new Error(`machine ${this.name} was destroyed`);
      return change();
    });
    this.#last = result.catch(() => undefined);
    return result;
  }
}
