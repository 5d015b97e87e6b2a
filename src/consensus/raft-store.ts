/**
 * The state store of the control plane: documents that the agents replicate by Raft. Every call
 * works on every agent; requests that only the leader can handle are forwarded to it. README.md
 * lists the parts.
 */
import { randomBytes, randomInt } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { PgorbitError } from '../system/errors.ts';
import type { CasResult, Leadership, StateStore, Versioned } from './store.ts';
import { PendingRequests } from './pending-requests.ts';
import { CLOCK, type Clock } from '../system/clock.ts';
import { asInquiryReply } from './compat.ts';
import type { RecoveryStatus } from './core/raft.ts';
import type { Conf, Message } from './core/types.ts';
import { Driver, type Timing } from './driver.ts';
import { LeaderRequests } from './leader-requests.ts';
import { LeadershipWatch } from './leadership.ts';
import type { RaftStorage } from './log/storage.ts';
import { ReadBarrier } from './read-barrier.ts';
import { StateMachine, type CasCommand } from './state-machine.ts';
import { Watchers } from './watchers.ts';
import {
  asWire,
  parseEnvelope,
  WIRE_VERSION,
  type LeaderReply,
  type LeaderRequest,
  type Envelope,
} from './wire.ts';

export interface RaftStoreOptions {
  /** The name of this host. */
  self: string;
  /** An opened storage. stop() closes it. */
  storage: RaftStorage;
  transport: RaftTransport;
  timing?: Partial<Timing>;
  /** How long a call retries before it fails, in milliseconds. */
  requestMs?: number;
  clock?: Clock;
  /** Returns a random integer in [0, limit), for election timeouts. */
  random?: (limit: number) => number;
  /**
   * Distinguishes requests of this run of the agent from those of earlier runs. Random by default.
   */
  run?: string;
  /** Whether the stored state is known to be current, since a running agent has just handed it over. */
  trusted?: boolean;
  /** Called when this agent begins or ends to recover, or waits for other voters than before. */
  onRecovery?: (recovery: RecoveryStatus | null) => void;
  compactAfter?: { entries: number; characters: number };
  /** Throws if a document must not be written. */
  beforeWrite?: (key: string, value: unknown) => void;
  /**
   * Called when the store has stopped permanently, because its disk failed or an invariant is
   * violated. Its leadership has ended by then.
   */
  onFatal: (error: unknown) => void;
  /**
   * Called for errors that do not stop the store, such as an invalid message or a listener that
   * threw.
   */
  onError: (error: unknown) => void;
}

const DEFAULT_TIMING: Timing = {
  tickMs: 100,
  heartbeatMs: 250,
  electionMs: 1000,
  absentMs: 10_000,
};

export class RaftStore implements StateStore {
  readonly #options: Required<RaftStoreOptions>;
  readonly #timing: Timing;
  readonly #machine = new StateMachine();
  readonly #watchers: Watchers;
  readonly #pending: PendingRequests;
  readonly #leadership: LeadershipWatch;
  readonly #wakers = new Set<() => void>();
  #driver: Driver | undefined;
  #leaderRequests: LeaderRequests | undefined;
  #barrier: ReadBarrier | undefined;
  #stopped = false;
  #failure: unknown;
  #requests = 0;
  #leaderSeen: string | null = null;
  #recoverySeen: RecoveryStatus | null = null;

  constructor(options: RaftStoreOptions) {
    this.#options = {
      beforeWrite: () => undefined,
      trusted: false,
      onRecovery: () => undefined,
      timing: {},
      requestMs: 10_000,
      clock: CLOCK,
      random: (limit) => randomInt(limit),
      run: randomBytes(6).toString('hex'),
      compactAfter: { entries: 1000, characters: 8 * 1024 * 1024 },
      ...options,
    };
    this.#timing = { ...DEFAULT_TIMING, ...options.timing };
    this.#watchers = new Watchers(this.#machine, options.onError);
    this.#pending = new PendingRequests(
      this.#options.clock,
      `${options.self}.${this.#options.run}`,
    );
    this.#leadership = new LeadershipWatch(
      {
        status: () =>
          this.#driver?.known() ?? { id: options.self, role: 'follower', term: 0, leader: null },
        mandateEnd: () => this.#driver?.mandateEnd() ?? -Infinity,
      },
      this.#options.clock,
      options.onError,
    );
  }

  /**
   * Creates a new Raft group with the voters `hosts`. Call it on each of them with the same list,
   * before start(), and only if nothing is stored yet. An agent that joins an existing group skips
   * this call, and is added by addLearner().
   * @throws PgorbitError `unsafe` if the storage already belongs to a group
   */
  async bootstrap(hosts: string[]): Promise<void> {
    await this.#options.storage.bootstrap({
      index: 1,
      term: 0,
      conf: { voters: [...hosts].sort(), learners: [] },
      data: '',
    });
    this.#options.trusted = true;
  }

  start(): void {
    const { self, storage, clock, random, transport, compactAfter, run, trusted } = this.#options;
    this.#driver = new Driver({
      self,
      run,
      trusted,
      timing: this.#timing,
      storage,
      machine: this.#machine,
      clock,
      random,
      compactAfter,
      send: (to, message) => transport.send(to, asWire(message)),
      onChanges: (changes) => this.#watchers.changed(changes),
      onProgress: () => this.#progress(),
      onFatal: (error) => this.#fail(error),
    });
    this.#leaderRequests = new LeaderRequests(self, this.#driver);
    this.#barrier = new ReadBarrier(
      this.#driver,
      clock,
      `${self}.${run}`,
      this.#timing.electionMs / 2,
    );
    transport.onMessage((from, message, mayVote) => this.#receive(from, message, mayVote));
    this.#driver.start();
  }

  /**
   * For a node whose former process has just stopped: begins an election at once, as after a
   * transfer of the leadership. The voters then disregard their promise to the leader. That is safe
   * if the former process was this leader, and among two voters, where the leader itself has to
   * vote. Otherwise, and once a later term has begun, nothing happens.
   * @param led whether the former process is known to have been the leader of the stored term
   */
  async campaignAsSuccessor(led: boolean): Promise<void> {
    const { self, storage, clock } = this.#options;
    const { term, commit } = storage.start.hardState;
    // A node does not campaign before it has applied the changes of the membership.
    while (!this.#stopped && this.#driver!.brief().applied < commit)
      await new Promise<void>((resolve) => void clock.after(1, resolve));
    // A learner may have become a third voter, and the leader, without this node knowing it.
    const { voters, learners } = this.#driver!.status().conf;
    if (led || (voters.length === 2 && learners.length === 0))
      this.#driver!.receive({ type: 'timeout-now', from: self, to: self, term });
  }

  /** Stops and waits until nothing runs any more. A leader gives up its leadership first. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#leadership.stop();
    const stopped = this.#driver?.stop();
    this.#letGo();
    await stopped;
    await this.#options.storage.close();
  }

  // ---------------------------------------------------------------- StateStore

  async read(key: string): Promise<Versioned | null> {
    await this.#passBarrier(`the document ${key}`);
    return this.#machine.get(key);
  }

  async list(prefix: string): Promise<Versioned[]> {
    await this.#passBarrier(`the documents ${prefix}*`);
    return this.#machine.list(prefix);
  }

  /**
   * @throws PgorbitError `agent-unreachable` if the value was not written; `timed-out` if it may
   * have been written, or may be written later
   */
  async compareAndSet(key: string, revision: number, value: unknown): Promise<CasResult> {
    this.#options.beforeWrite(key, value ?? null);
    this.#requests += 1;
    const { self, run } = this.#options;
    const command: CasCommand = {
      op: 'cas',
      id: `${self}.${run}.${this.#requests}`,
      key,
      revision,
      value: value ?? null,
    };
    const answer = await this.#askLeader(
      { op: 'propose', data: JSON.stringify(command) },
      `the change of ${key}`,
    );
    if (answer.kind !== 'cas')
      throw new PgorbitError(
        'internal',
        `unexpected reply "${answer.kind}" of the leader to the change of ${key}`,
      );
    return answer.result;
  }

  watch(prefix: string, onChange: (document: Versioned) => void): () => void {
    return this.#watchers.watch(prefix, onChange);
  }

  /** On the leader: begins to transfer the leadership, unless `to` can't take over. */
  handOver(to: string): void {
    void this.#driver?.transfer(to);
  }

  leadership(): Leadership {
    return this.#leadership.now();
  }

  onLeadership(onChange: (leadership: Leadership) => void): () => void {
    return this.#leadership.onChange(onChange);
  }

  /** Null unless this agent still has to make sure that it has forgotten nothing. */
  recovery(): RecoveryStatus | null {
    return this.#driver?.recovery() ?? null;
  }

  // ---------------------------------------------------------------- membership

  /** The membership as this agent has applied it. */
  members(): Conf {
    return this.#driver?.status().conf ?? { voters: [], learners: [] };
  }

  /**
   * Adds a host that receives the log but does not vote. Resolves once that is committed; a
   * repeated call has no effect.
   * @throws PgorbitError as compareAndSet() does; `unsafe` if the change is never allowed
   */
  async addLearner(host: string): Promise<void> {
    await this.#askLeader(
      { op: 'member', change: { op: 'add-learner', id: host } },
      `the addition of ${host}`,
    );
  }

  /** Makes a learner a voter as soon as it has caught up. */
  async promote(host: string): Promise<void> {
    await this.#askLeader(
      { op: 'member', change: { op: 'promote', id: host } },
      `the promotion of ${host} to a voter`,
    );
  }

  /**
   * Removes a voter or learner. If it is the leader, leadership is transferred first. The last
   * voter can't be removed (`unsafe`).
   */
  async remove(host: string): Promise<void> {
    await this.#askLeader(
      { op: 'member', change: { op: 'remove', id: host } },
      `the removal of ${host}`,
    );
  }

  // ---------------------------------------------------------------- calls

  async #passBarrier(what: string): Promise<void> {
    await this.#retry(
      what,
      () => false,
      async () => ((await this.#barrier?.pass()) === true ? { done: null } : null),
    );
  }

  async #askLeader(ask: LeaderRequest, what: string): Promise<LeaderReply> {
    let sent = false;
    return this.#retry(
      what,
      () => sent,
      async () => {
        if (this.#driver !== undefined && this.#leaderSeen !== null) sent = true;
        const answer = await this.#askOnce(ask);
        if (answer?.kind === 'refused') throw new PgorbitError('unsafe', answer.why);
        return answer === null || answer.kind === 'again' ? null : { done: answer };
      },
    );
  }

  /** Returns null if there is no leader or it does not answer. */
  async #askOnce(ask: LeaderRequest): Promise<LeaderReply | null> {
    const { self, transport } = this.#options;
    const leader = this.#driver?.brief().leader ?? null;
    if (leader === null || this.#leaderRequests === undefined) return null;
    // A disk that hangs must not block the caller. Sending the request again is safe: it is carried
    // out only once.
    if (leader === self)
      return this.#within(2 * this.#timing.electionMs, this.#leaderRequests.serve(ask));
    return this.#pending.ask(leader, this.#timing.electionMs, (id) =>
      transport.send(leader, { v: WIRE_VERSION, kind: 'ask', id, ask } satisfies Envelope),
    );
  }

  async #retry<T>(
    what: string,
    mayHaveHappened: () => boolean,
    attempt: () => Promise<{ done: T } | null>,
  ): Promise<T> {
    const { clock, requestMs } = this.#options;
    const deadline = clock.now() + requestMs;
    for (;;) {
      this.#checkRunning();
      const result = await attempt();
      if (result !== null) return result.done;
      this.#checkRunning();
      if (clock.now() >= deadline) break;
      await this.#pause(Math.max(1, Math.min(this.#timing.tickMs / 2, deadline - clock.now())));
    }
    const hint = '`pgorbit status` shows which agents can be reached.';
    if (mayHaveHappened()) {
      throw new PgorbitError(
        'timed-out',
        `could not confirm ${what} with a majority of the agents in time; it may still happen`,
        { hint },
      );
    }
    throw new PgorbitError(
      'agent-unreachable',
      `could not reach a majority of the agents for ${what}`,
      { hint },
    );
  }

  #checkRunning(): void {
    if (this.#failure !== undefined) {
      const why = this.#failure instanceof Error ? this.#failure.message : String(this.#failure);
      throw new PgorbitError('agent-failed', `this agent's consensus has stopped: ${why}`, {
        hint: 'Correct the cause, then start the agent again.',
        cause: this.#failure,
      });
    }
    if (this.#stopped || this.#driver === undefined)
      throw new PgorbitError('agent-failed', 'this agent is not running');
  }

  /** Waits for `ms`, or until the leader changes. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        cancel();
        this.#wakers.delete(done);
        resolve();
      };
      const cancel = this.#options.clock.after(ms, done);
      this.#wakers.add(done);
    });
  }

  /** The result of `work`, or null if it takes longer than `ms`. */
  #within<T>(ms: number, work: Promise<T>): Promise<T | null> {
    return new Promise((resolve, reject) => {
      const cancel = this.#options.clock.after(ms, () => resolve(null));
      work.finally(cancel).then(resolve, reject);
    });
  }

  #wake(): void {
    for (const waker of this.#wakers) waker();
  }

  // ---------------------------------------------------------------- events

  #progress(): void {
    this.#leadership.refresh();
    const recovery = this.recovery();
    if (!isDeepStrictEqual(recovery, this.#recoverySeen)) {
      this.#recoverySeen = recovery;
      this.#options.onRecovery(recovery);
    }
    const leader = this.#driver?.brief().leader ?? null;
    if (leader === this.#leaderSeen) return;
    this.#leaderSeen = leader;
    this.#pending.cancelExcept(leader);
    this.#barrier?.giveUp();
    this.#wake();
  }

  #fail(error: unknown): void {
    this.#failure = error;
    this.#leadership.stop();
    this.#letGo();
    this.#options.onFatal(error);
  }

  /** Ends all waiting calls. */
  #letGo(): void {
    this.#pending.cancelExcept(null);
    this.#barrier?.stop();
    this.#wake();
  }

  #receive(from: string, value: unknown, mayVote: boolean): void {
    if (this.#stopped || this.#failure !== undefined) return;
    const parsed = parseEnvelope(value);
    const why = !parsed.ok
      ? parsed.why
      : parsed.envelope.kind === 'raft' && parsed.envelope.message.from !== from
        ? `it claims to be from ${parsed.envelope.message.from}`
        : null;
    if (!parsed.ok || why !== null) {
      this.#options.onError(
        new PgorbitError('agent-failed', `ignored a consensus message from ${from}: ${why}`),
      );
      return;
    }
    const message = parsed.envelope;
    if (!mayVote && !this.#isFromLearner(message)) return;
    if (message.kind === 'raft') this.#step(message.message);
    if (message.kind === 'answer') this.#pending.answered(from, message.id, message.answer);
    if (message.kind === 'ask') this.#serve(from, message.id, message.ask);
  }

  #step(message: Message): void {
    if (message.type === 'pre-vote' && this.recovery() !== null)
      this.#driver!.receive(asInquiryReply(message, this.#options.run));
    this.#driver!.receive(message);
  }

  /**
   * Whether a learner may send this message: a reply to the leader, or a read request. This keeps a
   * compromised learner from posing as a leader, writing documents, or deposing the leader with a
   * higher term. Ignoring that term is safe, because a learner gets its terms only from leaders.
   */
  #isFromLearner(envelope: Envelope): boolean {
    if (envelope.kind !== 'raft') return false;
    const { message } = envelope;
    const { term, lastIndex, ticks } = this.#driver!.status();
    if (message.term > term) return false;
    if (message.type === 'append-reply')
      return Math.max(message.index, message.hintIndex) <= lastIndex && message.at <= ticks;
    if (message.type === 'heartbeat-reply') return message.at <= ticks;
    return message.type === 'read';
  }

  #serve(from: string, id: string, ask: LeaderRequest): void {
    this.#leaderRequests!.serve(ask)
      .then((answer) =>
        this.#options.transport.send(from, {
          v: WIRE_VERSION,
          kind: 'answer',
          id,
          answer,
        } satisfies Envelope),
      )
      .catch(this.#options.onError);
  }
}

/**
 * How agents send each other messages, addressed by host name. Messages may be lost, delayed,
 * duplicated and reordered, but not altered.
 */
export interface RaftTransport {
  /**
   * Never throws and never waits; a message that can't be sent is dropped. `message` is plain JSON
   * as defined in wire.ts.
   */
  send(to: string, message: object): void;
  /**
   * Sets the handler for incoming messages, replacing an earlier one. `from` is the authenticated
   * sender. `mayVote` is false for a learner that has never been a voter.
   */
  onMessage(handler: (from: string, message: unknown, mayVote: boolean) => void): void;
}
