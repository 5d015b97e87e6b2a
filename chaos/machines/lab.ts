/**
 * Several machines and clients on one Linux computer, for tests that need disks, names and power
 * cuts. Any number of labs can exist at once. Needs root.
 *
 *     const lab = await Lab.create({ machines: ['db1', 'db2', 'db3'] });
 *     await lab.machine('db1').powerCut();
 *     await lab.destroy();
 *
 * A lab is also destroyed at a signal, and after `kill -9` by the next process that creates one.
 */
import { existsSync, readFileSync } from 'node:fs';
import {
  chmod,
  lstat,
  mkdir,
  mkdtemp,
  readdir,
  realpath,
  rename,
  rm,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { identify, isAlive, sendSignal, type ProcessId } from '../../src/system/proc.ts';
import { ROOT } from '../../test/support/built.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { runProgram } from '../../test/support/program.ts';
import { DISK, Machine } from './machine.ts';
import { Place, Switch, type Undo } from './network.ts';

const PREFIX = 'pgorbit-lab-';
const PLAN_FILE = 'lab.json';
const PACKAGES = { ip: 'iproute2', nsenter: 'util-linux', 'mkfs.ext4': 'e2fsprogs' };
/** These block traffic and cut the power. */
const FOR_FAULTS = { nft: 'nftables', xfs_io: 'xfsprogs' };

export interface LabOptions {
  /** They get the addresses 10.83.0.1, 10.83.0.2 and so on, and the host names NAME.lab. */
  machines: readonly string[];
  /** Places in the network that share everything else with this computer, also its /etc/hosts. */
  clients?: readonly string[];
  /** The size of each disk, as truncate(1) takes it. The images are sparse. */
  diskSize?: string;
  /** Folders of this computer that the machines see even if they are below /tmp. */
  visible?: readonly string[];
  /** Whether the lab outlives this process. */
  keep?: boolean;
}

interface Plan extends Required<LabOptions> {
  creator: ProcessId;
}

/** Why this computer can't run a lab, or null. */
export async function whyNoLab({ hasFaults = true } = {}): Promise<string | null> {
  if (process.getuid?.() !== 0) return 'the machines of a lab need root';
  if (`${ROOT}/`.startsWith(`${DISK}/`)) return `the disk of a machine would hide ${ROOT}`;
  if (!existsSync('/dev/loop-control')) return 'there are no loop devices';
  for (const [program, owner] of Object.entries({ ...PACKAGES, ...(hasFaults && FOR_FAULTS) }))
    if ((await runProgram('sh', ['-c', 'command -v "$0"', program])).code !== 0)
      return `${program} is not installed (package ${owner})`;
  const command = hasFaults ? 'nft add table bridge probe' : 'ip link add probe type bridge';
  const probe = await runProgram('unshare', ['--net', '--mount', ...command.split(' ')]);
  return probe.code === 0 ? null : `\`${command}\` fails in a namespace: ${probe.stderr.trim()}`;
}

export class Lab {
  readonly folder: string;
  /** A folder that has the same path here and on every machine. Power cuts do not affect it. */
  readonly shared: string;
  readonly switch: Switch;
  readonly machines: readonly Machine[];
  readonly clients: readonly Place[];
  readonly #plan: Plan;
  #destroy: Undo = () => this.#remove();

  /** Creates a lab and boots its machines. */
  static async create(options: LabOptions): Promise<Lab> {
    const creator = identify(process.pid) as ProcessId;
    const plan: Plan = {
      clients: [],
      diskSize: '1G',
      visible: [],
      keep: false,
      ...options,
      creator,
    };
    const names = [...plan.machines, ...plan.clients];
    for (const [i, name] of names.entries())
      if (!/^(?!switch$|shared$)[a-z][a-z\d-]*$/.test(name) || names.indexOf(name) !== i)
        throw new Error(`"${name}" can't be the name of a machine or client, or is used twice`);
    await Lab.sweep();
    const folder = await mkdtemp(join(await realpath(tmpdir()), PREFIX));
    await chmod(folder, 0o755);
    await writeFile(join(folder, 'new.json'), JSON.stringify(plan));
    await rename(join(folder, 'new.json'), join(folder, PLAN_FILE));
    const lab = new Lab(folder);
    const building = lab.#build();
    lab.#destroy = cleanUpWith(() => building.catch(() => undefined).then(() => lab.#remove()));
    await building.catch(async (error: unknown) => {
      await lab.destroy();
      throw error;
    });
    return lab;
  }

  /** The labs that exist on this computer. */
  static async all(): Promise<Lab[]> {
    const parent = await realpath(tmpdir());
    const labs: Lab[] = [];
    for (const name of (await readdir(parent)).filter((one) => one.startsWith(PREFIX))) {
      try {
        // Any account can create a folder with such a name.
        if ((await lstat(join(parent, name))).uid === 0) labs.push(new Lab(join(parent, name)));
      } catch {
        // The lab is being created or destroyed.
      }
    }
    return labs;
  }

  /** Destroys the labs whose creator was killed. */
  static async sweep(): Promise<void> {
    for (const lab of await Lab.all()) {
      if (lab.#plan.keep || isAlive(lab.#plan.creator)) continue;
      // Another process may be doing the same.
      await lab.destroy().catch((error: Error) => console.error(`${lab.folder}: ${error.message}`));
    }
  }

  /** Opens a lab that exists, also one of another process. */
  constructor(folder: string) {
    const plan = JSON.parse(readFileSync(join(folder, PLAN_FILE), 'utf8')) as Plan;
    this.#plan = plan;
    this.folder = folder;
    this.shared = join(folder, 'shared');
    this.switch = new Switch(folder);
    const places = [...plan.machines, ...plan.clients].map(
      (name, i) => new Place(folder, this.switch, name, i + 1),
    );
    this.clients = places.splice(plan.machines.length);
    this.machines = places.map((place) => new Machine(folder, place, plan.diskSize, plan.visible));
  }

  machine(name: string): Machine {
    return named(this.machines, name, 'machine');
  }

  client(name: string): Place {
    return named(this.clients, name, 'client');
  }

  /** Drops what the other machines and the clients send to a TCP port of `machine`. */
  blockPort(machine: { address: string }, port: number): Promise<Undo> {
    return this.switch.block({ from: [...this.machines, ...this.clients], to: [machine], port });
  }

  /** Ends all processes in the lab, and removes its mounts, devices, namespaces and files. */
  destroy(): Promise<void> {
    return this.#destroy();
  }

  async #build(): Promise<void> {
    await mkdir(this.shared);
    await chmod(this.shared, 0o755);
    await this.switch.create();
    const hosts = this.machines.map((one) => `${one.address} ${one.hostname} ${one.name}\n`);
    await all([
      ...this.clients.map((client) => client.create()),
      ...this.machines.map(async (machine) => {
        await machine.setEtc('hosts', `127.0.0.1 localhost\n${hosts.join('')}`);
        // No name server runs there, so that a query is refused at once.
        await machine.setEtc('resolv.conf', `nameserver ${this.switch.address}\n`);
        await machine.wipe();
        await machine.boot();
      }),
    ]);
  }

  async #remove(): Promise<void> {
    // A program on the switch may be controlling the machines, or waiting for a frozen disk.
    for (const pid of this.switch.processes()) sendSignal(pid, 'SIGKILL');
    await all(this.machines.map((machine) => machine.destroy()));
    await all([...this.clients, this.switch].map((place) => place.remove()));
    await rm(this.folder, { recursive: true, force: true });
  }
}

/** Like Promise.all(), but nothing is still under way when it throws. */
async function all(work: Promise<void>[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}

function named<T extends { name: string }>(list: readonly T[], name: string, what: string): T {
  const found = list.find((one) => one.name === name);
  if (found === undefined)
    throw new Error(
      `the lab has no ${what} "${name}", only ${list.map((one) => one.name).join(', ')}`,
    );
  return found;
}
