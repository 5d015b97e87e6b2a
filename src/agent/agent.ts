/**
 * The agent of one host. It takes part in the consensus, runs the members and archivers of its
 * host, and watches the volumes. The leading agent also runs the decider. One Lifecycle stops all
 * background tasks of the agent. The members' processes keep running when the agent exits.
 */
import { linkNotices, watchHosts } from './status/host-events.ts';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { agentOf } from '../common/process/config.ts';
import type { StatusDocument } from '../model/api.ts';
import type { AgentAddress } from '../model/agents.ts';
import type { Credentials } from '../common/identity/credentials.ts';
import { Bulletin } from './status/bulletin.ts';
import { BULLETIN_EVERY_MS, keepPublishingStatus } from './status/publishing.ts';
import { eventOf } from './change/applied.ts';
import { ChangeRunner } from './change/runner.ts';
import { Decider } from './leading/decider.ts';
import { ClusterView } from './documents.ts';
import { lookAfterShards } from './host/distributed.ts';
import { isRevoked, machinesOf } from './membership/departed.ts';
import { watchForDismissal } from './membership/dismissal.ts';
import { Enrolment } from './membership/enrolment.ts';
import type { CallName, Calls } from '../common/api/calls.ts';
import { checkRequest } from './rpc/check-request.ts';
import { Seal } from '../common/identity/seal.ts';
import { answerReport } from './leading/answer.ts';
import { hasOneHost } from './host/lease.ts';
import { watchForLockOut } from './host/lock-out.ts';
import { HostMembers } from './host/members.ts';
import { topologyFeedOf } from './api/topology-feed.ts';
import { Primaries } from './live/primaries.ts';
import { History } from './history/history.ts';
import { Chores } from './leading/chores.ts';
import { Findings } from './status/findings.ts';
import { Reporter } from './status/reporter.ts';
import type { RpcClient } from '../common/rpc/client.ts';
import { startRpcServer, type CallContext, type RpcServer, type Route } from './rpc/server.ts';
import { AgentStreams } from './rpc/streams.ts';
import type { Ending, AgentOptions } from './process/options.ts';
import { replaceOutdated } from './host/outdated.ts';
import { SiteGate } from './site/gate.ts';
import { SiteKeeper } from './site/keeper.ts';
import { relayGaps } from './host/gaps.ts';
import { reportsOf, servicesOf, type Services } from './host/services.ts';
import { oldestMajor } from './host/engines.ts';
import { ServerCertificate, wantsCertificate } from './host/server-certificate.ts';
import { TlsReload } from './host/tls-reload.ts';
import { Standing } from './membership/standing.ts';
import { HostVolumes } from './host/volumes.ts';
import { decideGroup } from '../decide/group/decide.ts';
import type { TopologyFeed } from '../topology/feed.ts';
import { SPEC_KEY, type Leadership } from '../consensus/store.ts';
import { openAgentsAccount, type Account } from '../system/account.ts';
import { openConsensus } from './process/consensus.ts';
import type { RecoveryNews } from './status/recovery.ts';
import type { RaftStore } from '../consensus/raft-store.ts';
import { agentDir } from '../system/home.ts';
import { CLOCK } from '../system/clock.ts';
import { Bell, Lifecycle, sleep } from '../system/lifecycle.ts';
import type { EventLog } from './status/event-log.ts';
import type { EventDraft } from '../system/event.ts';
import type { Log } from '../system/log.ts';
import { openEvents, rotateAgentLog } from './process/logs.ts';
import { stepAside } from './leading/step-aside.ts';
import type { ReportRequest } from '../contract/reports.ts';
import type { AgentConfig } from '../contract/home.ts';
import type { AddressKeeper } from './host/address-keeper.ts';
import { addressKeeperOf } from './host/use-addresses.ts';
import { listenAddresses } from '../system/addresses.ts';
import { FRESH_MS } from '../decide/group/context.ts';
import { factsOf } from './monitoring/facts.ts';
import { Monitor } from './monitoring/monitor.ts';
import { HostImages } from './host/images.ts';
import { Operations } from './operations/operations.ts';
import { keepAgentReserve } from './host/reserves.ts';
import { Notifier } from './notify/notifier.ts';
import { Callbacks } from './notify/callbacks.ts';

/** How long an agent that has replaced another one may take to find a leading agent. */
const TAKE_OVER_MS = 10_000;
/** How long it may take such an agent to connect to the others. */
const CONNECTING_MS = 1_500;
const UPKEEP_EVERY_MS = 5_000;
const ENGINE_EVERY_MS = 1_000;
/** Pause between attempts to create the socket of the topology feed. */
const FEED_RETRY_MS = 10_000;
/** Pause between attempts to read the newest state of the cluster. */
const CATCH_UP_MS = 500;
const VOTERS_EVERY_MS = 1_000;
const COUNTS_EVERY_MS = 5_000;
const CERTIFICATE_EVERY_MS = 5_000;

interface Parts extends Pick<Agent, 'store' | 'transport' | 'events' | 'recovery'> {
  seal: Seal;
  life: Lifecycle;
}

export class Agent {
  readonly home: string;
  readonly config: AgentConfig;
  readonly log: Log;
  readonly events: EventLog;
  readonly store: RaftStore;
  readonly recovery: RecoveryNews;
  readonly transport: AgentStreams;
  readonly view: ClusterView;
  readonly volumes: HostVolumes;
  readonly images: HostImages;
  readonly members: HostMembers;
  readonly services: Services;
  readonly decider: Decider;
  readonly changes: ChangeRunner = new ChangeRunner(this);
  readonly operations: Operations = new Operations(this, () => this.#caughtUp);
  readonly chores: Chores;
  readonly history: History;
  readonly primaries: Primaries = new Primaries(this, () => this.#caughtUp);
  readonly monitor: Monitor;
  readonly notifier: Notifier = new Notifier(this);
  readonly findings = new Findings();
  readonly enrolment: Enrolment;
  readonly keeper: SiteKeeper;
  /** The public key with which secrets are encrypted for this host. */
  readonly sealKey: string;
  readonly tell: (event: EventDraft) => void;
  /** Runs tasks inside the members' data directories. */
  readonly account: Account;
  readonly #gate: SiteGate;
  readonly now = CLOCK.now;
  readonly agedStatus: Bulletin['aged'] = () => this.#bulletin.aged();
  readonly #life: Lifecycle;
  readonly #options: AgentOptions;
  readonly #standing: Standing;
  /** The certificate of this host's PostgreSQL servers and loggers. */
  readonly serverCertificate: ServerCertificate;
  readonly tlsReload: TlsReload;
  /** Rings when the cluster's documents change. */
  readonly #certificateBell = new Bell();
  readonly #shardsBell = new Bell();
  readonly #callbacks = new Callbacks(this);
  readonly #addresses: AddressKeeper;
  readonly #reporter: Reporter;
  readonly #bulletin: Bulletin;
  readonly #topology: TopologyFeed;
  /** Rings when the lease is renewed, and when the cluster's documents change. */
  readonly #leaseBell = new Bell();
  /** The host of the leading agent, as of the last change of the leadership. */
  #leader: string | null = null;
  #routes: ReadonlyMap<string, Route> = new Map();
  readonly #began = CLOCK.now();
  #caughtUp = false;
  #stopping = false;
  #server: RpcServer | null = null;
  #unwatch: () => void = () => undefined;

  static async open(options: AgentOptions): Promise<Agent> {
    const { config, identity, home, log } = options;
    const dir = agentDir(home, config.cluster, config.host);
    const onError = (error: unknown, what: string): void =>
      log.error({ err: error, what }, 'a background task failed');
    const seal = await Seal.open(dir);
    const transport = new AgentStreams({
      self: config.host,
      peers: config.agents.filter(({ host }) => host !== config.host),
      identity,
      isRevoked: (shown) => isRevoked(agent.view, shown),
      isVoter: (host): boolean => store.members().voters.includes(host),
      log,
      now: () => performance.now(),
    });
    const { store, recovery, damage } = await openConsensus(dir, options, transport, {
      onRecovery: () => agent.#tellRecovery(),
      tell: (event) => agent.tell(event),
      onError,
    });
    const agent: Agent = new Agent(options, {
      recovery,
      seal,
      store,
      transport,
      events: openEvents(dir, options, onError),
      life: new Lifecycle(onError),
    });
    if (damage !== null) agent.tell(damage);
    return agent;
  }

  private constructor(options: AgentOptions, parts: Parts) {
    const { seal, store, transport, events, life } = parts;
    this.home = options.home;
    this.config = options.config;
    this.log = options.log;
    this.#options = options;
    this.#life = life;
    this.chores = new Chores(this, life);
    this.history = new History(this);
    this.store = store;
    this.sealKey = seal.publicKey;
    this.events = events;
    this.recovery = parts.recovery;
    this.transport = transport;
    const { home, config, identity, log } = options;
    this.#standing = new Standing({
      dir: agentDir(home, config.cluster, config.host),
      config,
      identity,
      seal,
      store,
      log,
      isRevoked: (shown) => isRevoked(this.view, shown),
      dialRelayed: (host, signal) => transport.dialRelayed(host, signal),
      onAgents: (agents) => transport.setPeers(agents.filter(({ host }) => host !== config.host)),
      onIdentity: (renewed) => {
        this.#server?.setIdentity(renewed);
        transport.identify(renewed);
        this.#reloadTls();
      },
    });
    this.view = new ClusterView(
      store,
      () => this.#changed(),
      ({ message, hint = 'see `pgorbit status`' }) =>
        this.tell({ level: 'error', kind: 'document-unreadable', message: `${message} (${hint})` }),
    );
    this.tell = (event) => this.events.tell(event);
    const { view, tell, now } = this;
    this.account = openAgentsAccount(options.user);
    // The options that most parts of the agent share. Each part declares the ones that it uses.
    const common = {
      home,
      config,
      cluster: config.cluster,
      host: config.host,
      account: this.account,
      store,
      view,
      tell,
      log,
      now,
      ca: () => this.credentials.identity.ca,
      serverCertificate: () => this.serverCertificate.current,
      clientOf: (host: string) => this.clientOf(host),
      status: () => this.#bulletin.newest,
    };
    const current = (): boolean => this.#caughtUp;
    this.#addresses = addressKeeperOf(this, current, () => this.#server);
    this.#gate = new SiteGate({
      ...common,
      clusterId: config.clusterId,
      onChange: () => this.members.look(),
    });
    this.keeper = new SiteKeeper({
      ...common,
      seen: (group) => this.decider.seen(group),
      onNews: () => this.decider.soon(),
      agents: () => this.agents(),
    });
    this.enrolment = new Enrolment({
      config,
      store,
      view,
      seal,
      voters: () => this.voters(),
      clockAheadMs: (host) => this.decider.agents.get(host)?.clockAheadMs,
      tell,
    });
    this.serverCertificate = new ServerCertificate({
      host: config.host,
      ca: common.ca,
      log,
      dir: join(agentDir(home, config.cluster, config.host), 'servers'),
      address: () => this.view.cluster?.document.spec.hosts[config.host]?.address ?? null,
      isWanted: () =>
        Object.values(this.view.cluster?.document.spec.groups ?? {}).some(wantsCertificate),
      major: () => oldestMajor(this.view),
      certify: (request) => this.#standing.certify(request),
      onChange: () => this.#reloadTls(),
    });
    this.volumes = new HostVolumes({
      seen: (group) => this.decider.seen(group),
      ...common,
      background: (what, work) => this.#life.run(what, work),
    });
    this.images = new HostImages({ ...common, volumes: this.volumes, current });
    this.members = new HostMembers({
      ...common,
      volumes: this.volumes,
      onReport: () => {
        this.#reporter.soon();
        this.#callbacks.due.ring();
      },
      onSuspended: () => this.#topology.update(),
      catchUp: () =>
        store.read(SPEC_KEY).then(
          () => true,
          () => false,
        ),
      acknowledgedMsAgo: () => this.#reporter.acknowledgedMsAgo(),
      excused: () =>
        this.#isTakingOver() || (hasOneHost(view) && now() - this.#began < TAKE_OVER_MS),
      // An agent that is not current gives its members no orders, not even to stop.
      superseded: () => this.#gate.superseded() || (!current() && view.lockOut !== null),
      placed: () => this.#addresses.placed(),
    });
    this.services = servicesOf({ ...common, onNews: () => this.#reporter.soon() }, this);
    this.tlsReload = new TlsReload(this.members, this.services);
    this.decider = new Decider({
      store,
      view: this.view,
      usage: (group) => this.volumes.usageOf(group),
      site: (group) => this.keeper.viewOf(group),
      running: () => this.operations.running(),
      decide: decideGroup,
      machines: () => machinesOf(view, store.members()),
      avoid: (host) => stepAside(this, host),
      voters: () => this.voters(),
      onStopping: () => this.#bulletin.due.ring(),
      onReports: () => {
        this.primaries.look();
        this.#bulletin.hurryForMembers((group, name) => this.decider.seen(group)[name]?.report);
      },
      isHeld: (group) => view.obstacle(group) !== null,
      tell,
      log: this.log,
      clock: CLOCK,
      unique: () => randomUUID().slice(0, 8),
    });
    this.monitor = new Monitor({
      ...common,
      superseded: () => this.#gate.superseded(),
      tls: () => this.serverCertificate.current ?? this.credentials.identity,
      facts: () => factsOf(this),
      onNews: () => this.#reporter.soon(),
    });
    this.#reporter = this.#newReporter();
    this.#handleStreams();
    this.#topology = topologyFeedOf(this, options.user, () => this.#leader !== null);
    this.#bulletin = new Bulletin({
      ...common,
      members: this.members,
      events,
      announce: (document) => transport.announce(document),
      onNews: () => {
        this.#topology.update();
        this.monitor.look();
        for (const router of this.services.routers.runners()) router.noteStatus();
      },
    });
  }

  #newReporter(): Reporter {
    return new Reporter({
      monitor: this.monitor,
      host: this.config.host,
      reports: () => this.members.reports(),
      services: () => ({
        ...reportsOf(this.services),
        ...this.#addresses.report(),
        time: Date.now(),
        notices: [...this.notifier.notices, ...linkNotices(this), ...this.findings.notices],
        ...(this.findings.certificates.length > 0 && { certificates: this.findings.certificates }),
        ...(this.view.lockOut && { lockOut: this.view.lockOut }),
        ...(this.recovery.recovering && { recovering: true }),
        ...(this.#stopping && { stopping: true }),
      }),
      leases: () => this.members.leases.areNeeded || this.monitor.claims,
      send: (id, request) => this.#report(id, request),
      onTaken: (sent, leases) =>
        this.#life.run('taking the leases', async () => {
          await this.members.leases.answered(sent, leases);
          this.#leaseBell.ring();
        }),
      clock: CLOCK,
      log: this.log,
    });
  }

  #handleStreams(): void {
    this.transport.handle({
      report: (request) => answerReport(this, request),
      reportAnswered: (...answer) => this.#reporter.answered(...answer),
      point: (point) => this.history.files.add(point),
      connected: () => {
        this.#reporter.soon();
        // The other host may have come back with another address.
        this.#addresses.refresh();
      },
      rerouted: () => this.#topology.update(),
      beforeSend: (host) => {
        if (host === this.#leader) this.#reporter.along();
      },
      status: (document) =>
        this.#life.run('showing the status', () => this.#bulletin.take(document)),
    });
  }

  /** True on the leading agent while its mandate lasts. Only then may it change group records. */
  get isDecider(): boolean {
    return this.store.leadership().self;
  }

  /** @returns the port on which the agent listens */
  async start(routes: ReadonlyMap<string, Route>): Promise<number> {
    this.#routes = routes;
    const { address, port } = agentOf(this.config, this.config.host);
    await this.#addresses.start(this.#life);
    const [first, ...more] = await listenAddresses(address);
    this.#server = await startRpcServer({
      address: first,
      port,
      identity: this.#options.identity,
      routes,
      upgrades: this.transport,
      trust: {
        isRevoked: (shown) => isRevoked(this.view, shown),
        isControlHost: (host) => this.voters().includes(host),
      },
      log: this.log,
    });
    await this.#server.listenAlso(more);
    const { predecessor } = this.#options;
    this.#life.every(FEED_RETRY_MS, 'opening the topology feed', async () => {
      // The predecessor's routers keep their topology until this agent knows all of it. An
      // incomplete one would make them give up their connections to the servers.
      const { signal } = this.#life;
      while (!this.#caughtUp && this.#isSuccessor() && !signal.aborted) await sleep(10, signal);
      await this.#topology.listen();
      return false;
    });
    this.transport.start(predecessor !== null);
    this.store.start();
    this.#life.every(VOTERS_EVERY_MS, 'watching the recovery', () => this.#tellRecovery());
    if (predecessor !== null)
      this.#life.run('campaigning', () => this.store.campaignAsSuccessor(predecessor.led));
    this.#unwatch = this.store.onLeadership((leadership) => this.#led(leadership));
    await this.serverCertificate.load();
    await watchForLockOut(this, this.#life);
    this.#standing.start(this.#life, this.view, this.enrolment);
    this.#life.every(
      CERTIFICATE_EVERY_MS,
      "getting the servers' certificate",
      () => this.serverCertificate.renewIfPossible(),
      this.#certificateBell,
    );
    this.#changed();
    this.#life.run('catching up with the cluster', (signal) => this.#catchUp(signal));
    this.#reporter.start(this.#life);
    this.decider.start(this.#life);
    this.changes.start(this.#life);
    this.keeper.start(this.#life);
    this.#gate.watch(this.#life);
    watchForDismissal(this.#life, this, () => this.#leader);
    const dir = agentDir(this.home, this.config.cluster, this.config.host);
    keepAgentReserve(this.#life, dir);
    rotateAgentLog(this.#life, dir);
    this.#life.run('watching the lease', async (signal) => {
      while (!signal.aborted) await this.#leaseBell.wait(this.members.watchLease(), signal);
    });
    keepPublishingStatus(this, this.#bulletin);
    this.#life.every(COUNTS_EVERY_MS, 'counting events', async () => this.events.flush('due'));
    this.#life.every(UPKEEP_EVERY_MS, 'looking after the members', () => this.members.runUpkeep());
    watchHosts(this, this.#life);
    relayGaps(this, this.#life);
    this.notifier.start(this.#life, this.chores);
    this.#callbacks.start(this.#life, () => this.#caughtUp);
    lookAfterShards(this.#life, this.#shardsBell, this.tell, () => ({
      view: this.view,
      host: this.config.host,
      ca: this.credentials.identity.ca,
    }));
    this.#life.every(ENGINE_EVERY_MS, 'watching releases', async () => this.members.watchEngine());
    this.chores.every(COUNTS_EVERY_MS, 'telling of operations', async () => this.operations.look());
    this.chores.start();
    this.#life.every(VOTERS_EVERY_MS, "giving the leading agent the authority's key", () =>
      this.enrolment.shareWithLeader(this.store.leadership().leader),
    );
    return this.#server.port;
  }

  /**
   * Reads the newest state of the cluster, which only the leading agent knows for certain. An agent
   * that has just started may know an older state than the one on which it acted before its
   * restart; until this read succeeds, it leaves its members as they are.
   */
  async #catchUp(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.store.read(SPEC_KEY);
        // Update the members' orders first, so that no member acts on outdated ones.
        await this.members.update();
        // The other site may have become the primary site while no agent ran here.
        await this.#gate.pass(signal);
        await this.members.update();
        this.members.nowCurrent();
        for (const service of Object.values(this.services)) await service.nowCurrent();
        this.#caughtUp = true;
        return;
      } catch (error) {
        this.log.warn(
          { err: error },
          'the newest state of the cluster is not known yet: members are left as they are',
        );
        await sleep(CATCH_UP_MS, signal);
      }
    }
  }

  /**
   * Whether this agent has just replaced another one, and is connected to all voters. Its reports
   * are then late because of an election, not because the host is cut off.
   */
  #isTakingOver(): boolean {
    const connected = new Set([this.config.host, ...this.transport.connected()]);
    const isConnecting = this.now() - this.#began < CONNECTING_MS;
    return (
      this.#isSuccessor() && (isConnecting || this.voters().every((host) => connected.has(host)))
    );
  }

  /** @returns whether the agent still recovers */
  #tellRecovery(): boolean {
    const recovery = this.store.recovery();
    const event = this.recovery.next(recovery, this.now());
    if (event !== null) {
      this.tell(event);
      this.#reporter.soon();
    }
    return recovery !== null;
  }

  #isSuccessor(): boolean {
    return this.#options.predecessor !== null && this.now() - this.#began < TAKE_OVER_MS;
  }

  /** See host/outdated.ts. Returns null while this agent has no contact with a leading agent. */
  replaceOutdated(): string[] | null {
    return this.#caughtUp && this.#reporter.acknowledgedMsAgo() < BULLETIN_EVERY_MS
      ? replaceOutdated(this.members.loggers(), this.services, this.#bulletin.newest)
      : null;
  }

  /** See process/hand-over.ts. */
  announceStop(): void {
    const message = `host ${this.config.host} is stopping, and hands its work over first`;
    this.tell({ level: 'info', kind: 'host-stopping', message });
    this.#stopping = true;
    this.#reporter.soon();
  }

  /** Stops the agent. Its members keep running unless `halt` is true. */
  async stop(halt: boolean): Promise<void> {
    await Promise.all([this.monitor.stop(), this.#life.stop()]);
    this.notifier.stop();
    this.events.flush('all');
    await this.members.stop(halt);
    await this.#callbacks.stop(halt);
    // Stop the services last, so that the WAL that a primary writes at shutdown is archived.
    for (const service of Object.values(this.services)) await service.stop(halt);
    if (halt) await this.images.halt();
    await this.volumes.close();
    await this.account.close();
    this.#unwatch();
    this.view.close();
    this.keeper.close();
    this.#gate.close();
    await this.store.stop();
    await this.transport.stop();
    await this.#topology.close();
    await this.#server?.close();
    this.#standing.directory.close();
    await this.events.written();
  }

  /** Answers a call that was made within this agent. The caller's rights are not checked. */
  async call<K extends CallName>(
    name: K,
    request: Calls[K]['request'],
    context: CallContext,
  ): Promise<Calls[K]['answer']> {
    const route = this.#routes.get(name)!;
    checkRequest(name, route.request, request);
    return (await route.handle(request, context)) as Calls[K]['answer'];
  }

  shutDown(ending: Omit<Ending, 'asked'>): void {
    this.#options.onShutdown({ ...ending, asked: true });
  }

  get credentials(): Credentials {
    return this.#standing.credentials;
  }

  async renewCertificate(): Promise<{ validTo: string; issuer: string }> {
    const renewed = await this.#standing.renew();
    await this.serverCertificate.renew(true);
    return renewed;
  }

  /** Whether this agent may forward calls: its host votes, or the voters are not known yet. */
  mayForward(): boolean {
    const voters = this.voters();
    return voters.length === 0 || voters.includes(this.config.host);
  }

  /** The status that the leading agent has sent last; null while this agent is not in touch. */
  lastStatus(): StatusDocument | null {
    return this.#reporter.acknowledgedMsAgo() < FRESH_MS ? this.#bulletin.newest : null;
  }

  voters(): readonly string[] {
    return this.store.members().voters;
  }

  /** All known agents, including this one. */
  agents(): AgentAddress[] {
    return this.#standing.directory.list();
  }

  /**
   * @throws `no-such-host` if the cluster has no such host, or if the host has not joined it yet
   */
  clientOf(host: string): RpcClient {
    return this.#standing.directory.clientOf(host);
  }

  #reloadTls(): void {
    this.#life.run('using the certificates', () => this.tlsReload.request());
  }

  #changed(): void {
    this.#topology.update();
    this.monitor.look();
    this.decider.soon();
    this.keeper.look();
    this.primaries.look();
    this.changes.look();
    for (const one of this.view.cluster?.document.applied ?? []) this.events.copy(eventOf(one));
    this.#life.run('telling of operations', async () => this.operations.look());
    this.#leaseBell.ring();
    this.#standing.changed(this.#life);
    this.#addresses.look();
    this.transport.closeRevoked();
    this.#certificateBell.ring();
    this.#shardsBell.ring();
    this.#callbacks.due.ring();
    this.#bulletin.hurryFor(this.view.groups.values());
    this.#life.run('following the documents', async () => {
      await this.members.update();
      this.#topology.update();
    });
    for (const service of Object.values(this.services))
      this.#life.run('following the documents', () => service.update());
  }

  #report(id: number, request: ReportRequest): void {
    const { self, leader } = this.store.leadership();
    if (self) this.#reporter.answered(id, answerReport(this, request));
    else if (leader !== null) this.transport.report(leader, id, request);
  }

  /** The leadership has changed: report to the new leading agent at once. */
  #led({ leader, self, term }: Leadership): void {
    this.log.info(
      { leader, term },
      self ? 'this agent leads' : leader === null ? 'no agent leads' : 'another agent leads',
    );
    this.#leader = leader;
    this.#topology.update();
    this.decider.forget({ self, term });
    this.keeper.forget();
    this.changes.look();
    this.#life.run('telling of operations', async () => this.operations.look());
    this.chores.wake();
    this.#reporter.soon();
  }
}
