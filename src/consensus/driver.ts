/**
 * The event loop around the Raft core. It takes a Ready (the core's pending work), makes it
 * durable, sends messages, applies entries, calls advance(), and only then handles new input. A
 * slow disk therefore delays heartbeats, and a leader that can't write loses its leadership.
 */
import type { CasResult } from './store.ts';
import type { Clock } from '../system/clock.ts';
import { mandateTicks } from './core/state.ts';
import { Raft, type RaftBrief, type RaftStatus, type RecoveryStatus } from './core/raft.ts';
import type { ConfChange, Message, Ready } from './core/types.ts';
import type { RaftStorage } from './log/storage.ts';
import type { Change, StateMachine } from './state-machine.ts';

const FROM_LEADER: ReadonlySet<Message['type']> = new Set(['append', 'heartbeat', 'snapshot']);

export interface Timing {
  /**
   * All values are in milliseconds. The heartbeat interval and the election timeout should be
   * multiples of the tick. An election begins after one to two election timeouts without a leader.
   */
  tickMs: number;
  heartbeatMs: number;
  electionMs: number;
  /** How long an agent that has started waits for absent voters (core/recovery.ts). */
  absentMs: number;
}

export interface DriverOptions {
  self: string;
  /** See RaftOptions. */
  run: string;
  trusted: boolean;
  timing: Timing;
  storage: RaftStorage;
  machine: StateMachine;
  clock: Clock;
  /** Returns a random integer in [0, limit). */
  random: (limit: number) => number;
  send: (to: string, message: Message) => void;
  /** Called when documents have changed. */
  onChanges: (changes: Change[]) => void;
  /** Called when role, leader, term, membership or mandate may have changed. */
  onProgress: () => void;
  /**
   * Called when the node has stopped permanently, because its disk failed or an invariant is
   * violated.
   */
  onFatal: (error: unknown) => void;
  /** The log is compacted after this many entries or characters of data. */
  compactAfter: { entries: number; characters: number };
}

/**
 * `again`: it is unknown whether the proposal was or will be applied. `result` is null for entries
 * that are not for the state machine.
 */
export type Outcome =
  | { kind: 'applied'; result: CasResult | null }
  | { kind: 'again'; why: string };

/**
 * Entries that are kept although the snapshot covers them, so that a follower with a small lag does
 * not need the snapshot.
 */
const KEPT_ENTRIES = 200;

/**
 * Work for the core, to be done between two Readies. `abandon` is called instead if the driver
 * stops first.
 */
interface Job {
  work: () => void;
  abandon?: (() => void) | undefined;
}

interface Waiter {
  term: number;
  done: (outcome: Outcome) => void;
}

export class Driver {
  readonly #options: DriverOptions;
  readonly #raft: Raft;
  readonly #tickTimes: TickTimes;
  readonly #inbox: Job[] = [];
  readonly #proposals = new Map<number, Waiter>();
  readonly #reads = new Map<string, () => void>();
  #confirmed: { index: number; done: () => void }[] = [];
  #appliedTerm = 0;
  #sinceSnapshot = { entries: 0, characters: 0 };
  #busy = false;
  #pumping: Promise<void> = Promise.resolve();
  #stopped = false;
  /** Whether a pause of this process has restarted the election timer since a leader was heard. */
  #pauseExcused = false;
  /** The sender of the last message from a leader, while such messages wait for the disk. */
  #waitingFrom: { leader: string; term: number } | null = null;
  /** When the last counted tick was due. */
  #lastTick: number;
  /** The next wake-up: when it is due, and how many ticks will have passed by then. */
  #awaited: { at: number; ticks: number };
  #timer: { at: number; cancel: () => void } | null = null;
  /** Whether the last wake-up was late by at least one tick. */
  #late = false;

  constructor(options: DriverOptions) {
    this.#options = options;
    const { self, timing, storage, random, clock, run, trusted } = options;
    const absentTicks = Math.round(timing.absentMs / timing.tickMs);
    const electionTicks = Math.round(timing.electionMs / timing.tickMs);
    this.#raft = new Raft(
      {
        id: self,
        electionTicks,
        heartbeatTicks: Math.max(1, Math.round(timing.heartbeatMs / timing.tickMs)),
        random,
        maxBatch: 256 * 1024,
        maxInflight: 16,
        run,
        trusted,
        absentTicks,
        vouchTicks: absentTicks,
      },
      storage.start,
    );
    this.#tickTimes = new TickTimes(2 * electionTicks);
    this.#tickTimes.note(0, clock.now());
    this.#lastTick = clock.now();
    this.#awaited = { at: this.#lastTick + timing.tickMs, ticks: 1 };
    options.machine.restore(storage.start.snapshot.data);
    this.#appliedTerm = storage.start.snapshot.term;
  }

  start(): void {
    this.#options.storage.waitForSpace?.(true);
    const { hardState, snapshot } = this.#options.storage.start;
    const first = hardState.term === 0 && snapshot.conf.voters[0] === this.#options.self;
    // In a new group there is no leader to wait for, so its first voter starts an election at once.
    this.#enqueue(() => {
      if (first) this.#raft.campaign();
    });
  }

  /** Resolves when the loop has stopped. Pending proposals get the outcome `again`. */
  async stop(): Promise<void> {
    this.#halt();
    this.#options.storage.waitForSpace?.(false);
    await this.#pumping;
  }

  status(): RaftStatus {
    return this.#raft.status();
  }

  recovery(): RecoveryStatus | null {
    return this.#raft.recovery();
  }

  brief(): RaftBrief {
    return this.#raft.brief();
  }

  /**
   * When this node's mandate as the leader ends, in milliseconds of the monotonic clock; -Infinity
   * if it has none.
   */
  mandateEnd(): number {
    const { timing } = this.#options;
    const { role, term } = this.known();
    // Until a leader has applied an entry of its own term, it may not know all decisions of its
    // predecessors.
    if (role !== 'leader' || this.#stopped || this.#appliedTerm !== term) return -Infinity;
    const ticks = mandateTicks({ electionTicks: Math.round(timing.electionMs / timing.tickMs) });
    return this.#tickTimes.mandateEnd(this.#raft.mandateStart(), ticks * timing.tickMs);
  }

  receive(message: Message): void {
    if (FROM_LEADER.has(message.type)) this.#pauseExcused = false;
    this.#enqueue(() => {
      this.#waitingFrom = null;
      this.#raft.step(message);
    });
    const { term, leader } = this.known();
    const isNew = message.term > term || (message.term === term && leader === null);
    if (!FROM_LEADER.has(message.type) || this.#inbox.length === 0 || !isNew) return;
    this.#waitingFrom = { leader: message.from, term: message.term };
    this.#options.onProgress();
  }

  /**
   * Like brief(), but includes a new leader whose messages still wait for the disk. An agent whose
   * disk hangs has to find the leader, to report that.
   */
  known(): RaftBrief {
    const brief = this.#raft.brief();
    return this.#waitingFrom === null
      ? brief
      : { ...brief, role: 'follower', ...this.#waitingFrom };
  }

  /**
   * Proposes a command for the state machine. `again` means that it is unknown whether the command
   * was or will be applied.
   */
  propose(data: string): Promise<Outcome> {
    return this.#wait(() => this.#raft.propose(data));
  }

  proposeConf(change: ConfChange): Promise<Outcome> {
    return this.#wait(() => this.#raft.proposeConf(change));
  }

  /** Transfers leadership. Resolves with false if `to` can't take over. */
  transfer(to: string): Promise<boolean> {
    return new Promise((resolve) => {
      this.#enqueue(
        () => resolve(this.#raft.transferLeader(to)),
        () => resolve(false),
      );
    });
  }

  /**
   * Calls `done` once everything that was committed before this call has been applied here. If that
   * takes too long, call forget(context) and try again.
   */
  readIndex(context: string, done: () => void): void {
    this.#reads.set(context, done);
    this.#enqueue(() => {
      if (this.#reads.has(context)) this.#raft.readIndex(context);
    });
  }

  forget(context: string): void {
    this.#reads.delete(context);
  }

  #wait(offer: () => ReturnType<Raft['propose']>): Promise<Outcome> {
    return new Promise((resolve) => {
      this.#enqueue(
        () => {
          const proposed = offer();
          if (proposed.ok)
            this.#proposals.set(proposed.index, { term: proposed.term, done: resolve });
          else resolve({ kind: 'again', why: proposed.why });
        },
        () => resolve({ kind: 'again', why: 'the agent is stopping' }),
      );
    });
  }

  // ---------------------------------------------------------------- the loop

  #enqueue(work: () => void, abandon?: () => void): void {
    if (this.#stopped) return abandon?.();
    this.#inbox.push({ work, abandon });
    if (this.#busy) return;
    this.#busy = true;
    this.#pumping = this.#pump();
  }

  async #pump(): Promise<void> {
    try {
      while (!this.#stopped) {
        this.#countTicks();
        for (let job = this.#inbox.shift(); job !== undefined; job = this.#inbox.shift())
          job.work();
        this.#awaitTick();
        const ready = this.#raft.ready();
        if (ready !== null) await this.#carryOut(ready);
        else {
          this.#options.onProgress();
          if (this.#inbox.length === 0) break;
        }
      }
    } catch (error) {
      this.#halt();
      this.#options.onFatal(error);
    } finally {
      this.#busy = false;
    }
  }

  async #carryOut(ready: Ready): Promise<void> {
    const { storage, machine, send, onChanges, onProgress } = this.#options;
    if (ready.hardState !== null || ready.entries.length > 0 || ready.snapshot !== null)
      await storage.save(ready);
    if (this.#stopped) return;
    // Report a loss of leadership before sending a message that could make another node the leader.
    onProgress();
    for (const message of ready.messages) send(message.to, message);
    const changes: Change[] = [];
    if (ready.snapshot !== null) {
      this.#appliedTerm = ready.snapshot.term;
      changes.push(...machine.restore(ready.snapshot.data));
    }
    const outcomes: (() => void)[] = [];
    for (const entry of ready.committed) {
      const applied = entry.kind === 'data' ? machine.apply(entry.data) : null;
      if (applied?.change) changes.push(applied.change);
      this.#appliedTerm = entry.term;
      this.#sinceSnapshot.entries += 1;
      this.#sinceSnapshot.characters += entry.data.length;
      const waiter = this.#proposals.get(entry.index);
      this.#proposals.delete(entry.index);
      if (waiter?.term === entry.term)
        outcomes.push(() => waiter.done({ kind: 'applied', result: applied?.result ?? null }));
      else if (waiter !== undefined)
        outcomes.push(() => waiter.done({ kind: 'again', why: 'another leader' }));
    }
    this.#raft.advance();
    if (changes.length > 0) onChanges(changes);
    for (const answer of outcomes) answer();
    this.#answerReads(ready);
    if (this.#raft.brief().role !== 'leader') this.#giveUpProposals('no longer the leader');
    await this.#compact();
    onProgress();
  }

  #answerReads(ready: Ready): void {
    if (ready.readStates.length === 0 && this.#confirmed.length === 0) return;
    for (const { context, index } of ready.readStates) {
      const done = this.#reads.get(context);
      this.#reads.delete(context);
      if (done !== undefined) this.#confirmed.push({ index, done });
    }
    const { applied } = this.#raft.brief();
    const due = this.#confirmed.filter(({ index }) => index <= applied);
    this.#confirmed = this.#confirmed.filter(({ index }) => index > applied);
    for (const { done } of due) done();
  }

  async #compact(): Promise<void> {
    const { compactAfter, machine, storage } = this.#options;
    const { entries, characters } = this.#sinceSnapshot;
    if (this.#stopped || (entries < compactAfter.entries && characters < compactAfter.characters))
      return;
    this.#sinceSnapshot = { entries: 0, characters: 0 };
    await storage.compact(
      this.#raft.compact(machine.snapshot(), Math.min(KEPT_ENTRIES, compactAfter.entries)),
    );
  }

  #giveUpProposals(why: string): void {
    if (this.#proposals.size === 0) return;
    const waiters = [...this.#proposals.values()];
    this.#proposals.clear();
    for (const { done } of waiters) done({ kind: 'again', why });
  }

  #halt(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#giveUpProposals('the agent is stopping');
    for (const { abandon } of this.#inbox.splice(0)) abandon?.();
  }

  /**
   * Schedules the next wake-up: the next tick at which something can happen. Ticks in between are
   * counted later, together. While wake-ups are late, the loop wakes for every tick.
   */
  #awaitTick(): void {
    if (this.#stopped) return;
    const { clock, timing } = this.#options;
    const ticks = this.#late ? 1 : this.#raft.ticksToNext();
    const at = this.#lastTick + ticks * timing.tickMs;
    this.#awaited = { at, ticks };
    if (this.#timer?.at === at) return;
    this.#timer?.cancel();
    const cancel = clock.after(Math.max(1, at - clock.now()), () => {
      this.#timer = null;
      this.#enqueue(() => undefined);
    });
    this.#timer = { at, cancel };
  }

  /**
   * Counts the ticks that have passed.
   *
   * Ticks never run ahead of the clock, because the promise not to vote is measured in ticks. If
   * the wake-up was late, the missed ticks are skipped: time in which this process could not run,
   * for example because of a slow disk, must not count as silence of the leader. A long pause also
   * restarts the election timer, but only once until a leader is heard again, so that a failed
   * leader is replaced even on a machine where every tick is late.
   */
  #countTicks(): void {
    const {
      clock,
      timing: { tickMs, electionMs },
    } = this.#options;
    const now = clock.now();
    const passed = Math.min(Math.floor((now - this.#lastTick) / tickMs), this.#awaited.ticks);
    if (passed < 1) return;
    const late = now - this.#awaited.at;
    this.#late = late >= tickMs;
    this.#lastTick = this.#late ? now : this.#lastTick + passed * tickMs;
    for (let tick = 1; tick < passed; tick += 1) this.#tick(now);
    if (this.#late) this.#raft.hurryHeartbeat();
    if (late > electionMs) this.#raft.notePause();
    if (late > electionMs / 2 && !this.#pauseExcused) {
      this.#pauseExcused = true;
      this.#raft.restartElectionTimer();
    }
    this.#tick(now);
    this.#awaited = { ...this.#awaited, ticks: this.#awaited.ticks - passed };
  }

  #tick(now: number): void {
    this.#raft.tick();
    this.#tickTimes.note(this.#raft.brief().ticks, now);
  }
}

/**
 * Remembers when each tick was counted. A message that carries a tick was written after that time.
 * A mandate that is counted from there ends early rather than late, even if the process was frozen in
 * between.
 */
export class TickTimes {
  readonly #keep: number;
  readonly #times = new Map<number, number>();

  /** @param keep how many ticks are remembered */
  constructor(keep: number) {
    this.#keep = keep;
  }

  note(tick: number, now: number): void {
    this.#times.set(tick, now);
    this.#times.delete(tick - this.#keep);
  }

  /** When a mandate of `ms` that starts at `tick` ends; -Infinity if the tick is unknown. */
  mandateEnd(tick: number | null, ms: number): number {
    const from = tick === null ? undefined : this.#times.get(tick);
    return from === undefined ? -Infinity : from + ms;
  }
}
