/**
 * Runs the members of this host. Each member has a runner: a loop that brings the member to the
 * goal in its orders. This file derives those orders from the cluster's documents.
 */
import { LostClients } from '../../engine/lost-clients.ts';
import type { DetachedStandby, GroupStatus, StatusDocument } from '../../model/api.ts';
import { detachingError, mustBeFree, secretsAfter } from './detaching.ts';
import { PgorbitError, type ErrorReport } from '../../system/errors.ts';
import { hasOneHost, Leases } from './lease.ts';
import { rivalsOf } from '../../decide/group/lease.ts';
import { FRESH_MS } from '../../decide/group/context.ts';
import type { HostVolumes } from './volumes.ts';
import { isIP } from 'node:net';
import { dirname } from 'node:path';
import type { Engine } from '../../engine/find.ts';
import { engineOf } from '../../model/upgrade.ts';
import { HostEngines } from './engines.ts';
import { memberTls } from './member-tls.ts';
import { LoggerRunner } from '../../members/logger/runner.ts';
import { MACHINE } from '../../members/machine.ts';
import type { Goal, GroupRecord, MemberRecord, WalPosition } from '../../model/record.ts';
import type { MemberReport, DrillCheck, DrillResult, ClusterRef } from '../../model/report.ts';
import type { ClusterSpec, GroupSpec, Role } from '../../model/spec.ts';
import type { Orders } from '../../members/orders.ts';
import { clearDrill, drill } from '../../members/postgres/drill.ts';
import { detachmentFrom } from '../../members/postgres/detachment.ts';
import { detach, type DetachWish } from '../../members/postgres/steps/detach.ts';
import { cephOrders, ordersInRecord, stopsItsPrimary } from './record-orders.ts';
import type { Place } from '../../common/place.ts';
import { placeIn } from '../../common/storage.ts';
import { volumeOf, volumeSpecOf } from '../../decide/group/on-volume.ts';
import type { LocalMember } from '../../members/postgres/views/feed.ts';
import { agentDir } from '../../system/home.ts';
import { ROLES, runDetached, type HostedMember } from './roles.ts';
import { reach } from '../../system/reach.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { same } from '../../system/same.ts';
import { rotateMemberLogs } from '../../engine/logging.ts';
import { LOGS } from '../../manifest/defaults.ts';
import { HostSizing } from '../../common/sizing.ts';
import type { Volume } from '../../volume/volume.ts';
import type { HostOptions } from './options.ts';
import { knownIps } from '../../system/addresses.ts';
import { otherReplicas } from '../../members/ports.ts';
import type { StorageHost } from '../../model/images.ts';
import { attachmentsDir } from '../../volume/network/attachment.ts';
import type { RpcClient } from '../../common/rpc/client.ts';
import { storageHostAt } from './storage-host.ts';
import { lacking } from '../../contract/release.ts';
import { admitsHosts, routedRules } from '../../engine/routed-rules.ts';
import type { Inspector } from '../../members/postgres/top/inspector.ts';
import { keepMemberReserve } from './reserves.ts';
import { archivedBySlot } from './upkeep.ts';

/** How long a call waits for the runner of a member, because the agent may just have started. */
const BEGIN_MS = 10_000;
const BEGIN_POLL_MS = 50;
const ROTATE_EVERY_MS = 10_000;

export interface HostMembersOptions extends HostOptions {
  volumes: HostVolumes;
  clientOf: (host: string) => RpcClient;
  /** Called when a member's report has changed. */
  onReport: () => void;
  /** Called when `suspended` or `guarded` has changed. */
  onSuspended: () => void;
  /** Milliseconds since this agent sent the newest report that a leading agent acknowledged. */
  acknowledgedMsAgo: () => number;
  /** Resolves with true once the view has all that was committed before the call. */
  catchUp: () => Promise<boolean>;
  /** True while a new agent may wait for its first lease longer than usual. */
  excused: () => boolean;
  /** True if the other site has become the primary site, and the documents do not say so yet. */
  superseded: () => boolean;
  /** Resolves when it is known on which addresses a server has to listen. */
  placed: () => Promise<void>;
  /** The last status that the leading agent has sent; null if there is none yet. */
  status: () => StatusDocument | null;
}

/**
 * Whether the runner matches the member's role. A member may have been removed, and another one
 * with the same name and another role added, before this host heard of the removal.
 */
const isFor = ({ role, owner }: Running, member: MemberRecord): boolean =>
  owner !== null || ROLES[role] === ROLES[member.role];

/** When the cluster is stopped, a member that is to be removed is still removed. */
const goalOf = ({ goal }: MemberRecord, stopped: boolean): Goal =>
  stopped && goal.kind !== 'remove' ? { kind: 'stop' } : goal;

/** A name that no lookup has found yet is left out, and so is `localhost`, which is always admitted. */
function resolved(addresses: readonly string[]): Pick<Orders, 'addresses' | 'ips'> {
  const found = addresses.flatMap((one) =>
    knownIps(one).length > 0 ? [[one, knownIps(one)] as const] : [],
  );
  const all = [...addresses.filter((one) => isIP(one) !== 0), ...found.flatMap(([, ips]) => ips)];
  return { addresses: [...new Set(all)].sort(), ips: Object.fromEntries(found) };
}

interface Running extends HostedMember {
  role: Role;
  place: Place;
  /** The Unix socket directory; null if there is none or PostgreSQL's account can't reach it. */
  socketDir: string | null;
  /** Whether the lease was valid when watchLease() last checked it. */
  leased: boolean;
  /**
   * The error of a member that has begun to detach, but has not finished; otherwise null. Such a
   * member is only stopped or removed here, because its data may already belong to the other
   * cluster.
   */
  leaves: ErrorReport | null;
  life: Lifecycle;
}

const notHere = (group: string, name: string, host: string): PgorbitError =>
  new PgorbitError('no-such-member', `${name} of group ${group} does not run on ${host}`);

export class HostMembers {
  readonly #options: HostMembersOptions;
  readonly #lostClients = new LostClients();
  readonly #running = new Map<string, Running>();
  readonly leases: Leases;
  /** The groups whose primary is suspended on this host. */
  suspended: string[] = [];
  /** By `GROUP/MEMBER`: the process IDs of the postmasters here that have a watchdog. */
  guarded: Record<string, number> = {};
  readonly #engines: HostEngines;
  readonly #sizing = new HostSizing();
  #updating: Promise<void> = Promise.resolve();
  #stopped = false;
  #current = false;
  /** How far each group's WAL is archived, by slot, as the leading agent last reported. */
  readonly #archived = new Map<string, Map<string, WalPosition>>();
  #agents: StatusDocument['agents'] = [];
  readonly #drills = new Set<string>();
  /** Aborts detachments and drills when the agent stops. */
  readonly #detaching = new AbortController();
  /** The last detachment of each member. A repeated request waits for it before it starts. */
  readonly #detachments = new Map<string, Promise<unknown>>();

  constructor(options: HostMembersOptions) {
    this.#options = options;
    this.#engines = new HostEngines(options);
    this.leases = new Leases({ ...options, clock: MACHINE.clock });
  }

  /** The engine of the manifest; null if no member of this host uses it. */
  get engine(): Engine | null {
    return this.engineOf('');
  }

  /** Like `engine`, but a major upgrade changes it first. */
  engineOf(group: string): Engine | null {
    const { cluster, groups } = this.#options.view;
    return (
      cluster && this.#engines.known(engineOf(cluster.document.spec, groups.get(group)?.record))
    );
  }

  loggers(): LoggerRunner[] {
    return [...this.#running.values()].flatMap(({ runner }) =>
      runner instanceof LoggerRunner ? [runner] : [],
    );
  }

  /** The running members that have not loaded the certificates of their orders. */
  pendingReloads(): string[] {
    return [...this.#running.values()]
      .filter(({ runner, postgres }) =>
        runner instanceof LoggerRunner
          ? runner.member.needsReload
          : postgres?.configurator.hasStaleCredentials === true,
      )
      .map(({ place }) => place.member);
  }

  reports(): MemberReport[] {
    return [...this.#running.values()].map(({ runner, leaves, place }) => {
      const error = leaves ?? this.#options.view.obstacle(place.group);
      return error === null ? runner.report() : { ...runner.report(), error };
    });
  }

  #reported(): void {
    this.#options.onReport();
    this.#tellRouters();
  }

  #tellRouters(): void {
    const suspended = [...this.#running.values()].flatMap(({ postgres, place }) =>
      postgres?.suspension.isOn === true ? place.group : [],
    );
    const guarded: Record<string, number> = {};
    for (const [key, { postgres }] of this.#running)
      if (postgres?.guard.pid != null) guarded[key] = postgres.guard.pid;
    if (same(suspended, this.suspended) && same(guarded, this.guarded)) return;
    this.guarded = guarded;
    this.suspended = suspended;
    this.#options.onSuspended();
  }

  places(): Place[] {
    return [...this.#running.values()].map(({ place }) => place);
  }

  /** The members of this host whose servers have finished starting. */
  listening(): { member: string; pid: number; port: number }[] {
    return this.reports().flatMap(({ group, member, pid, state }) => {
      const port = this.#options.view.groups.get(group)?.record.members[member]?.port;
      const isUp = state === 'running' || state === 'streaming' || state === 'catching-up';
      return isUp && pid !== null && port !== undefined ? [{ member, pid, port }] : [];
    });
  }

  /**
   * The data directories of the PostgreSQL servers that run on this host. A data directory that is
   * still being copied is left out, because no file may be added to it.
   */
  dataFolders(): LocalMember[] {
    return [...this.#running.values()]
      .filter(({ postgres }) => postgres !== null && postgres.server.postmaster !== null)
      .map(({ place }) => ({ group: place.group, member: place.member, dataDir: place.dataDir }));
  }

  /**
   * The folder of the member's Unix socket, as PostgreSQL's account reaches it; null if the member
   * has none on this host.
   */
  socketDirOf(group: string, member: string): string | null {
    return this.#running.get(`${group}/${member}`)?.socketDir ?? null;
  }

  /** Null unless the member's server answers. One that hangs would keep a process for each attempt. */
  inspectorOf(group: string, member: string): Inspector | null {
    const postgres = this.#running.get(`${group}/${member}`)?.postgres;
    return postgres?.observation && !postgres.suspension.isOn ? postgres.observer.inspector : null;
  }

  /** The detached members of this host, and the clusters to which their data belong now. */
  detached(): { group: string; member: string; owner: ClusterRef }[] {
    return [...this.#running.values()].flatMap(({ owner, place: { group, member } }) =>
      owner === null ? [] : [{ group, member, owner }],
    );
  }

  /** This is no part of the upkeep, whose statements may wait for the locks of such clients. */
  async disconnectLostClients(): Promise<void> {
    const servers = [...this.#running.values()].flatMap(({ postgres }) =>
      postgres?.server.pid == null
        ? []
        : { pid: postgres.server.pid, port: postgres.orders.record.port },
    );
    const pids = await this.#lostClients.disconnect(servers);
    if (pids.length > 0)
      this.#options.log.info({ pids }, 'the connections of backends to a lost machine were closed');
  }

  /** Runs the periodic upkeep of all members. No step towards a member's goal waits for it. */
  async runUpkeep(): Promise<void> {
    await Promise.all(
      [...this.#running].map(async ([key, { upkeep }]) => {
        try {
          await upkeep();
        } catch (error) {
          this.#options.log.warn(
            { err: error, member: key },
            'the maintenance of the member failed',
          );
        }
      }),
    );
  }

  /** Records how far each group's WAL is archived, and the agents' releases, from the leading agent's status. */
  noteStatus({ groups, agents }: StatusDocument): void {
    this.#agents = agents;
    for (const group of groups)
      this.#archived.set(
        group.name,
        archivedBySlot(group, this.#options.view.groups.get(group.name)?.record),
      );
  }

  /** Called once this agent has caught up with the cluster's state: the runners may now act. */
  nowCurrent(): void {
    this.#current = true;
    this.look();
  }

  /** Wakes all runners: something has changed on which all members depend. */
  look(): void {
    for (const { runner } of this.#running.values()) runner.look();
  }

  /**
   * Checks the lease, and wakes the runners whose lease has begun or expired, so that they act at
   * once and not only in their next round.
   * @returns the milliseconds until the next lease expires; Infinity if no member has one
   */
  watchLease(): number {
    let left = Infinity;
    for (const running of this.#running.values()) {
      const { environment, orders } = running.postgres ?? {};
      const leftHere = environment?.lease.leftIn(orders?.term ?? 0) ?? 0;
      const leased = leftHere > 0;
      if (leased) left = Math.min(left, leftHere);
      running.postgres?.guard.renew();
      if (leased === running.leased) continue;
      running.leased = leased;
      running.runner.look();
    }
    this.#tellRouters();
    return left;
  }

  /** Starts, updates and stops runners to match the documents. Calls run one after the other. */
  update(): Promise<void> {
    this.#updating = this.#updating.then(() => this.#update());
    return this.#updating;
  }

  async #update(): Promise<void> {
    const { view, host, log } = this.#options;
    if (this.#stopped || view.cluster === null || view.secrets === null) return;
    const { spec, stopped } = view.cluster.document;
    const wanted = new Set<string>();
    for (const { record } of view.groups.values()) {
      for (const member of Object.values(record.members)) {
        if (member.host !== host) continue;
        const key = `${record.group}/${member.name}`;
        wanted.add(key);
        try {
          await this.#obey(key, spec, record, member, stopped);
        } catch (error) {
          log.error({ err: error, member: member.name }, 'the member cannot be run');
          this.#options.tell({
            level: 'error',
            kind: 'member-error',
            group: record.group,
            member: member.name,
            message: `${member.name} cannot be run on ${host}: ${(error as Error).message}`,
          });
        }
      }
    }
    for (const [key, { life }] of this.#running) {
      if (wanted.has(key)) continue;
      this.#running.delete(key);
      await life.stop();
    }
  }

  async #obey(
    key: string,
    spec: ClusterSpec,
    record: GroupRecord,
    member: MemberRecord,
    stopped: boolean,
  ): Promise<void> {
    const { cluster, groups } = this.#options.view;
    const group = spec.groups[record.group] ?? cluster?.document.leaving?.[record.group];
    if (group === undefined) return;
    const engine = await this.#engines.find(engineOf(spec, record));
    if (!this.#running.has(key)) await this.#options.placed();
    const routed = routedRules(spec, group);
    const volume = volumeSpecOf(spec, group, member);
    const tls = memberTls(
      this.#options,
      group,
      spec.hosts[member.host]?.address ?? '',
      engine.major,
      routed,
    );
    // The coordinators of such an agent show no certificate.
    const lacksWay = Object.entries(this.#options.view.agents ?? {}).some(
      ([host, { release }]) =>
        release != null && lacking([{ host, release }], 'strict-access').length > 0,
    );
    const byCertificate = routed?.byCertificate === true && tls.server !== null && !lacksWay;
    const orders: Orders = {
      engine,
      goal: goalOf(member, stopped),
      ...ordersInRecord(record, member, this.#options.home),
      ...(record.slots?.term === record.term && { inheritedSlots: record.slots.inherited }),
      ...(stopped && { isClusterStopped: true }),
      ...(stopped &&
        stopsItsPrimary(group, record, this.#options.status()) && { awaitsPrimary: true }),
      spec: group,
      systemIdentifier: record.systemIdentifier,
      ...resolved([
        ...Object.values(spec.hosts).map((one) => one.address),
        ...(this.#options.view.site?.document.peer.addresses ?? []),
      ]),
      replicas: otherReplicas(record, member.name),
      ...(this.#options.view.site === null && { rivals: rivalsOf(record, member.name) }),
      ...(this.#options.view.site?.document.role === 'primary' &&
        this.#options.view.site.document.handOver !== null && { leavesSite: true }),
      ...(this.#options.view.awaitsCutOff(record.group) && { keepsClientsOut: true }),
      ...(hasOneHost(this.#options.view) && { isOnlyHost: true }),
      tls,
      ...(spec.strictAccess && { strict: { admitsHosts: admitsHosts(spec, byCertificate) } }),
      ...(routed && { routed }),
      ...(volume?.kind === 'ceph' && { ceph: cephOrders(volume, record, member.name) }),
    };
    if (record.copyOf !== undefined && member.goal.kind === 'create') {
      const gtm = groups.get(record.copyOf)?.record;
      orders.origin = gtm?.members[gtm.primary ?? ''] ?? null;
    }
    const running = this.#running.get(key);
    if (running?.leaves != null) orders.goal = goalOf(member, true);
    if (running !== undefined && isFor(running, member)) {
      orders.sizing = await this.#sizing.of(spec, group, running.place);
      this.#tellSecrets(running);
      running.runner.obey(orders);
      return;
    }
    if (running !== undefined) {
      this.#running.delete(key);
      await running.life.stop();
    }
    const { account, view, log, tell } = this.#options;
    if (view.cluster === null || view.secrets === null) return;
    const { place, ...storage } = await this.#settle(spec, view.cluster.document.id, group, member);
    orders.sizing = await this.#sizing.of(spec, group, place);
    const shown = (): GroupStatus | undefined =>
      this.#options.status()?.groups.find(({ name }) => name === record.group);
    const environment = {
      machine: MACHINE,
      account,
      ...storage,
      secrets: view.secrets,
      log: log.child({ member: member.name }),
      tell,
      lease: this.leases.of(record.group, member.name),
      superseded: this.#options.superseded,
      replaced: (term: number) => (shown()?.term ?? 0) > term && shown()?.primary !== member.name,
      others: () => shown()?.members.filter(({ name }) => name !== member.name) ?? [],
      current: () => this.#current && view.obstacle(record.group) === null,
    };
    const detached = await detachmentFrom(place);
    // A standby that did not finish detaching continues as a member of this cluster. This is safe,
    // because a standby takes no part in elections.
    const leaves =
      detached !== null && !detached.done && member.role !== 'standby'
        ? detachingError(member.name, detached.owner)
        : null;
    if (leaves !== null) {
      orders.goal = goalOf(member, true);
      tell({
        level: 'warning',
        kind: 'detaching',
        group: record.group,
        member: member.name,
        message: `${leaves.message}: ${leaves.hint}`,
      });
    }
    const options = {
      place,
      environment,
      orders,
      onReport: () => this.#reported(),
      archived: () => this.#archived.get(record.group) ?? new Map(),
      agents: () => this.#agents,
    };
    const charge = detached?.done
      ? runDetached(options, detached.owner)
      : ROLES[member.role](options);
    // Remove the copy that a drill (a trial promotion) left behind if its agent was killed.
    if (charge.postgres !== null && member.role === 'standby') await clearDrill(charge.postgres);
    const socketDir =
      charge.postgres === null
        ? null
        : await reach(place.socketDir, account.user).catch(() => null);
    const life = new Lifecycle((error, what) =>
      log.error({ err: error, what }, 'a member failed in the background'),
    );
    life.every(ROTATE_EVERY_MS, 'log rotation', async () => {
      const { logs = LOGS } = view.cluster?.document.spec.groups[group.name] ?? group;
      const pid = charge.postgres?.server.pid ?? null;
      await rotateMemberLogs(
        place.logFile,
        logs,
        pid === null ? null : { pid, user: account.user },
      );
    });
    keepMemberReserve(life, place, agentDir(this.#options.home, place.cluster, place.host));
    charge.runner.start(life);
    const { role } = member;
    this.#running.set(key, { ...charge, role, place, socketDir, leased: false, leaves, life });
    // The answer to this report has the member's first lease.
    this.#reported();
  }

  /** Passes changed passwords to the runner. They change when a host is removed. */
  #tellSecrets({ runner }: Running): void {
    const { secrets } = this.#options.view;
    if (secrets !== null) runner.useSecrets?.(secrets);
  }

  /**
   * Detaches a member, which becomes the first member of the cluster `owner`. A standby may always
   * detach, another member only if this cluster has lost its majority. The member's runner is
   * stopped meanwhile. If the detachment fails before the promotion, the member continues as
   * before.
   * @throws `no-such-member`, `usage` if the member can't detach, `unsafe`, and the errors of its
   * server
   */
  detach(
    group: string,
    name: string,
    owner: ClusterRef,
    wish: DetachWish = {},
  ): Promise<DetachedStandby> {
    const key = `${group}/${name}`;
    const earlier = this.#detachments.get(key) ?? Promise.resolve();
    const detachment = earlier.then(() => this.#detach(group, name, owner, wish));
    this.#detachments.set(
      key,
      detachment.catch(() => undefined),
    );
    return detachment;
  }

  async #detach(
    group: string,
    name: string,
    owner: ClusterRef,
    wish: DetachWish,
  ): Promise<DetachedStandby> {
    this.#detaching.signal.throwIfAborted();
    const key = `${group}/${name}`;
    const running = await this.#begun(group, name);
    if (running === undefined) throw notHere(group, name, this.#options.host);
    const { place, postgres, owner: present, life } = running;
    const { cluster, secrets } = this.#options.view;
    const record = this.#options.view.groups.get(group)?.record;
    const member = record?.members[name];
    // This can't happen: a member is started only after all three are known.
    if (cluster === null || secrets === null || member === undefined)
      throw new PgorbitError('internal', `${name} is running, but its cluster has no record of it`);
    if (postgres === null && present === null)
      throw new PgorbitError('usage', `${name} is a ${member.role}: it has no data`);
    if (postgres !== null) {
      await mustBeFree(
        this.#options.view,
        group,
        member,
        () => this.#options.acknowledgedMsAgo() < FRESH_MS,
        this.#detaching.signal,
      );
      await life.stop();
      try {
        await detach(
          postgres,
          {
            owner,
            ...wish,
            primary: record?.primary === name,
            replication: secretsAfter(secrets, member.role, owner).replication,
          },
          this.#detaching.signal,
        );
      } finally {
        await postgres.release();
        this.#running.delete(key);
        await this.update();
      }
    }
    const detached = await detachmentFrom(place);
    if (detached === null || detached.owner.cluster !== owner.cluster) {
      throw new PgorbitError(
        'unsafe',
        `${name} became the cluster ${detached?.owner.cluster ?? ''} before`,
        { hint: `pgorbit promote ${name} --as ${detached?.owner.cluster ?? ''}` },
      );
    }
    return {
      detached,
      major: (await this.#engines.find(engineOf(cluster.document.spec, record))).major,
      secrets: secretsAfter(secrets, member.role, detached.owner),
      dir: place.dir,
      inHome: place.dir.startsWith(`${place.homeDir}/`),
    };
  }

  /**
   * Waits for the runner of a member: an agent that has just started may not run the member yet, or
   * may not have the newest documents.
   */
  async #begun(group: string, name: string): Promise<Running | undefined> {
    const { host, view } = this.#options;
    for (
      const end = performance.now() + BEGIN_MS;
      ;
      await sleep(BEGIN_POLL_MS, this.#detaching.signal)
    ) {
      const running = this.#running.get(`${group}/${name}`);
      const elsewhere =
        view.cluster !== null &&
        view.cluster.document.spec.groups[group]?.members[name]?.host !== host;
      if (running !== undefined || elsewhere || this.#stopped || performance.now() > end)
        return running;
    }
  }

  /**
   * Rehearses the promotion of a standby on a copy of its data. Only one drill of a standby can run
   * at a time.
   * @throws `no-such-member`, `usage`, `unsafe`, `state-conflict` while another drill of the
   * standby runs, and the errors of drill()
   */
  async drill(
    group: string,
    name: string,
    checks: readonly DrillCheck[],
    database: string,
    signal: AbortSignal,
  ): Promise<DrillResult> {
    const key = `${group}/${name}`;
    const postgres = this.#running.get(key)?.postgres ?? null;
    if (postgres === null) throw notHere(group, name, this.#options.host);
    if (postgres.orders.record.role !== 'standby')
      throw new PgorbitError('usage', `${name} is not a standby`);
    if (postgres.observation?.inRecovery !== true)
      throw new PgorbitError('unsafe', `${name} does not run: there is nothing to copy`, {
        hint: '`pgorbit status` shows how far it is',
      });
    if (this.#drills.has(key))
      throw new PgorbitError('state-conflict', `a drill of ${name} is under way`, {
        hint: 'wait until it has ended',
      });
    this.#drills.add(key);
    try {
      const result = await drill(
        postgres,
        checks,
        database,
        AbortSignal.any([signal, this.#detaching.signal]),
      );
      postgres.tell({
        level: 'info',
        kind: 'drill',
        message: `a copy of ${name} accepted writes after ${result.seconds.answered.toFixed(1)} s, with everything up to ${result.point.lsn}`,
      });
      return result;
    } finally {
      this.#drills.delete(key);
    }
  }

  /**
   * Determines where the member's data are: on the group's volume, or in a folder of the member's
   * own, which may be on another volume.
   */
  async #settle(
    spec: ClusterSpec,
    clusterId: string,
    group: GroupSpec,
    member: MemberRecord,
  ): Promise<{ place: Place; volume: Volume; storageHost?: StorageHost }> {
    const { home, host, volumes, clientOf } = this.#options;
    const placeAt = (path?: string): Place =>
      placeIn(home, clusterId, spec, group, { ...member, host }, path);
    const name = volumeOf(group, member);
    if (name === null) {
      const place = placeAt();
      return { place, volume: await volumes.openFolder(dirname(place.dir)) };
    }
    const wanted = volumeSpecOf(spec, group, member);
    const volume = await (wanted?.traits.hasMemberImages
      ? volumes.openFolder(attachmentsDir(spec.cluster, clusterId, host), wanted.traits.movesImage)
      : volumes.open(name));
    const storage = wanted?.host != null && { storageHost: storageHostAt(wanted.host, clientOf) };
    return { place: placeAt(volume.path), volume, ...storage };
  }

  /**
   * Checks whether PostgreSQL was updated on this host. Running servers keep the old release until
   * their next start.
   */
  async watchEngine(): Promise<void> {
    const { view, log } = this.#options;
    if (view.cluster === null) return;
    const { spec } = view.cluster.document;
    const wanted = [...view.groups.values()].map(({ record }) => engineOf(spec, record));
    const changed = await this.#engines.refresh([spec.engine, ...wanted]);
    for (const releases of changed) log.info(releases, 'PostgreSQL was updated');
    if (changed.length > 0) await this.update();
  }

  /** Waits for the transactions on this host's replicas, from which routers have taken their reads. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all(
      [...this.#running.values()].map(async ({ runner }) => runner.drain?.(signal)),
    );
  }

  /** Stops the runners. With `halt`, it also shuts down the members' processes cleanly. */
  async stop(halt: boolean): Promise<void> {
    this.#stopped = true;
    this.#detaching.abort();
    await this.#updating;
    const all = [...this.#running.values()];
    await Promise.all(all.map(({ life }) => life.stop()));
    if (halt) await Promise.all(all.map(({ runner }) => runner.halt()));
  }
}
