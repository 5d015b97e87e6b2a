/**
 * The Raft core: no I/O, no clock, and randomness only from the caller. The interface is that of
 * etcd-io/raft. A driver (../driver.ts) passes in ticks, messages and proposals. It then takes a
 * Ready (a batch of pending work), makes it durable, sends the messages, applies the entries, and
 * calls advance(). Between ready() and advance() it must not call anything else.
 *
 * - types.ts: entries, messages, Ready
 * - log.ts: the log in memory
 * - progress.ts: flow control for each follower
 * - membership.ts: members and majorities
 * - state.ts: a node's state, its changes of role, the mandate
 * - election.ts: pre-vote, vote, and the promise to the leader
 * - replication.ts: appends, commits, snapshots, transfer of leadership, membership changes
 * - reads.ts: linearizable reads
 * - recovery.ts: a node that has started, and may have lost its state
 *
 * A change of behaviour shows up in testdata/*.txt. Run the tests with UPDATE_GOLDEN=1 to rewrite
 * the files, and review the diff. properties.test.ts and mutation.test.ts must pass unchanged. A
 * change of Message needs a new version in ../wire.ts.
 */
import { campaign, isPromised, onPreVote, onVote, onVoteReply } from './election.ts';
import { addRead } from './reads.ts';
import {
  awaitedVoters,
  beginRecovery,
  checkRecovered,
  inquireOf,
  refuseFork,
  stepRecovery,
  tickRecovery,
} from './recovery.ts';
import {
  appendEntry,
  applyConfChange,
  noteStable,
  onAppend,
  onAppendReply,
  onHeartbeat,
  onHeartbeatReply,
  onSnapshot,
  startTransfer,
} from './replication.ts';
import {
  broadcastHeartbeat,
  becomeFollower,
  committedInTerm,
  isDisabled,
  mandateStart,
  majorityHeardAt,
  newState,
  send,
  type RaftState,
} from './state.ts';
import type {
  Conf,
  ConfChange,
  HardState,
  Message,
  RaftOptions,
  RaftRole,
  RaftStart,
  Ready,
  Snapshot,
} from './types.ts';

export interface RecoveryStatus {
  /** Whether the node's state is known to be blank or old. */
  lost: boolean;
  /** The voters whose answers it waits for. */
  awaited: string[];
}

export interface RaftStatus {
  id: string;
  role: RaftRole;
  term: number;
  leader: string | null;
  conf: Conf;
  committed: number;
  applied: number;
  lastIndex: number;
  /**
   * Whether the leader has committed an entry of its own term. Only then does it know which entries
   * of earlier terms are committed.
   */
  committedInTerm: boolean;
  /** Ticks since this node started. `mandateStart` is a value of this counter. */
  ticks: number;
  /** The tick at which the leader's mandate starts; null if it has none. */
  mandateStart: number | null;
  /** Null once the node takes its full part in the group. */
  recovery: RecoveryStatus | null;
  /** The leader's view of the members; empty on other nodes. `ackedAt` is a tick. */
  progress: {
    id: string;
    match: number;
    next: number;
    state: 'probe' | 'replicate' | 'snapshot';
    ackedAt: number | null;
  }[];
}

/** The part of the status that is needed at every tick and message, and is cheap to compute. */
export type RaftBrief = Pick<RaftStatus, 'id' | 'role' | 'term' | 'leader' | 'ticks' | 'applied'>;

/** Why a proposal was refused. */
export type Refusal = 'not-leader' | 'transferring' | 'conf-pending' | 'nothing-received';
export type Proposed = { ok: true; index: number; term: number } | { ok: false; why: Refusal };

/** A heartbeat may be late by this many ticks before the follower counts each tick separately. */
const HEARTBEAT_LATE_TICKS = 2;

const FROM_LEADER: ReadonlySet<Message['type']> = new Set(['append', 'heartbeat', 'snapshot']);

export class Raft {
  readonly #state: RaftState;
  #saved: HardState;
  #outstanding: Ready | null = null;

  constructor(options: RaftOptions, start: RaftStart) {
    if (
      options.electionTicks < 4 ||
      options.heartbeatTicks < 1 ||
      options.heartbeatTicks >= options.electionTicks
    ) {
      throw new Error(
        `raft: electionTicks ${options.electionTicks} and heartbeatTicks ${options.heartbeatTicks} do not fit`,
      );
    }
    this.#state = newState(options, start);
    this.#saved = start.hardState;
    if (isDisabled(this.#state, 'recovery')) this.#state.lost = false;
    else if (this.#state.lost || !options.trusted) beginRecovery(this.#state);
  }

  /** Must be called once per tick. */
  tick(): void {
    this.#mayChange();
    const state = this.#state;
    state.ticks += 1;
    state.leaderContact += 1;
    if (state.role === 'leader') tickLeader(state);
    else {
      tickRecovery(state);
      state.electionElapsed += 1;
      // A single voter has nobody to wait for. But if it has heard a leader before the others were
      // removed, it keeps its promise not to vote for an election timeout.
      const alone = state.conf.voters.length === 1 && !isPromised(state);
      if (state.electionElapsed >= state.electionDeadline || alone) {
        state.electionElapsed = 0;
        campaign(state, false);
      }
    }
  }

  /**
   * The number of ticks until something can happen without a message, at least 1. The caller may
   * sleep until then, and count the ticks in between together, but it must count them before it
   * passes in any other input. When a heartbeat is overdue, a follower counts every tick
   * separately, so that the caller can distinguish its own pauses from the leader's silence.
   */
  ticksToNext(): number {
    const {
      role,
      ticks,
      leaderSince,
      heartbeatElapsed,
      electionElapsed,
      electionDeadline,
      transfer,
      conf,
      options,
    } = this.#state;
    const { electionTicks, heartbeatTicks } = options;
    if (role !== 'leader') {
      if (conf.voters.length === 1 || this.#state.recovery !== null) return 1;
      return Math.max(
        1,
        Math.min(electionDeadline, heartbeatTicks + HEARTBEAT_LATE_TICKS) - electionElapsed,
      );
    }
    const quorum = electionTicks - (ticks - Math.max(majorityHeardAt(this.#state), leaderSince));
    const handOver = transfer === null ? Infinity : electionTicks - transfer.elapsed;
    return Math.max(1, Math.min(heartbeatTicks - heartbeatElapsed, quorum, handOver));
  }

  /**
   * To be called after a pause of this process. The leader has not necessarily been silent, since
   * its messages may not have been read yet. This delays only the node's own candidacy; promises to
   * other nodes are not affected.
   */
  restartElectionTimer(): void {
    this.#mayChange();
    this.#state.electionElapsed = 0;
  }

  /** To be called after every pause of this process, since ticks have not measured it. */
  notePause(): void {
    this.#mayChange();
    this.#state.workedWith.clear();
  }

  /**
   * To be called when ticks are late. The leader sends a heartbeat with the next tick, however few
   * ticks have passed since the last one.
   */
  hurryHeartbeat(): void {
    this.#mayChange();
    this.#state.heartbeatElapsed = this.#state.options.heartbeatTicks;
  }

  /**
   * Starts an election without waiting for the election timeout, unless a leader was heard
   * recently.
   */
  campaign(): void {
    this.#mayChange();
    if (!isPromised(this.#state)) campaign(this.#state, false);
  }

  /**
   * Handles a message.
   * @throws Error if the message shows that an invariant is violated; the node must then stop
   */
  step(message: Message): void {
    this.#mayChange();
    const state = this.#state;
    if (FROM_LEADER.has(message.type)) refuseFork(state, message);
    if (!stepRecovery(state, message) && checkTerm(state, message)) {
      if (FROM_LEADER.has(message.type)) hearLeader(state, message.from);
      if (message.type === 'heartbeat' || message.type === 'heartbeat-reply')
        state.workedWith.set(message.from, state.ticks);
      dispatch(state, message);
    }
    inquireOf(state, message.from);
  }

  /**
   * Proposes an entry with `data`. Only the leader accepts proposals, and the entry may still be
   * lost.
   */
  propose(data: string): Proposed {
    this.#mayChange();
    const state = this.#state;
    if (state.role !== 'leader') return { ok: false, why: 'not-leader' };
    if (state.transfer !== null) return { ok: false, why: 'transferring' };
    return { ok: true, index: appendEntry(state, 'data', data).index, term: state.term };
  }

  /**
   * Proposes a membership change. It is refused while an earlier change is not applied yet, and if
   * a learner that has received nothing is to be promoted.
   */
  proposeConf(change: ConfChange): Proposed {
    this.#mayChange();
    const state = this.#state;
    if (state.role !== 'leader') return { ok: false, why: 'not-leader' };
    if (state.transfer !== null) return { ok: false, why: 'transferring' };
    if (state.pendingConfIndex > state.log.applied || !committedInTerm(state))
      return { ok: false, why: 'conf-pending' };
    // A node that has received nothing refuses to vote, but would count towards the quorum size.
    if (change.op === 'promote' && state.progress.get(change.id)?.match === 0)
      return { ok: false, why: 'nothing-received' };
    const entry = appendEntry(state, 'conf', JSON.stringify(change));
    state.pendingConfIndex = entry.index;
    return { ok: true, index: entry.index, term: state.term };
  }

  /**
   * Starts the transfer of leadership to a voter. Returns false if this is not the leader, or `to`
   * can't take over.
   */
  transferLeader(to: string): boolean {
    this.#mayChange();
    return startTransfer(this.#state, to);
  }

  /**
   * Requests a linearizable read. A ReadState with `context`, which must be unique, appears in a
   * later Ready. It never appears if the leader changes or messages are lost; then ask again.
   * Returns false if no leader is known.
   */
  readIndex(context: string): boolean {
    this.#mayChange();
    const state = this.#state;
    if (state.role === 'leader') addRead(state, context, state.id);
    else if (state.leader === null) return false;
    else send(state, state.leader, { type: 'read', context });
    return true;
  }

  /** The work for the driver, or null if there is none. */
  ready(): Ready | null {
    this.#mayChange();
    const state = this.#state;
    const { log } = state;
    const hard: HardState = { term: state.term, vote: state.vote, commit: log.committed };
    if (state.lost) hard.lost = true;
    const saved = this.#saved;
    // A node that has stored nothing is lost without saying so.
    const voted =
      hard.term !== saved.term ||
      hard.vote !== saved.vote ||
      (hard.lost !== saved.lost && hard.term > 0);
    const changed = voted || hard.commit !== this.#saved.commit;
    const entries = log.slice(log.stable + 1, log.lastIndex);
    const committed = log.slice(
      Math.max(log.applied, log.pendingSnapshot?.index ?? 0) + 1,
      log.committed,
    );
    const nothing =
      !changed && entries.length === 0 && committed.length === 0 && log.pendingSnapshot === null;
    if (nothing && state.outbox.length === 0 && state.readStates.length === 0) return null;
    const mustSync =
      voted ||
      entries.length > 0 ||
      log.pendingSnapshot !== null ||
      committed.some((entry) => entry.kind === 'conf');
    this.#outstanding = {
      hardState: changed ? hard : null,
      entries,
      snapshot: log.pendingSnapshot,
      messages: state.outbox,
      committed,
      readStates: state.readStates,
      mustSync,
    };
    state.outbox = [];
    state.readStates = [];
    this.#saved = hard;
    return this.#outstanding;
  }

  /** Must be called when the work of the last Ready is done. */
  advance(): void {
    const ready = this.#outstanding;
    if (ready === null) throw new Error('raft: advance() without ready()');
    this.#outstanding = null;
    const state = this.#state;
    const { log } = state;
    if (ready.snapshot !== null) {
      log.pendingSnapshot = null;
      log.applied = ready.snapshot.index;
    }
    log.stable = log.lastIndex;
    for (const entry of ready.committed) {
      log.applied = entry.index;
      if (entry.kind === 'conf') applyConfChange(state, JSON.parse(entry.data) as ConfChange);
    }
    noteStable(state);
    checkRecovered(state);
  }

  /**
   * Creates a snapshot of `data`, the application's state after all applied entries, and removes
   * the entries before it except for the last `keep`. The caller has to store the returned
   * snapshot.
   */
  compact(data: string, keep: number): Snapshot {
    this.#mayChange();
    const { log, conf } = this.#state;
    const snapshot: Snapshot = { index: log.applied, term: log.term(log.applied) ?? 0, conf, data };
    log.compact(snapshot, keep);
    return snapshot;
  }

  brief(): RaftBrief {
    const { id, role, term, leader, ticks, log } = this.#state;
    return { id, role, term, leader, ticks, applied: log.applied };
  }

  /** The tick from which the leader's mandate counts; null if it has none. */
  mandateStart(): number | null {
    return mandateStart(this.#state);
  }

  recovery(): RecoveryStatus | null {
    const state = this.#state;
    return state.recovery && { lost: state.lost, awaited: awaitedVoters(state) ?? [] };
  }

  status(): RaftStatus {
    const state = this.#state;
    return {
      id: state.id,
      role: state.role,
      term: state.term,
      leader: state.leader,
      conf: state.conf,
      committed: state.log.committed,
      applied: state.log.applied,
      lastIndex: state.log.lastIndex,
      committedInTerm: committedInTerm(state),
      ticks: state.ticks,
      mandateStart: mandateStart(state),
      recovery: this.recovery(),
      progress: [...state.progress].map(([id, { match, next, state: how, ackedAt }]) => ({
        id,
        match,
        next,
        state: how,
        ackedAt,
      })),
    };
  }

  #mayChange(): void {
    if (this.#outstanding !== null) throw new Error('raft: called between ready() and advance()');
  }
}

function tickLeader(state: RaftState): void {
  const { electionTicks, heartbeatTicks } = state.options;
  // Check quorum: a leader that no majority has answered for an election timeout may have been
  // replaced already.
  if (state.ticks - Math.max(majorityHeardAt(state), state.leaderSince) >= electionTicks) {
    becomeFollower(state, state.term, null);
    return;
  }
  if (state.transfer !== null) {
    state.transfer.elapsed += 1;
    if (state.transfer.elapsed >= electionTicks) {
      // The other node has been told to take over, and may win an election despite all promises. So
      // this leader can't hold a mandate in this term any more.
      if (state.transfer.sent) return becomeFollower(state, state.term, null);
      state.transfer = null;
    }
  }
  state.heartbeatElapsed += 1;
  if (state.heartbeatElapsed >= heartbeatTicks) broadcastHeartbeat(state);
}

/**
 * Compares the terms, and adopts that of the message if it is higher. Returns false if the message
 * must not be handled further.
 */
function checkTerm(state: RaftState, message: Message): boolean {
  const { type, term } = message;
  if (type === 'pre-vote' || type === 'vote') {
    const forced = type === 'vote' && message.force;
    if (term > state.term && !forced && isPromised(state)) return false;
  }
  if (term > state.term) {
    const future = type === 'pre-vote' || (type === 'pre-vote-reply' && message.granted);
    if (!future) becomeFollower(state, term, FROM_LEADER.has(type) ? message.from : null);
    return true;
  }
  if (term === state.term) return true;
  // Tell an outdated leader or candidate the current term, so that it steps down.
  if (FROM_LEADER.has(type)) {
    send(state, message.from, {
      type: 'append-reply',
      index: 0,
      reject: true,
      hintIndex: 0,
      hintTerm: 0,
      at: 0,
    });
  } else if (type === 'pre-vote')
    send(state, message.from, { type: 'pre-vote-reply', granted: false });
  return false;
}

function hearLeader(state: RaftState, leader: string): void {
  const known = state.role === 'leader' ? state.id : state.leader;
  if (known !== null && known !== leader)
    throw new Error(`raft: ${leader} and ${known} both lead term ${state.term}`);
  if (state.role !== 'follower') becomeFollower(state, state.term, leader);
  state.leader = leader;
  state.electionElapsed = 0;
  state.leaderContact = 0;
}

function dispatch(state: RaftState, message: Message): void {
  switch (message.type) {
    case 'pre-vote':
      return onPreVote(state, message);
    case 'vote':
      return onVote(state, message);
    case 'pre-vote-reply':
    case 'vote-reply':
      return onVoteReply(state, message);
    case 'append':
      return onAppend(state, message);
    case 'append-reply':
      return onAppendReply(state, message);
    case 'heartbeat':
      return onHeartbeat(state, message);
    case 'heartbeat-reply':
      return onHeartbeatReply(state, message);
    case 'snapshot':
      return onSnapshot(state, message);
    case 'timeout-now':
      return campaign(state, true);
    case 'read':
      if (state.role === 'leader') addRead(state, message.context, message.from);
      return;
    case 'read-reply':
      state.readStates.push({ context: message.context, index: message.index });
      return;
    case 'inquiry-reply':
  }
}
