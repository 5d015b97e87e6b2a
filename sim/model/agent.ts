/**
 * The agent of a simulated host. It runs the real code of the decider, the reporter, the lease and
 * the members. The consensus and the machine are models.
 */
import { usageWith } from '../../src/decide/group/testing/build.ts';
import { join } from 'node:path';
import { Decider } from '../../src/agent/leading/decider.ts';
import type { RecordAt } from '../../src/agent/documents.ts';
import { grantsFor, Leases } from '../../src/agent/host/lease.ts';
import { Reporter, type Sent } from '../../src/agent/status/reporter.ts';
import { rivalsOf } from '../../src/decide/group/lease.ts';
import type { LeaseGrant } from '../../src/model/report.ts';
import type { Engine } from '../../src/engine/find.ts';
import type { Step as LoggerStep } from '../../src/members/logger/next-step.ts';
import { LoggerRunner } from '../../src/members/logger/runner.ts';
import type { MemberEnvironment, Orders } from '../../src/members/orders.ts';
import type { Step as MemberStep } from '../../src/members/postgres/next-step.ts';
import type { GroupRequest } from '../../src/decide/group/request.ts';
import { pauseOf } from '../../src/members/paused.ts';
import { placeOf } from '../../src/common/place.ts';
import { MemberRunner } from '../../src/members/postgres/runner.ts';
import type { ClusterDocument } from '../../src/model/api.ts';
import type {
  Goal,
  GroupRecord,
  MaintenanceRequest,
  MemberRecord,
} from '../../src/model/record.ts';
import type { Account, GroupSpec, SecretsDocument } from '../../src/model/spec.ts';
import type { Account as OsAccount } from '../../src/system/account.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import type { EventDraft } from '../../src/system/event.ts';
import { Bell, Lifecycle, sleep } from '../../src/system/lifecycle.ts';
import type { Log } from '../../src/system/log.ts';
import { SimProcess } from '../kernel/process.ts';
import { RaftNode } from '../world/raft.ts';
import { writeRecord, writeSpec } from '../world/store.ts';
import type { World } from '../world/world.ts';
import { cephOrdersOf } from './ceph.ts';
import { imageVolumeOf, withImages } from './image-files.ts';
import { ModelImages } from './images.ts';
import { machineOf } from './machine.ts';
import { storageHostOf } from './storage-host.ts';
import { volumeOf } from './storage.ts';
import type { ReportRequest } from '../../src/contract/reports.ts';
import { otherReplicas } from '../../src/members/ports.ts';
import { withDerivedCommit } from '../world/topology.ts';

const CLUSTER = 'simulated';
const ENGINE: Engine = {
  major: 18,
  version: '18.0',
  bin: '/nowhere',
  source: 'folder',
  tools: new Set(),
};
const account = (user: string): Account => ({ user, password: '' });
const SECRETS: SecretsDocument = {
  superuser: account('postgres'),
  agent: account('pgorbit_agent'),
  replication: account('pgorbit_replication'),
  monitor: account('pgorbit_monitor'),
};
/** A placeholder: the simulated machine needs no operating system account. */
const NO_ACCOUNT = { user: null } as OsAccount;
/** How late a timer of a real agent may fire, in milliseconds. */
const LATE_MS = 100;

/** How long a read from the leading agent may take. */
const READ_MS = 2_000;

const NO_ADDRESSES: string[] = [];

type Runner = MemberRunner | LoggerRunner;
type Fields = { err?: Error & { code?: string } };

export class ModelAgent {
  readonly world: World;
  readonly host: string;
  readonly pid: number;
  /**
   * Whether the agent treats the lease as release 0.2.0 does: its answers have no grants, every answer
   * renews its leases, and it ends a primary in place of suspending it. All else is the present code.
   */
  readonly isOld: boolean;
  readonly process: SimProcess;
  readonly raft: RaftNode;
  readonly runners = new Map<string, Runner>();
  /** Null unless this is the storage host of a network volume. */
  readonly images: ModelImages | null;
  /** The documents that this agent knows to be committed. */
  readonly view = {
    cluster: null as { revision: number; document: ClusterDocument } | null,
    groups: new Map<string, RecordAt>(),
  };
  readonly #decider: Decider;
  readonly #reporter: Reporter;
  readonly #leases: Leases;
  readonly #leaseBell: Bell;
  readonly #life: Lifecycle;
  readonly #lives = new Map<string, Lifecycle>();
  #updating = Promise.resolve();
  #storing: (() => void) | null = null;
  readonly #log: Log;
  readonly #environment: Omit<MemberEnvironment, 'wake' | 'progressed' | 'lease'>;

  constructor(world: World, host: string) {
    this.world = world;
    this.host = host;
    this.pid = world.nextPid();
    this.isOld = world.old.has(host);
    const clock = new SimProcess(world.clock, host, true);
    this.process = clock;
    this.#leaseBell = new Bell(clock);
    this.#life = this.#newLife();
    this.#log = this.#newLog();
    this.raft = new RaftNode(world, host, clock, world.raftDisks.get(host)!, {
      learned: () => this.#learned(),
      led: (leadership) => {
        this.#decider.forget(leadership);
        this.#reporter.soon();
      },
    });
    const { rules } = world;
    const tell = ({ message }: EventDraft): void => world.trace(() => `${host}: ${message}`);
    this.#reporter = new Reporter({
      host,
      process: { pid: this.pid, started: this.pid },
      reports: () => [...this.runners.values()].map((runner) => runner.report()),
      leases: () => this.#leases.areNeeded,
      send: (id, request) => this.#send(id, request),
      onTaken: (sent, leases) => this.#taken(sent, leases),
      clock,
      log: this.#log,
    });
    this.#leases = new Leases({
      host,
      view: this.view,
      clock,
      catchUp: () => this.#catchUp(),
    });
    this.#decider = new Decider({
      store: {
        compareAndSet: (_, revision, value) => this.#set(revision, value as GroupRecord),
        leadership: () => ({
          leader: this.raft.leader,
          self: this.raft.self(),
          term: this.raft.term,
        }),
      },
      view: this.view,
      decide: world.decide,
      usage: (group) => usageWith(world.shares, this.view.groups.get(group)?.record ?? null),
      site: () => null,
      tell,
      log: this.#log,
      clock,
      unique: () => String(world.nextOperation()),
    });
    this.images = world.storage?.host === host ? new ModelImages(this) : null;
    const machine = machineOf(this);
    this.#environment = {
      ...(world.storage === null && world.ceph === null
        ? { machine, volume: volumeOf(this) }
        : {
            machine: withImages(this, machine),
            volume: imageVolumeOf(this),
            ...(world.storage && { storageHost: storageHostOf(this) }),
          }),
      account: NO_ACCOUNT,
      secrets: SECRETS,
      log: this.#log,
      tell,
      superseded: () => false,
      current: () => !rules.current || this.isCurrent,
    };
  }

  start(): void {
    this.process.deliver(() => {
      this.#learned();
      this.raft.start();
      this.#decider.start(this.#life);
      this.#reporter.start(this.#life);
      this.#life.run('watching the lease', () => this.#watchLease());
      this.#life.run('tidying up the images', async () => this.images?.keepTidy());
    });
  }

  /** Whether this agent's documents are at least as new as before it was started. */
  get isCurrent(): boolean {
    return this.raft.current && this.#storing === null;
  }

  /** The group's record as this agent knows it. */
  get record(): GroupRecord | null {
    return this.view.groups.get(this.world.group)?.record ?? null;
  }

  /** Waits for a random time between `least` and `most` milliseconds. */
  pause(most = 4, least = 0, signal?: AbortSignal): Promise<void> {
    const ms = this.world.random.int(least, most);
    return ms > 0 ? sleep(ms, signal, this.process) : Promise.resolve();
  }

  /** Waits until the host's disk does not hang. */
  async awaitDisk(): Promise<void> {
    while (this.world.disksHang.has(this.host)) await this.pause(LATE_MS, LATE_MS);
  }

  /** Begins an operation that a user requests. */
  operate(request: GroupRequest): void {
    this.#ask(request, () => this.#decider.operate(request));
  }

  maintain(request: MaintenanceRequest): void {
    this.#ask(request, () => this.#decider.maintain(request));
  }

  #ask(request: { kind: string }, accept: () => Promise<unknown>): void {
    this.#run(async () => {
      try {
        await accept();
        this.world.trace(() => `asked: ${JSON.stringify(request)}`);
      } catch (error) {
        if (!(error instanceof PgorbitError)) throw error;
        this.world.trace(() => `refused: ${request.kind}: ${error.message}`);
      }
    });
  }

  /** Changes the manifest. */
  apply(edit: (spec: GroupSpec) => GroupSpec): void {
    this.#run(() => this.raft.write(writeSpec((spec) => withDerivedCommit(edit(spec)))));
  }

  #run(work: () => Promise<unknown>): void {
    this.process.deliver(() => this.#begin('a request', work));
  }

  #begin(what: string, work: () => Promise<unknown>): void {
    this.world.clock.resumed = true;
    this.#life.run(what, async () => void (await work()));
  }

  #newLife(): Lifecycle {
    return new Lifecycle((error) => {
      this.world.clock.failure ??= error as Error;
    });
  }

  /** Logging an error without a `code` ends the simulation: it indicates a bug or a violation. */
  #newLog(): Log {
    const quiet = ({ err }: Fields): void => {
      if (err !== undefined && err.code === undefined) this.world.clock.failure ??= err;
    };
    const log = (fields: Fields, message: string): void => {
      quiet(fields);
      this.world.trace(() => `${this.host}: ${message}: ${fields.err?.message ?? ''}`);
    };
    return { debug: quiet, info: log, warn: log, error: log, child: () => this.#log };
  }

  /** Writes the record through Raft. A write that is reported as failed may still be committed. */
  async #set(
    revision: number,
    record: GroupRecord,
  ): Promise<{ ok: true; revision: number } | { ok: false; current: null }> {
    await this.pause(3);
    const written = await this.raft.write(
      writeRecord(revision, record, this.world.rules.compareAndSet),
    );
    return written ? { ok: true, revision: 0 } : { ok: false, current: null };
  }

  // ------------------------------------------------------------------ reports and the lease

  #send(id: number, request: ReportRequest): void {
    const { world, host } = this;
    const { leader } = this.raft;
    if (leader === null) return;
    world.network.datagram(host, leader, () => {
      const other = world.agents.get(leader);
      other?.process.deliver(() => {
        const known = other.raft.self();
        if (known) other.#decider.take(request);
        const leases = other.#decider.isNewest(request)
          ? grantsFor(other.view, request.reports)
          : [];
        const answer = { known, ...(!other.isOld && { leases }) };
        world.network.datagram(leader, host, () =>
          this.process.deliver(() => this.#reporter.answered(id, answer)),
        );
      });
    });
  }

  #taken(sent: Sent, leases: readonly LeaseGrant[] | undefined): void {
    const believesAll = this.isOld || !this.world.rules.grantNames;
    this.#begin('taking the leases', async () => {
      await this.#leases.answered(sent, believesAll ? grantsFor(this.view, sent.reports) : leases);
      this.#leaseBell.ring();
    });
  }

  /** A read of the consensus: asks the leader what is committed, and waits until that is here. */
  async #catchUp(): Promise<boolean> {
    const { world, host } = this;
    const { leader } = this.raft;
    let revision = Infinity;
    if (leader !== null)
      world.network.datagram(host, leader, () => {
        const other = world.agents.get(leader);
        other?.process.deliver(() => {
          const committed = other.raft.committed.record?.revision ?? 0;
          if (other.raft.self()) world.network.datagram(leader, host, () => (revision = committed));
        });
      });
    const end = world.clock.now + READ_MS;
    const isHere = (): boolean => (this.view.groups.get(world.group)?.revision ?? 0) >= revision;
    while (!isHere() && world.clock.now < end) await this.pause(30, 20);
    return isHere();
  }

  /** Makes the members act as soon as a lease begins or ends, and not only in their next round. */
  async #watchLease(): Promise<void> {
    for (const leased = new WeakSet<Runner>(); ;) {
      let next = Infinity;
      for (const [name, runner] of this.runners) {
        const left = this.#leases.of(this.world.group, name).leftIn(runner.member.orders.term);
        if (runner instanceof MemberRunner) runner.member.guard.renew();
        if (left > 0 !== leased.has(runner)) runner.look();
        if (left <= 0) leased.delete(runner);
        else leased.add(runner);
        if (left > 0) next = Math.min(next, left);
      }
      await this.#leaseBell.wait(next);
      await this.pause(LATE_MS);
    }
  }

  // ------------------------------------------------------------------ the members

  #learned(): void {
    // An agent applies only what it has stored.
    if (this.world.disksHang.has(this.host)) {
      this.#storing ??= this.process.after(LATE_MS, () => {
        this.#storing = null;
        this.#learned();
      });
      return;
    }
    const { spec, record } = this.raft.committed;
    this.view.cluster = { revision: spec.revision, document: clusterOf(this.world, spec.value) };
    if (record !== null)
      this.view.groups.set(this.world.group, { revision: record.revision, record: record.value });
    this.#updating = this.#updating.then(() => this.#update());
    this.#begin('updating the members', () => this.#updating);
    this.#decider.soon();
  }

  /** Like HostMembers.update(): brings the runners in line with the documents. */
  async #update(): Promise<void> {
    const { record } = this;
    const members = Object.values(record?.members ?? {}).filter(({ host }) => host === this.host);
    for (const member of members) await this.#obey(member, record!);
    for (const name of this.runners.keys())
      if (!members.some((member) => member.name === name)) await this.#end(name);
  }

  async #end(name: string): Promise<void> {
    this.runners.delete(name);
    await this.#lives.get(name)?.stop();
  }

  async #obey(member: MemberRecord, record: GroupRecord): Promise<void> {
    const { world, host } = this;
    const { name, role } = member;
    const spec = this.view.cluster!.document.spec.groups[world.group]!;
    const orders: Orders = {
      goal: this.#reduced(member.goal),
      term: record.term,
      record: member,
      pause: pauseOf(record, name),
      ...(record.restore?.member === name && { restore: { wanted: record.restore, home: '/' } }),
      spec,
      systemIdentifier: record.systemIdentifier,
      addresses: NO_ADDRESSES,
      replicas: otherReplicas(record, name),
      ...(!this.isOld && { rivals: rivalsOf(record, name) }),
      ...(world.ceph && { ceph: cephOrdersOf(world, record, name) }),
      engine: ENGINE,
    };
    const running = this.runners.get(name);
    // This may be a new member of the same name with another role, logger or replica.
    if (
      running !== undefined &&
      (!world.rules.runnerByRole || running instanceof LoggerRunner === (role === 'logger'))
    ) {
      running.obey(orders);
      return;
    }
    if (running !== undefined) await this.#end(name);
    const place = placeOf({
      home: join('/', host),
      volume: spec.storage === 'shared' ? '/volume' : null,
      kind: world.ceph ? 'ceph' : world.storage ? 'network' : 'shared',
      cluster: CLUSTER,
      clusterId: CLUSTER,
      group: world.group,
      member: name,
      host,
    });
    const lease = this.#leases.of(world.group, name);
    const runner = new (role === 'logger' ? WatchedLogger : WatchedMember)(
      place,
      {
        ...this.#environment,
        lease: world.rules.lease ? lease : { ...lease, leftIn: () => Infinity },
      },
      orders,
      () => this.#reporter.soon(),
    );
    runner.begins = (step) => {
      const { goal, term } = runner.member.orders;
      world.trace(() => `${name}: ${Object.values(step).join(' ')} (${goal.kind}, term ${term})`);
      world.hazard(this.process, name, step);
    };
    if (!world.rules.removeOnce && runner instanceof MemberRunner)
      Object.defineProperty(runner.member.memory, 'removed', { value: false });
    const life = this.#newLife();
    this.runners.set(name, runner);
    this.#lives.set(name, life);
    runner.start(life);
    this.#reporter.soon();
  }

  /** Returns the goal without the conditions whose safety rules are switched off. */
  #reduced(goal: Goal): Goal {
    const { catchUp, wholeWal } = this.world.rules;
    if (goal.kind !== 'promote' || (catchUp && wholeWal)) return goal;
    return {
      ...goal,
      catchUp: catchUp ? goal.catchUp : null,
      atLeast: wholeWal ? goal.atLeast : null,
    };
  }
}

type Taken<S> = Exclude<S, { do: 'nothing' }>;
type Begins = (step: { do: string; as?: 'primary' | 'standby' }) => void;

/** This runner and WatchedLogger call `begins` at the start of each step. */
class WatchedMember extends MemberRunner {
  begins: Begins = () => undefined;
  protected override take(...[step, signal]: [Taken<MemberStep>, AbortSignal]): Promise<void> {
    this.begins(step);
    return super.take(step, signal);
  }
}
class WatchedLogger extends LoggerRunner {
  begins: Begins = () => undefined;
  protected override take(...[step, signal]: [Taken<LoggerStep>, AbortSignal]): Promise<void> {
    this.begins(step);
    return super.take(step, signal);
  }
}

const documents = new WeakMap<GroupSpec, ClusterDocument>();

/** The cluster's document with this group. */
function clusterOf({ addresses }: World, spec: GroupSpec): ClusterDocument {
  let document = documents.get(spec);
  if (document === undefined) {
    const hosts = Object.fromEntries(
      Object.entries(addresses).map(([name, address]) => [name, { name, address, port: null }]),
    );
    document = {
      id: CLUSTER,
      manifest: '',
      stopped: false,
      spec: {
        cluster: CLUSTER,
        engine: { kind: 'postgres', version: 18, bin: null },
        hosts,
        volumes: {},
        groups: { [spec.name]: spec },
      },
    };
    documents.set(spec, document);
  }
  return document;
}
