/**
 * The streams between this agent and all others: one connection for each pair of agents, which
 * carries the consensus messages and the reports. The agent whose host name sorts first opens the
 * connection, and reopens it when it is lost. If that takes too long, the other agent opens it.
 * When only one side has noticed a loss, there can be two connections for a moment; the newer one
 * is then used. While the link between two agents is broken, a third one relays it (relay.ts).
 */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { RaftTransport } from '../../consensus/raft-store.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import { ADMIN, isControlHost, type Identity } from '../../common/identity/ca.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Point } from '../../model/history.ts';
import type { ReportAnswer } from '../status/reporter.ts';
import { fingerprintOn, type IsRevoked, type RpcTarget } from '../../common/rpc/client.ts';
import { dialEitherWay, dialThrough, relay, type Route } from './relay.ts';
import { StreamConnection } from './stream-connection.ts';
import { FROM_CONTROL_HOSTS, type Item } from './stream-items.ts';
import { Outbox } from './stream-outbox.ts';
import { dial, openStream, type Upgraded, type Upgrades } from './stream-upgrade.ts';
import type { ReportRequest } from '../../contract/reports.ts';

/** The pause between attempts to connect. It doubles after each failure, up to RETRY_LIMIT_MS. */
const RETRY_MS = 20;
const RETRY_LIMIT_MS = 500;
/**
 * The agent whose host name sorts last waits this long before it opens a connection itself: the
 * other agent may not know its address yet.
 */
const OTHERS_TURN_MS = 3_000;
/** The time limit for one attempt to connect, TLS handshake and upgrade included. */
const OPEN_MS = 2_000;
const CHECK_MS = 500;
/** The interval at which the agent that has opened a relayed stream tries the direct link again. */
const RETURN_MS = 5_000;

export interface StreamsOptions {
  /** The host of this agent. */
  self: string;
  /** The other agents. */
  peers: readonly RpcTarget[];
  identity: Identity;
  /**
   * Whether the host votes. A voter is trusted as a control host even if its certificate does not
   * mark it as one.
   */
  isVoter?: (host: string) => boolean;
  isRevoked?: IsRevoked;
  log: Log;
  /** Monotonic time, in milliseconds. */
  now: () => number;
}

/**
 * Handlers for received items and for events of the connections. An error that a handler throws is
 * logged.
 */
export interface StreamHandlers {
  report: (request: ReportRequest) => ReportAnswer;
  /** Receives the cluster's status from the leading agent. */
  status: (document: StatusDocument) => void;
  reportAnswered: (id: number, answer: ReportAnswer) => void;
  point?: (point: Point) => void;
  connected: (peer: string) => void;
  /** The result of cutLinks() has changed. */
  rerouted?: () => void;
  /**
   * Called before a consensus message is sent to the peer, so that other items can be added to the
   * same frame.
   */
  beforeSend: (peer: string) => void;
}

interface Relayed {
  via: string;
  since: number;
  /** When this agent tries the direct link again; never if that is left to the peer. */
  retryAt: number;
}

interface Peer {
  target: RpcTarget;
  outbox: Outbox;
  connection: StreamConnection | null;
  /** Set while another host relays that connection. */
  relayed: Relayed | null;
  /** An attempt to replace that connection by one that takes another way. */
  rerouting: Promise<void> | null;
  /** The hosts to which the peer can relay. */
  reaches: readonly string[];
  /** What the peer was told last about the hosts that this agent reaches. */
  told: string | null;
  /** Whether the peer's certificate on that connection is one of a control host. */
  control: boolean;
  /** The fingerprint of that certificate. */
  fingerprint: string;
  /**
   * Until this time, connections from the peer are refused, because this agent opens one out of
   * turn. If both sides opened one, each could keep the one that the other closes.
   */
  refusesUntil: number;
  /** When its last item arrived. */
  heardAt?: number;
  /** Keeps the connection open; stopped when the peer leaves or its address changes. */
  life: Lifecycle;
}

export class AgentStreams implements RaftTransport, Upgrades {
  readonly #options: StreamsOptions;
  readonly #peers = new Map<string, Peer>();
  #identity: Identity;
  /** Whether this host has the certificate of a control host. */
  #control: boolean;
  readonly #life: Lifecycle;
  #started = false;
  /** Counts the attempts to connect, so that the agents that can relay take turns. */
  #dials = 0;
  #handlers: StreamHandlers = {
    report: () => ({ known: false }),
    status: () => undefined,
    reportAnswered: () => undefined,
    connected: () => undefined,
    beforeSend: () => undefined,
  };
  #onRaft: Parameters<RaftTransport['onMessage']>[0] = () => undefined;

  constructor(options: StreamsOptions) {
    this.#options = options;
    this.#identity = options.identity;
    this.#control = isControlHost(options.identity.cert);
    this.#life = this.#newLife();
    this.setPeers(options.peers);
  }

  /**
   * Replaces the list of other agents. New agents are connected to, and connections to agents that
   * have left or moved are closed.
   */
  setPeers(targets: readonly RpcTarget[]): void {
    for (const [host, peer] of this.#peers) {
      const target = targets.find((one) => one.host === host);
      if (target?.address === peer.target.address && target.port === peer.target.port) continue;
      this.#peers.delete(host);
      peer.connection?.close('it has left the cluster, or has a new address');
      this.#life.run(`disconnecting ${host}`, () => peer.life.stop());
    }
    for (const target of targets) {
      if (this.#peers.has(target.host) || target.host === this.#options.self) continue;
      const peer = this.#newPeer(target);
      if (this.#started) this.#call(peer);
    }
  }

  /**
   * Uses `identity` for connections that are opened from now on. Existing connections stay open,
   * except when this host has become a control host: the others have to see the new certificate.
   */
  identify(identity: Identity): void {
    const before = this.#control;
    this.#control = isControlHost(identity.cert);
    this.#identity = identity;
    if (before || !this.#control) return;
    for (const { connection } of this.#peers.values())
      connection?.close('this host has become a control host');
  }

  /** Closes the connections whose certificate has been revoked. */
  closeRevoked(): void {
    for (const [name, { connection, fingerprint }] of this.#peers)
      if (connection !== null && this.#options.isRevoked?.({ fingerprint, name }))
        connection.close('its certificate is revoked');
  }

  /** Whether the host is connected with the certificate of a control host. */
  showsControl(host: string): boolean {
    const peer = this.#peers.get(host);
    return peer?.connection != null && peer.control;
  }

  /** The monotonic time at which something last came from the host; null if nothing has. */
  heardAt(host: string): number | null {
    return this.#peers.get(host)?.heardAt ?? null;
  }

  /** Must be called before start(). */
  handle(handlers: StreamHandlers): void {
    this.#handlers = handlers;
  }

  /**
   * Begins to open the connections for which this agent is responsible, and to check all
   * connections.
   * @param atOnce opens all connections, without waiting for the other agents to do so
   */
  start(atOnce = false): void {
    this.#started = true;
    for (const peer of this.#peers.values()) this.#call(peer, atOnce);
    let checked = this.#options.now();
    this.#life.every(CHECK_MS, 'checking the streams', () => {
      const late = this.#options.now() - checked > 2 * CHECK_MS;
      checked = this.#options.now();
      for (const peer of this.#peers.values()) {
        peer.connection?.check(late);
        this.#checkRoute(peer);
      }
      this.#announceLinks();
    });
  }

  /** Accepts a connection from another agent. Returns the reason for a refusal, or null. */
  accept(caller: string, upgraded: Upgraded): string | null {
    if (caller === ADMIN || caller === this.#options.self) {
      this.#options.log.warn(
        { caller },
        'refused a stream from a caller that is not another agent of this cluster',
      );
      return `${caller} is not another agent of this cluster`;
    }
    // An unknown host with a valid certificate is accepted: it may have joined the cluster, and
    // even lead it by now, while this agent was not running.
    const peer = this.#peers.get(caller) ?? this.#stranger(caller);
    if (this.#life.stopping) return 'this agent is stopping';
    if (this.#options.now() < peer.refusesUntil) return 'this agent opens the stream itself';
    this.#adopt(peer, upgraded, false);
    return null;
  }

  /** Only the agents of this cluster are relayed, and only to each other's ports. */
  relay(caller: string, host: string, upgraded: Upgraded, confirm: () => void): string | null {
    const target = this.#peers.get(host)?.target;
    if (!this.#peers.has(caller) || target === undefined || target.port === 0)
      return `${caller} or ${host} is not another agent of this cluster`;
    void relay(upgraded, target, confirm);
    return null;
  }

  /** The hosts that this agent reaches only through another one, and for how long it has. */
  cutLinks(): { host: string; via: string; ms: number }[] {
    return [...this.#peers].flatMap(([host, { relayed }]) =>
      relayed === null ? [] : { host, via: relayed.via, ms: this.#options.now() - relayed.since },
    );
  }

  /** Connects to the agent of `host` in the same way as its stream, unless that is direct. */
  dialRelayed(host: string, signal: AbortSignal): Promise<Socket> | null {
    const via = this.#peers.get(this.#peers.get(host)?.relayed?.via ?? '');
    return via === undefined ? null : dialThrough(via.target, host, this.#identity, signal);
  }

  onMessage(handler: Parameters<RaftTransport['onMessage']>[0]): void {
    this.#onRaft = handler;
  }

  send(to: string, message: object): void {
    const peer = this.#peers.get(to);
    if (peer === undefined) return;
    peer.outbox.raft(message, this.#options.now());
    this.#guarded(() => this.#handlers.beforeSend(to));
    peer.connection?.flush();
  }

  /**
   * Sends this host's reports to the leading agent, in place of a report that still waits. The
   * answer is passed to `StreamHandlers.reportAnswered`.
   */
  report(to: string, id: number, request: ReportRequest): void {
    const peer = this.#peers.get(to);
    if (peer === undefined) return;
    peer.outbox.report(id, request, this.#options.now());
    peer.connection?.flush();
  }

  /** Sends the cluster's status to every connected agent. */
  announce(document: StatusDocument): void {
    for (const { outbox, connection } of this.#peers.values()) {
      if (connection === null) continue;
      outbox.status(document, this.#options.now());
      connection.flush();
    }
  }

  /** Sends the point to these hosts with the next message, which is a heartbeat at the latest. */
  share(point: Point, hosts: readonly string[]): void {
    for (const host of hosts) this.#peers.get(host)?.outbox.point(point, this.#options.now());
  }

  /** The hosts of all connected agents. */
  connected(): string[] {
    return [...this.#peers.values()].flatMap(({ target, connection }) =>
      connection === null ? [] : [target.host],
    );
  }

  async stop(): Promise<void> {
    const stopped = [
      this.#life.stop(),
      ...[...this.#peers.values()].map(({ life }) => life.stop()),
    ];
    for (const { connection } of this.#peers.values()) connection?.close('this agent is stopping');
    await Promise.all(stopped);
  }

  #newLife(): Lifecycle {
    return new Lifecycle((error, what) =>
      this.#options.log.error(
        { err: error, what },
        'a stream to another agent failed with an unexpected error',
      ),
    );
  }

  /**
   * Adds a peer whose address is not known yet. Until setPeers() gives the address, only the peer
   * can open a connection.
   */
  #stranger(host: string): Peer {
    return this.#newPeer({ host, address: '', port: 0 });
  }

  #newPeer(target: RpcTarget): Peer {
    const peer: Peer = {
      target,
      outbox: new Outbox(),
      connection: null,
      relayed: null,
      rerouting: null,
      reaches: [],
      told: null,
      control: false,
      fingerprint: '',
      refusesUntil: -Infinity,
      life: this.#newLife(),
    };
    this.#peers.set(target.host, peer);
    return peer;
  }

  #call(peer: Peer, atOnce = false): void {
    const { host } = peer.target;
    if (!this.#life.stopping)
      peer.life.run(`the stream to ${host}`, (signal) => this.#keepOpen(peer, atOnce, signal));
  }

  async #keepOpen(peer: Peer, atOnce: boolean, signal: AbortSignal): Promise<void> {
    let pause = RETRY_MS;
    let told = false;
    if (atOnce && peer.connection === null) peer.refusesUntil = this.#options.now() + OPEN_MS;
    for (let hurries = atOnce; !signal.aborted; hurries = false) {
      if (!hurries && peer.connection === null && this.#options.self > peer.target.host)
        await sleep(OTHERS_TURN_MS, signal);
      if (peer.rerouting !== null) await peer.rerouting;
      if (signal.aborted) return;
      try {
        const connection =
          peer.connection ?? (await this.#open(peer, (limit) => this.#dial(peer, limit)));
        await connection.ended;
        // A connection on which nothing was received counts as a failed attempt.
        if (connection.heard) {
          pause = RETRY_MS;
          told = false;
        }
      } catch (error) {
        if (!told && !signal.aborted)
          this.#options.log.info(
            { peer: peer.target.host, why: (error as Error).message },
            'no stream to the other agent: retrying',
          );
        told = true;
      }
      peer.refusesUntil = -Infinity;
      await sleep(pause, signal);
      pause = Math.min(2 * pause, RETRY_LIMIT_MS);
    }
  }

  /** The peers with a direct connection that works. */
  #direct(): Peer[] {
    return [...this.#peers.values()].filter(
      ({ connection, relayed }) => connection?.isSilent === false && relayed === null,
    );
  }

  #announceLinks(): void {
    const hosts = this.#direct().map(({ target }) => target.host);
    for (const peer of this.#peers.values()) {
      const reaches = hosts.filter((host) => host !== peer.target.host);
      if (peer.connection === null || reaches.join() === (peer.told ?? '')) continue;
      peer.told = reaches.join();
      peer.outbox.reaches(reaches);
      peer.connection.flush();
    }
  }

  /** The agents that can relay to the peer. */
  #relaysTo({ target }: Peer): RpcTarget[] {
    return this.#direct()
      .filter((one) => one.target.port !== 0 && one.reaches.includes(target.host))
      .map((one) => one.target);
  }

  #dial(peer: Peer, signal: AbortSignal): Promise<Route> {
    const relays = this.#relaysTo(peer);
    this.#dials += 1;
    return dialEitherWay(peer.target, relays[this.#dials % relays.length], this.#identity, signal);
  }

  /**
   * Replaces a silent connection before it counts as lost, which would be too late for a primary's
   * lease, and a relayed one once the direct link works again.
   */
  #checkRoute(peer: Peer): void {
    const { connection, relayed, target } = peer;
    if (connection === null || peer.rerouting !== null || target.port === 0) return;
    const { self, now } = this.#options;
    if (connection.isSilent && self < target.host && this.#relaysTo(peer).length > 0)
      this.#reroute(peer, async (signal) => {
        const route = await this.#dial(peer, signal);
        if (route.via !== null || relayed !== null) return route;
        route.socket.destroy();
        throw new Error('the link works, and the other agent is only busy');
      });
    else if (relayed !== null && now() >= relayed.retryAt) {
      relayed.retryAt = now() + RETURN_MS;
      this.#reroute(peer, async (signal) => ({ socket: await dial(target, signal), via: null }));
    }
  }

  /** The present connection stays if this fails. */
  #reroute(peer: Peer, connect: (signal: AbortSignal) => Promise<Route>): void {
    const ended = (): void => void (peer.rerouting = null);
    peer.rerouting = this.#open(peer, connect).then(ended, ended);
  }

  async #open(
    peer: Peer,
    connect: (signal: AbortSignal) => Promise<Route>,
  ): Promise<StreamConnection> {
    const { signal } = peer.life;
    const ending = new AbortController();
    const stop = (): void => ending.abort(new Error('this agent is stopping'));
    const timer = setTimeout(
      () => ending.abort(new Error(`it did not answer within ${OPEN_MS / 1000} s`)),
      OPEN_MS,
    );
    signal.addEventListener('abort', stop, { once: true });
    try {
      const route = await connect(ending.signal);
      const upgraded = await openStream(route, peer.target, this.#identity, ending.signal);
      return this.#adopt(peer, upgraded, true);
    } finally {
      clearTimeout(timer);
      signal.removeEventListener('abort', stop);
    }
  }

  #adopt(peer: Peer, upgraded: Upgraded, isOwn: boolean): StreamConnection {
    const { log, now } = this.#options;
    const { host } = peer.target;
    const { via = null } = upgraded;
    peer.outbox.reconnected();
    peer.reaches = [];
    peer.told = null;
    // Streams always use TLS.
    const certificate = (upgraded.socket as TLSSocket).getPeerCertificate();
    peer.control = isControlHost(certificate);
    // A socket that has been closed already has no certificate.
    peer.fingerprint = certificate?.raw === undefined ? '' : fingerprintOn(certificate);
    const connection = new StreamConnection({
      peer: host,
      ...upgraded,
      outbox: peer.outbox,
      now,
      onItem: (item, alone) => this.#take(peer, item, alone),
      onUnreadable: (error) =>
        log.error({ peer: host, why: error.message }, 'ignoring items of the other agent'),
    });
    const before = peer.connection;
    peer.connection = connection;
    before?.close('there is a newer one');
    const since = peer.relayed?.since ?? now();
    const retryAt = isOwn ? now() + RETURN_MS : Infinity;
    this.#useRoute(peer, via === null ? null : { via, since, retryAt });
    this.#life.run(`the end of the stream to ${host}`, async () => {
      const reason = await connection.ended;
      if (peer.connection === connection) {
        peer.connection = null;
        this.#useRoute(peer, null);
      }
      if (!this.#life.stopping)
        log.info({ peer: host, why: reason }, 'the stream to the other agent ended');
    });
    if (this.#life.stopping || peer.life.stopping)
      connection.close('this agent is stopping, or the other one left');
    else if (this.#options.isRevoked?.({ fingerprint: peer.fingerprint, name: host }))
      connection.close('its certificate is revoked');
    else {
      log.info(
        { peer: host, ...(via !== null && { via }) },
        'there is a stream to the other agent',
      );
      this.#guarded(() => this.#handlers.connected(host));
    }
    return connection;
  }

  #useRoute(peer: Peer, relayed: Relayed | null): void {
    const hasChanged = peer.relayed?.via !== relayed?.via;
    peer.relayed = relayed;
    if (this.#life.stopping) return;
    this.#announceLinks();
    if (hasChanged) this.#guarded(() => this.#handlers.rerouted?.());
  }

  #take(peer: Peer, item: Item, alone: boolean): void {
    const { target, outbox, control: shown } = peer;
    peer.heardAt = this.#options.now();
    const control = shown || this.#options.isVoter?.(target.host) === true;
    if (!control && FROM_CONTROL_HOSTS.has(item.kind)) return;
    switch (item.kind) {
      case 'raft':
        return this.#guarded(() => this.#onRaft(target.host, item.message, control));
      case 'report-ack':
        return this.#guarded(() => this.#handlers.reportAnswered(item.id, item));
      case 'report': {
        let answer: ReportAnswer = { known: false };
        this.#guarded(() => {
          answer = this.#handlers.report(item.request);
        });
        outbox.ack(item.id, answer, this.#options.now());
        // The answer to a report that came along with other items is not urgent: it is sent with
        // the next heartbeat. A new primary's health check waits for it, however.
        const isAwaited = item.request.claims?.leases.some(({ holds }) => !holds) === true;
        if (alone || !answer.known || isAwaited) this.#peers.get(target.host)?.connection?.flush();
        return;
      }
      case 'status':
        return this.#guarded(() => this.#handlers.status(item.document));
      case 'point':
        return this.#guarded(() => this.#handlers.point?.(item.point));
      case 'alive':
        peer.reaches = item.reaches ?? peer.reaches;
    }
  }

  /** Logs an error that a handler throws, so that it ends neither the connection nor the agent. */
  #guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#options.log.error({ err: error }, 'could not process a message from another agent');
    }
  }
}
