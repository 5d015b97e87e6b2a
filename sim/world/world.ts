/** The simulated world of one group: clock, network, disks and agents. */
import type { Decision, DecisionInput } from '../../src/decide/group/context.ts';
import { decideGroup } from '../../src/decide/group/decide.ts';
import type { Goal, GroupRecord } from '../../src/model/record.ts';
import type { GroupSpec } from '../../src/model/spec.ts';
import { ImageKeeper, type KeeperOptions } from '../../src/volume/network/keeper.ts';
import { Invariants } from '../check/invariants.ts';
import { Clock } from '../kernel/clock.ts';
import type { SimProcess } from '../kernel/process.ts';
import { Prng } from '../kernel/prng.ts';
import { ModelAgent } from '../model/agent.ts';
import { Ceph } from './ceph.ts';
import { Disks } from './disks.ts';
import { StorageMachine } from './images.ts';
import { Network } from './network.ts';
import type { RaftDisk } from './raft.ts';
import { Store } from './store.ts';
import { ALL_RULES, type Rules } from './switches.ts';
import type { Topology } from './topology.ts';

/** How long an agent needs after a start or a pause to check its members and act, in ms. */
const ATTENTIVE_MS = 500;

export interface WorldOptions {
  seed: number;
  rules?: Partial<Rules>;
  /** Whether some agents are of release 0.2.0. */
  mixed?: boolean;
  /** Wraps the decider, to remove a rule from it. */
  decide?: (input: DecisionInput) => Decision;
  /** Makes the keeper of the images, with a rule removed from it. */
  keeper?: (options: KeeperOptions) => ImageKeeper;
  /** Called with each line of the trace. */
  trace?: ((line: string) => void) | null;
}

/** Called at the start of each step, so that faults can be injected during the step. */
export type Hazard = (
  agent: SimProcess,
  member: string,
  step: { do: string; as?: 'primary' | 'standby' },
) => void;

export class World {
  readonly group = 'main';
  readonly clock = new Clock();
  readonly random: Prng;
  readonly rules: Rules;
  readonly hosts: readonly string[];
  /** The hosts whose agents vote on the cluster's state. */
  readonly voters: readonly string[];
  /** The hosts on which members are placed. */
  readonly memberHosts: readonly string[];
  /** The storage host; null unless the group is on a network volume. */
  readonly storage: StorageMachine | null;
  /** Null unless the group is on Ceph. */
  readonly ceph: Ceph | null;
  readonly keeper: (options: KeeperOptions) => ImageKeeper;
  readonly network: Network;
  readonly disks = new Disks();
  readonly invariants: Invariants;
  readonly store: Store;
  readonly decide: (input: DecisionInput) => Decision;
  readonly agents = new Map<string, ModelAgent>();
  readonly raftDisks = new Map<string, RaftDisk>();
  readonly addresses: Record<string, string>;
  readonly shares: Record<string, number> = {};
  /** Members whose server cannot start, and members that cannot be copied. */
  readonly startsFail = new Set<string>();
  readonly copiesFail = new Set<string>();
  /** Members whose disk is full. */
  readonly disksFull = new Set<string>();
  /** Hosts whose disk hangs, and when the disk of each host last ceased to hang. */
  readonly disksHang = new Set<string>();
  readonly disksMendedAt = new Map<string, number>();
  /** Hosts whose next agent behaves like one of release 0.2.0. */
  readonly old: Set<string>;
  /** The same at the start of the run. Their servers may have no watchdog. */
  readonly startedOld: ReadonlySet<string>;
  /** Hosts without power, and hosts with slow disks. */
  readonly off = new Set<string>();
  readonly slow = new Set<string>();
  /** Hosts without power that stay so, also after the faults have ended. */
  readonly lost = new Set<string>();
  /** Whether a disk has gone back in time in this run. */
  reverted = false;
  hazard: Hazard = () => {};
  /** False after the faults have ended. */
  troubled = true;
  /** Called when a record has been decided, before any member acts on it. */
  onRecord: (record: GroupRecord) => void = () => {};
  readonly #trace: ((line: string) => void) | null;
  #pids = 0;
  #operations = 0;

  constructor(options: WorldOptions, { spec, hosts, voters, memberHosts, storageHost }: Topology) {
    this.random = new Prng(options.seed, 'world');
    this.rules = { ...ALL_RULES, ...options.rules };
    this.hosts = hosts;
    const releases = new Prng(options.seed, 'releases');
    this.old = new Set(options.mixed ? hosts.filter(() => releases.chance(0.6)) : []);
    this.startedOld = new Set(this.old);
    this.voters = voters;
    this.memberHosts = memberHosts;
    this.storage = storageHost && new StorageMachine(this, storageHost);
    this.ceph = spec.isOnCeph ? new Ceph(this) : null;
    this.keeper = options.keeper ?? ((given) => new ImageKeeper(given));
    this.addresses = Object.fromEntries(hosts.map((host) => [host, '127.0.0.1']));
    this.network = new Network(this.clock, new Prng(options.seed, 'network'), () =>
      [...this.agents.values()]
        .filter(({ isOld, process }) => !isOld && process.alive && !process.frozen)
        .map(({ host }) => host),
    );
    this.decide = options.decide ?? decideGroup;
    this.#trace = options.trace ?? null;
    this.store = new Store(spec, (record) => {
      this.invariants.recordWritten(record);
      this.onRecord(record);
      this.trace(
        () =>
          `record: term ${record.term}, primary ${record.primary}, promotion ${JSON.stringify(record.promotion)}, operation ${JSON.stringify(record.operation)}, voters ${record.voters.join()}${record.voterChange === null ? '' : ` -> ${record.voterChange.to.join()} at ${record.voterChange.lsn}`}, ${Object.values(
            record.members,
          )
            .map(
              (one) =>
                `${one.name}:${one.goal.kind}/${one.incarnation}/${one.restarts}${one.joined ? '' : '?'}`,
            )
            .join(' ')}`,
      );
    });
    this.invariants = new Invariants(this);
    const { documents } = this.store;
    for (const host of hosts)
      this.raftDisks.set(host, {
        term: 0,
        vote: null,
        last: { term: 0, index: 0, documents },
        committed: documents,
        committedDurably: documents,
      });
    for (const host of hosts) this.startAgent(host);
  }

  trace(line: () => string): void {
    this.#trace?.(`${(this.clock.now / 1000).toFixed(3).padStart(9)} ${line()}`);
  }

  get spec(): GroupSpec {
    return this.store.documents.spec.value;
  }

  nextPid(): number {
    return ++this.#pids;
  }

  nextOperation(): number {
    return ++this.#operations;
  }

  /** Whether the process of an agent or a server is alive. */
  isAlive(pid: number): boolean {
    return (
      this.disks.servers.some((server) => server.pid === pid) ||
      [...this.agents.values()].some((agent) => agent.pid === pid && agent.process.alive)
    );
  }

  /** How long an fsync takes, in ms. */
  fsyncMs(host: string): number {
    return this.slow.has(host) ? this.random.int(50, 600) : this.random.int(1, 3);
  }

  /**
   * Whether the agent of a host and its disk work, and it has had enough time to check its members since its start
   * or last pause.
   */
  attended(host: string): boolean {
    const process = this.agents.get(host)?.process;
    return (
      process !== undefined &&
      !this.disksHang.has(host) &&
      this.clock.now - (this.disksMendedAt.get(host) ?? -Infinity) > ATTENTIVE_MS &&
      process.attentiveFor() > ATTENTIVE_MS &&
      this.clock.now - process.startedAt > ATTENTIVE_MS
    );
  }

  /** The newest record that the agent of a host knows. */
  viewOf(host: string): GroupRecord | null {
    return this.agents.get(host)?.record ?? null;
  }

  /** The member's goal as its agent knows it. */
  goalOf(member: string): Goal['kind'] | null {
    for (const agent of this.agents.values()) {
      const runner = agent.runners.get(member);
      if (runner !== undefined) return runner.member.orders.goal.kind;
    }
    return null;
  }

  /** The agent that is the leader, if any. */
  leader(): ModelAgent | undefined {
    return [...this.agents.values()].find(
      (agent) => agent.process.alive && !agent.process.frozen && agent.raft.self(),
    );
  }

  /** Starts the agent of a host unless it is already running or the host has no power. */
  startAgent(host: string): void {
    if (this.off.has(host) || this.agents.get(host)?.process.alive) return;
    const agent = new ModelAgent(this, host);
    this.agents.set(host, agent);
    agent.start();
  }
}
