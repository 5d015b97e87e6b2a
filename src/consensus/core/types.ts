/**
 * The data types of the Raft core. They are plain data, since they are sent as JSON (../wire.ts
 * pins their shape) and stored in the durable log. Indexes and terms start at 1; 0 means "none
 * yet". Time is measured in ticks.
 */

export interface Entry {
  index: number;
  term: number;
  /**
   * `data` belongs to the application, `conf` is a ConfChange as JSON, and `empty` is the first
   * entry of a new leader, which commits the entries of its predecessors.
   */
  kind: 'data' | 'conf' | 'empty';
  data: string;
}

/** The membership. Both lists are sorted, and no node is in both. */
export interface Conf {
  voters: string[];
  /** Learners receive the log, but do not vote and do not count towards a majority. */
  learners: string[];
}

/** A change of one member. A new voter has to be a learner first. */
export interface ConfChange {
  op: 'add-learner' | 'promote' | 'remove';
  id: string;
}

/** The application's state and the membership after the entry `index`. */
export interface Snapshot {
  index: number;
  term: number;
  conf: Conf;
  data: string;
}

/** The state that must be durable before messages of the same Ready are sent. */
export interface HardState {
  term: number;
  /** The node that this one voted for in `term`. */
  vote: string | null;
  /** The commit index. It may be too low after a crash, unless Ready.mustSync was set. */
  commit: number;
  /** The node has lost entries, and has not got them back yet (recovery.ts). */
  lost?: true;
}

interface Header {
  from: string;
  to: string;
  /**
   * The sender's term. In a pre-vote, and in a reply that grants it, this is the term in which the
   * candidate would campaign.
   */
  term: number;
}

export type MessageBody =
  | { type: 'pre-vote'; lastIndex: number; lastTerm: number }
  | { type: 'pre-vote-reply'; granted: boolean }
  /** `force`: the leader has requested this election, so nodes vote even if they still hear it. */
  | { type: 'vote'; lastIndex: number; lastTerm: number; force: boolean }
  | { type: 'vote-reply'; granted: boolean }
  /**
   * `at`: the leader's tick when it wrote the message. The reply contains it too, and the mandate is
   * computed from it.
   */
  | {
      type: 'append';
      prevIndex: number;
      prevTerm: number;
      entries: Entry[];
      commit: number;
      at: number;
    }
  /**
   * `index`: the last entry known to match, or with `reject`, the refused `prevIndex`. The hint
   * says where the leader should continue probing.
   */
  | {
      type: 'append-reply';
      index: number;
      reject: boolean;
      hintIndex: number;
      hintTerm: number;
      at: number;
    }
  /** `round` increases with each read. A majority's replies confirm the reads up to that round. */
  | { type: 'heartbeat'; commit: number; at: number; round: number }
  | { type: 'heartbeat-reply'; at: number; round: number }
  | { type: 'snapshot'; snapshot: Snapshot; at: number }
  | { type: 'timeout-now' }
  | { type: 'read'; context: string }
  | { type: 'read-reply'; context: string; index: number }
  /**
   * The answer to a node that has started (recovery.ts). `voters` is empty if they are unknown.
   * `vouches`: one of the two nodes has led the other a moment ago.
   */
  | {
      type: 'inquiry-reply';
      context: string;
      lastIndex: number;
      lastTerm: number;
      voters: string[];
      lost: boolean;
      vouches: boolean;
    };

export type Message = Header & MessageBody;

/** The read `context` may be answered once entry `index` is applied. */
export interface ReadState {
  context: string;
  index: number;
}

/**
 * The work for the driver, in this order: make `snapshot`, `hardState` and `entries` durable, send
 * `messages`, restore `snapshot`, apply `committed`, and answer `readStates`. Then call advance().
 */
export interface Ready {
  /** Null if unchanged. */
  hardState: HardState | null;
  /** Entries to append. An entry replaces the one with the same index and all that follow it. */
  entries: Entry[];
  /** A snapshot from the leader, which replaces the state and the log. */
  snapshot: Snapshot | null;
  messages: Message[];
  committed: Entry[];
  readStates: ReadState[];
  /** False if only the commit index has changed, which may be lost in a crash. */
  mustSync: boolean;
}

export type RaftRole = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/**
 * Safety rules that tests can disable, to check that the violations are detected. Never used
 * otherwise.
 */
export type Rule =
  | 'vote-log-check'
  | 'commit-own-term'
  | 'vote-promise'
  | 'read-quorum'
  | 'recovery';

export interface RaftOptions {
  id: string;
  /**
   * The election timeout in ticks. The actual value is chosen at random from [electionTicks, 2 *
   * electionTicks). At least 4.
   */
  electionTicks: number;
  /** Ticks between heartbeats; less than electionTicks. */
  heartbeatTicks: number;
  /** Returns a random integer in [0, limit). This is the only source of randomness. */
  random: (limit: number) => number;
  /**
   * The maximum size of the entries in an append message, in characters of data. The first entry
   * may be larger.
   */
  maxBatch: number;
  /** The maximum number of unanswered append messages to one follower. */
  maxInflight: number;
  /** Distinguishes this process from earlier ones of the same node. */
  run: string;
  /** How long a node that has started waits for absent voters, unless it knows of a loss. */
  absentTicks: number;
  /**
   * A node vouches for another for this long after one has led the other. In so short a time the
   * other can hardly have joined a new leader and then got an old disk, so it waits for absent
   * voters only for an election timeout.
   */
  vouchTicks: number;
  /**
   * Whether the disk is known to be current: the group has just been created, or this process has
   * taken over from one that had recovered.
   */
  trusted: boolean;
  /** Only for tests. */
  disabledRules?: ReadonlySet<Rule>;
}

/** The contents of the durable log when the node starts. */
export interface RaftStart {
  hardState: HardState;
  snapshot: Snapshot;
  /** Consecutive entries. Those that the snapshot covers are ignored. */
  entries: Entry[];
}

export const EMPTY_SNAPSHOT: Snapshot = {
  index: 0,
  term: 0,
  conf: { voters: [], learners: [] },
  data: '',
};
export const EMPTY_HARD_STATE: HardState = { term: 0, vote: null, commit: 0 };
