/**
 * A simplified model of the agents' consensus, with everything that affects the groups: terms,
 * durable votes, a leader whose mandate ends before another one can be elected, writes that need a
 * majority and whose result may be unknown, and followers that learn late. Each log entry contains
 * the whole state, so that the newest entry replaces all earlier ones. The real implementation in
 * src/consensus/core has its own tests. This model gives the same guarantees with far fewer events.
 */
import { Bell } from '../../src/system/lifecycle.ts';
import type { SimProcess } from '../kernel/process.ts';
import type { Documents } from './store.ts';
import type { World } from './world.ts';

// These are the values of TIMING in src/agent/process/consensus.ts.
const HEARTBEAT_MS = 200;
const ELECTION_MS = 500;
/** The mandate ends before another leader can be elected (src/consensus/README.md). */
const MANDATE_MS = 400;
/** If no majority has confirmed a write within this time, its result is unknown. */
const WRITE_MS = 2_000;

interface RaftListener {
  /** Called when this agent learns of newer committed documents. */
  learned: () => void;
  /** Called when the leader changes or becomes unknown. */
  led: (leadership: { self: boolean; term: number }) => void;
}

interface Position {
  term: number;
  index: number;
}

interface Entry extends Position {
  documents: Documents;
}

/** The contents of an agent's raft folder, which survive crashes and restarts. */
export interface RaftDisk {
  term: number;
  vote: string | null;
  last: Entry;
  /**
   * The newest state that the agent knows to be committed, and the possibly older state to which
   * `committed` falls back after a power failure.
   */
  committed: Documents;
  committedDurably: Documents;
  /**
   * Set by the fault that replaces the disk, until the agent has recovered. A real agent can't know
   * this: it asks after every start, and gives up on absent voters after a while, which is two faults.
   */
  doubted?: boolean;
}

type Message =
  | { type: 'ask'; from: string; term: number; pre: boolean; last: Position }
  | { type: 'vote'; from: string; term: number; pre: boolean }
  | {
      type: 'append';
      from: string;
      term: number;
      at: number;
      entry: Entry;
      committed: Documents;
      leads: boolean;
      majorityAt: number;
    }
  | { type: 'inquiry'; from: string; at: number }
  | { type: 'answer'; from: string; term: number; at: number; last: Position }
  | { type: 'held'; from: string; term: number; at: number; index: number };

const atLeast = (a: Position, b: Position): boolean =>
  a.term > b.term || (a.term === b.term && a.index >= b.index);

export class RaftNode {
  readonly #world: World;
  readonly #host: string;
  readonly #process: SimProcess;
  readonly #disk: RaftDisk;
  readonly #tell: RaftListener;
  role: 'follower' | 'leader' = 'follower';
  /** The last leader from which this agent received a message. */
  leader: string | null = null;
  committed: Documents;
  /**
   * Whether this agent has received the newest state since its start. The real agent uses a read
   * request for this.
   */
  current = false;
  readonly #startedAt: number;
  #heardAt: number;
  #patience = 0;
  #votes = new Set<string>();
  #asking: { term: number; pre: boolean } | null = null;
  /**
   * For the leader: what each host last acknowledged, and when the acknowledged message was sent.
   */
  #held = new Map<string, { index: number; at: number }>();
  /**
   * For the leader: the last time at which it sent a message that a majority has acknowledged
   * since.
   */
  #majorityAt = -Infinity;
  #pending: Entry[] = [];
  #committedIndex = 0;
  /** The time at which this agent, as leader, first committed an entry of its term, or null. */
  #leadsSince: number | null = null;
  /** Wakes each write in progress when an entry is committed or this agent loses leadership. */
  readonly #writes = new Set<Bell>();
  /** The leader at the time of the last announcement. */
  #announced: string | null = null;
  /** With a doubted disk: the answers, and once they suffice, the position that a log must reach. */
  readonly #answers = new Map<string, { term: number; last: Position }>();
  #floor: Position | null = null;

  constructor(world: World, host: string, process: SimProcess, disk: RaftDisk, tell: RaftListener) {
    this.#world = world;
    this.#host = host;
    this.#process = process;
    this.#disk = disk;
    this.#tell = tell;
    this.committed = disk.committed;
    // After a restart, an agent votes for nobody for a while, because it may have acknowledged a
    // leader just before.
    this.#heardAt = world.clock.now;
    this.#startedAt = world.clock.now;
  }

  start(): void {
    this.#patience = this.#draw();
    this.#process.after(this.#world.voters.length === 1 ? 5 : this.#world.random.int(10, 250), () =>
      this.#tick(),
    );
  }

  get isVoter(): boolean {
    return this.#world.voters.includes(this.#host);
  }

  get term(): number {
    return this.#disk.term;
  }

  /**
   * Whether this agent is the leader and has a valid mandate. This is true for at most one agent at
   * any time.
   */
  self(): boolean {
    return this.#leadsSince !== null && this.#world.clock.now < this.#mandateEnd();
  }

  /**
   * Applies `change` to the newest state and writes the result. @returns true if the write was
   * committed, false if it was refused or its result is unknown.
   */
  async write(change: (documents: Documents) => Documents | null): Promise<boolean> {
    if (!this.self()) return false;
    const next = change(this.#disk.last.documents);
    if (next === null) return false;
    const { term } = this.#disk;
    const { index } = this.#append(next);
    const end = this.#world.clock.now + WRITE_MS;
    const bell = new Bell(this.#process);
    this.#writes.add(bell);
    while (
      this.role === 'leader' &&
      this.#disk.term === term &&
      this.#committedIndex < index &&
      this.#world.clock.now < end
    )
      await bell.wait(end - this.#world.clock.now);
    this.#writes.delete(bell);
    return this.#disk.term === term && this.#committedIndex >= index;
  }

  // ------------------------------------------------------------------ time

  #draw(): number {
    return this.#world.voters.length === 1
      ? 0
      : this.#world.random.int(ELECTION_MS, 2 * ELECTION_MS);
  }

  #tick(): void {
    const { now } = this.#world.clock;
    if (this.role === 'leader') {
      if (now >= this.#mandateEnd() + ELECTION_MS - MANDATE_MS) this.#follow(null);
      else this.#spread();
    } else if (this.#disk.doubted) this.#inquire();
    else if (this.isVoter && now - this.#heardAt >= this.#patience) this.#campaign(true);
    this.#announce();
    this.#world.clock.after(
      this.role === 'leader' ? HEARTBEAT_MS : this.#world.random.int(150, 300),
      () => this.#tick(),
      this.#process,
    );
  }

  /** Announces a change of the leader. */
  #announce(): void {
    const leader = this.self() ? 'this agent, which decides' : this.leader;
    if (leader === this.#announced) return;
    this.#announced = leader;
    this.#tell.led({ self: this.self(), term: this.term });
  }

  #mandateEnd(): number {
    if (this.role !== 'leader') return -Infinity;
    return this.#world.voters.length === 1 ? Infinity : this.#majorityAt + MANDATE_MS;
  }

  // ------------------------------------------------------------------ elections

  #campaign(pre: boolean): void {
    const disk = this.#disk;
    this.leader = null;
    this.#patience = this.#draw();
    this.#heardAt = pre ? this.#world.clock.now - ELECTION_MS : this.#heardAt;
    if (!pre) {
      disk.term += 1;
      disk.vote = this.#host;
    }
    this.#asking = { term: pre ? disk.term + 1 : disk.term, pre };
    this.#votes = new Set([this.#host]);
    if (this.#counted()) return;
    for (const host of this.#world.voters)
      this.#send(host, { type: 'ask', from: this.#host, ...this.#asking, last: disk.last });
  }

  #counted(): boolean {
    if (this.#asking === null || this.#votes.size * 2 <= this.#world.voters.length) return false;
    const { pre } = this.#asking;
    this.#asking = null;
    if (pre) this.#campaign(false);
    else this.#lead();
    return true;
  }

  #lead(): void {
    const disk = this.#disk;
    this.role = 'leader';
    this.leader = this.#host;
    this.#held.clear();
    this.#majorityAt = -Infinity;
    this.#pending = [];
    this.#world.trace(() => `${this.#host} leads the agents in term ${disk.term}`);
    this.#append(disk.last.documents);
  }

  #follow(leader: string | null): void {
    if (this.role === 'leader') this.#world.trace(() => `${this.#host} no longer leads the agents`);
    this.role = 'follower';
    this.leader = leader;
    this.#leadsSince = null;
    this.#asking = null;
    for (const bell of this.#writes) bell.ring();
  }

  // ------------------------------------------------------------------ recovery

  #inquire(): void {
    const { voters, clock } = this.#world;
    if (this.#floor !== null) return;
    for (const host of voters)
      this.#send(host, { type: 'inquiry', from: this.#host, at: clock.now });
  }

  #onAnswer(answer: Extract<Message, { type: 'answer' }>): void {
    const disk = this.#disk;
    if (!disk.doubted || this.#floor !== null || answer.at < this.#startedAt) return;
    this.#answers.set(answer.from, answer);
    if (this.#world.voters.some((host) => host !== this.#host && !this.#answers.has(host))) return;
    const answers = [...this.#answers.values()];
    disk.term = Math.max(disk.term, ...answers.map(({ term }) => term));
    this.#setFloor(answers.map(({ last }) => last).reduce((a, b) => (atLeast(a, b) ? a : b)));
  }

  #setFloor(floor: Position): void {
    const disk = this.#disk;
    this.#floor = floor;
    disk.vote = this.#host;
    if (atLeast(disk.last, floor)) disk.doubted = false;
  }

  // ------------------------------------------------------------------ messages

  #send(to: string, message: Message): void {
    if (to === this.#host) return;
    const world = this.#world;
    const send = (): void =>
      world.network.datagram(this.#host, to, () => {
        const agent = world.agents.get(to);
        agent?.process.deliver(() => {
          agent.raft.take(message);
          agent.raft.#announce();
        });
      });
    const lag = world.network.lagging.get(to);
    if (lag === undefined) send();
    else world.clock.after(lag, send);
  }

  take(message: Message): void {
    const disk = this.#disk;
    if (message.type === 'inquiry') {
      const { term, last } = disk;
      this.#send(message.from, { type: 'answer', from: this.#host, term, last, at: message.at });
      return;
    }
    if (message.type === 'answer') {
      this.#onAnswer(message);
      return;
    }
    if (message.type === 'ask') {
      this.#onAsk(message);
      return;
    }
    if (message.type === 'vote') {
      if (
        this.#asking === null ||
        this.#asking.pre !== message.pre ||
        this.#asking.term !== message.term
      )
        return;
      this.#votes.add(message.from);
      this.#counted();
      return;
    }
    if (message.type === 'append') {
      if (message.term < disk.term) {
        this.#tellTerm(message.from);
        return;
      }
      this.#onAppend(message);
      return;
    }
    if (message.term > disk.term) {
      disk.term = message.term;
      disk.vote = null;
      this.#follow(null);
    } else if (this.role === 'leader' && message.term === disk.term) this.#onHeld(message);
  }

  #onAsk(message: Extract<Message, { type: 'ask' }>): void {
    const disk = this.#disk;
    const promised = this.role === 'leader' || this.#world.clock.now - this.#heardAt < ELECTION_MS;
    // The refusal tells the term, as in src/consensus: the candidate may have no other way to learn it.
    if (message.pre && message.term <= disk.term) this.#tellTerm(message.from);
    if (promised || message.term < disk.term || !atLeast(message.last, disk.last)) return;
    if (disk.doubted && (this.#floor === null || !atLeast(message.last, this.#floor))) return;
    if (message.pre) {
      if (message.term <= disk.term) return;
    } else {
      if (message.term === disk.term && disk.vote !== null && disk.vote !== message.from) return;
      disk.term = message.term;
      disk.vote = message.from;
      this.#asking = null;
      this.#patience = this.#draw();
      this.#heardAt = this.#world.clock.now - ELECTION_MS;
    }
    this.#send(message.from, {
      type: 'vote',
      from: this.#host,
      term: message.term,
      pre: message.pre,
    });
  }

  /** Answers a host whose term is outdated. */
  #tellTerm(to: string): void {
    this.#send(to, { type: 'held', from: this.#host, term: this.#disk.term, at: 0, index: 0 });
  }

  #onAppend(message: Extract<Message, { type: 'append' }>): void {
    const disk = this.#disk;
    if (message.term > disk.term) {
      disk.term = message.term;
      disk.vote = null;
    }
    if (this.role === 'leader' || this.leader !== message.from) this.#follow(message.from);
    this.#heardAt = this.#world.clock.now;
    if (atLeast(message.entry, disk.last)) disk.last = message.entry;
    this.#commit(message.committed);
    if (disk.doubted) {
      // A majority without this agent has confirmed the leader since the agent's start.
      const floor = this.#floor ?? (message.majorityAt > this.#startedAt ? message.entry : null);
      if (floor === null) return;
      this.#setFloor(floor);
    }
    if (message.leads && message.at >= this.#startedAt) this.current = true;
    this.#send(message.from, {
      type: 'held',
      from: this.#host,
      term: disk.term,
      at: message.at,
      index: disk.last.index,
    });
  }

  // ------------------------------------------------------------------ the leader's log

  #append(documents: Documents): Entry {
    const disk = this.#disk;
    disk.last = { term: disk.term, index: disk.last.index + 1, documents };
    this.#pending.push(disk.last);
    this.#advance();
    this.#spread();
    return disk.last;
  }

  #spread(): void {
    const world = this.#world;
    const message: Message = {
      type: 'append',
      from: this.#host,
      term: this.#disk.term,
      at: world.clock.now,
      entry: this.#disk.last,
      committed: this.committed,
      leads: this.self(),
      majorityAt: this.#majorityAt,
    };
    for (const host of world.hosts) this.#send(host, message);
  }

  #onHeld({ from, index, at }: Extract<Message, { type: 'held' }>): void {
    const before = this.#held.get(from);
    this.#held.set(from, {
      index: Math.max(index, before?.index ?? 0),
      at: Math.max(at, before?.at ?? 0),
    });
    const { voters } = this.#world;
    if (!voters.includes(from)) return;
    // Find the latest send time for which a majority has acknowledged that message or a later one.
    for (const host of voters) {
      const time = this.#held.get(host)?.at ?? -Infinity;
      if (time <= this.#majorityAt) continue;
      let count = 1;
      for (const other of voters) if ((this.#held.get(other)?.at ?? -Infinity) >= time) count += 1;
      if (count * 2 > voters.length) this.#majorityAt = time;
    }
    this.#advance();
  }

  /** Commits the entries that a majority has. */
  #advance(): void {
    if (this.#pending.length === 0) return;
    const { voters, clock } = this.#world;
    const held = voters
      .map((host) =>
        host === this.#host ? this.#disk.last.index : (this.#held.get(host)?.index ?? 0),
      )
      .sort((a, b) => b - a);
    const index = held[Math.floor(voters.length / 2)]!;
    let spread = false;
    while (this.#pending.length > 0 && this.#pending[0]!.index <= index) {
      const entry = this.#pending.shift()!;
      this.#committedIndex = entry.index;
      this.#world.store.commit(entry.documents);
      this.#leadsSince ??= clock.now;
      this.#commit(entry.documents);
      this.current = true;
      spread = true;
    }
    if (!spread) return;
    this.#spread();
    for (const bell of this.#writes) bell.ring();
  }

  #commit(documents: Documents): void {
    if (documents.revision <= this.committed.revision) return;
    this.committed = documents;
    this.#disk.committed = documents;
    if (this.#world.random.chance(0.4)) this.#disk.committedDurably = documents;
    this.#tell.learned();
  }
}
