/**
 * The network between hosts. Each direction between two hosts can be cut separately. Datagrams
 * (reports and consensus) are lost if the connection is cut, and may otherwise be lost, delayed or
 * duplicated. TCP connections (replication) only wait, and preserve the order.
 */
import type { Clock } from '../kernel/clock.ts';
import type { Prng } from '../kernel/prng.ts';

/** The host of clients that do not run on a member's host. */
export const CLIENT_HOST = 'c1';

/** The interval at which a blocked TCP connection retransmits, in ms. */
const RETRY_MS = 200;
/** How long two agents need at most to notice a broken link, and to connect through a third. */
const REROUTE_MS = 2_600;

export class Network {
  /** The share of datagrams that are lost, delayed or duplicated. */
  trouble = 0;
  /** Hosts whose agent reaches no other agent, while their servers and images work. */
  readonly silenced = new Set<string>();
  /** Hosts whose agent gets no datagrams, but still answers requests. */
  readonly outdated = new Set<string>();
  /** Hosts that get the messages of the consensus late, with the delay in ms. */
  readonly lagging = new Map<string, number>();
  /** Whether agents relay messages. Without that, a cut is harsher. */
  relays = false;
  readonly #relayHosts: () => readonly string[];
  readonly #clock: Clock;
  readonly #random: Prng;
  /** The time since which a connection has been cut, by sender and receiver. */
  readonly #cut = new Map<string, Map<string, number>>();
  /** The time since which other hosts cannot connect to the servers of a host. */
  readonly #blocked = new Map<string, number>();

  /** @param relayHosts the hosts whose agents run, and know how to relay */
  constructor(clock: Clock, random: Prng, relayHosts: () => readonly string[]) {
    this.#relayHosts = relayHosts;
    this.#clock = clock;
    this.#random = random;
  }

  cut(from: string, to: string): void {
    if (!this.passes(from, to) || from === to) return;
    const cuts = this.#cut.get(from) ?? new Map<string, number>();
    this.#cut.set(from, cuts.set(to, this.#clock.now));
  }

  mend(from: string, to: string): void {
    const cuts = this.#cut.get(from);
    if (cuts?.delete(to) && cuts.size === 0) this.#cut.delete(from);
  }

  mendAll(): void {
    this.#cut.clear();
    this.#blocked.clear();
    this.silenced.clear();
    this.outdated.clear();
    this.lagging.clear();
  }

  blockPorts(host: string): void {
    if (!this.#blocked.has(host)) this.#blocked.set(host, this.#clock.now);
  }

  openPorts(host: string): void {
    this.#blocked.delete(host);
  }

  /** How long the servers' ports on `to` have been blocked for `from`, in ms; null if they are not. */
  blockedFor(from: string, to: string): number | null {
    const since = from === to ? undefined : this.#blocked.get(to);
    return since === undefined ? null : this.#clock.now - since;
  }

  /** Whether a process on `from` can connect to a server on `to`. */
  reaches(from: string, to: string): boolean {
    return this.linked(from, to) && this.blockedFor(from, to) === null;
  }

  passes(from: string, to: string): boolean {
    return this.#cut.size === 0 || from === to || this.#cut.get(from)?.has(to) !== true;
  }

  /** Whether a message passes from one agent to another. */
  agentsTalk(from: string, to: string): boolean {
    const { silenced } = this;
    if (from === to) return true;
    const hasWay = this.passes(from, to) || this.isRelayed(from, to);
    return hasWay && !silenced.has(from) && !silenced.has(to);
  }

  /** Whether a third agent carries the messages between these two. */
  isRelayed(one: string, other: string): boolean {
    if (!this.relays || Math.max(this.silence(one, other), this.silence(other, one)) < REROUTE_MS)
      return false;
    return this.#relayHosts().some(
      (via) => !this.silenced.has(via) && this.linked(one, via) && this.linked(via, other),
    );
  }

  /** Whether messages pass in both directions, as a request with a response requires. */
  linked(one: string, other: string): boolean {
    return this.passes(one, other) && this.passes(other, one);
  }

  /** How long the connection has been cut, in ms, or 0 if it is not. */
  silence(from: string, to: string): number {
    const since = this.#cut.get(from)?.get(to);
    return since === undefined ? 0 : this.#clock.now - since;
  }

  /** Calls `arrive` once, twice or never. */
  datagram(from: string, to: string, arrive: () => void): void {
    const random = this.#random;
    if (from === to) {
      this.#clock.after(0, arrive);
      return;
    }
    const troubled = this.trouble > 0 && random.chance(this.trouble);
    if (troubled && random.chance(0.5)) return;
    this.#come(troubled ? random.int(100, 4_000) : random.int(1, 8), from, to, arrive);
    if (troubled && random.chance(0.3)) this.#come(random.int(10, 6_000), from, to, arrive);
  }

  #come(ms: number, from: string, to: string, arrive: () => void): void {
    this.#clock.after(ms, () => {
      if (this.agentsTalk(from, to) && !this.outdated.has(to)) arrive();
    });
  }

  /** @param server the one of the two hosts that has accepted the connection */
  pipe(from: string, to: string, server: string): Pipe {
    const client = server === from ? to : from;
    const passes = (): boolean => this.passes(from, to) && this.blockedFor(client, server) === null;
    return new Pipe(passes, this.#clock, this.#random, from === to);
  }
}

/** One direction of a TCP connection. */
export class Pipe {
  readonly #passes: () => boolean;
  readonly #clock: Clock;
  readonly #random: Prng;
  readonly #isLocal: boolean;
  readonly #queue: { due: number; arrive: () => void }[] = [];
  #pumping = false;
  #closed = false;
  readonly #arrived = (): void => {
    this.#pumping = false;
    if (this.#closed) return;
    if (this.#passes()) this.#queue.shift()!.arrive();
    this.#pump();
  };

  constructor(passes: () => boolean, clock: Clock, random: Prng, isLocal: boolean) {
    this.#passes = passes;
    this.#clock = clock;
    this.#random = random;
    this.#isLocal = isLocal;
  }

  send(arrive: () => void): void {
    if (this.#closed) return;
    // Sometimes a packet is lost and has to be retransmitted.
    const ms = this.#random.chance(0.02) ? this.#random.int(20, 300) : this.#random.int(1, 5);
    this.#queue.push({ due: this.#clock.now + (this.#isLocal ? 0 : ms), arrive });
    this.#pump();
  }

  /** Data in transit are lost. */
  close(): void {
    this.#closed = true;
    this.#queue.length = 0;
  }

  #pump(): void {
    const head = this.#queue[0];
    if (this.#pumping || head === undefined) return;
    this.#pumping = true;
    const blocked = !this.#passes();
    this.#clock.after(blocked ? RETRY_MS : head.due - this.#clock.now, this.#arrived);
  }
}
