/** Replication of entries and snapshots from the leader to the other nodes, and commits. */
import { changeConf, majorityValue } from './membership.ts';
import {
  forgetMatch,
  isPaused,
  newProgress,
  noteAccepted,
  noteRejected,
  noteSent,
  toProbe,
} from './progress.ts';
import { releaseReads } from './reads.ts';
import { noteLoss, refuseConflict } from './recovery.ts';
import {
  acknowledge,
  becomeFollower,
  becomeLeader,
  isDisabled,
  isVoter,
  others,
  send,
  type Of,
  type RaftState,
} from './state.ts';
import type { ConfChange, Entry } from './types.ts';

// ---------------------------------------------------------------- leader

export function startLeading(state: RaftState): void {
  becomeLeader(state);
  appendEntry(state, 'empty', '');
}

export function appendEntry(state: RaftState, kind: Entry['kind'], data: string): Entry {
  const entry: Entry = { index: state.log.lastIndex + 1, term: state.term, kind, data };
  state.log.append(entry);
  broadcastAppend(state);
  return entry;
}

function broadcastAppend(state: RaftState): void {
  for (const id of others(state)) sendAppend(state, id, true);
}

/** Sends `to` the entries that it lacks, if flow control allows. Returns whether it did. */
function sendAppend(state: RaftState, to: string, evenEmpty: boolean): boolean {
  const progress = state.progress.get(to);
  if (progress === undefined || isPaused(progress, state.options.maxInflight)) return false;
  const prevIndex = progress.next - 1;
  const prevTerm = state.log.term(prevIndex);
  if (prevTerm === undefined) {
    progress.state = 'snapshot';
    progress.snapshotAt = state.ticks;
    send(state, to, { type: 'snapshot', snapshot: state.log.snapshot, at: state.ticks });
    return true;
  }
  const entries = state.log.batch(progress.next, state.options.maxBatch);
  if (entries.length === 0 && !evenEmpty) return false;
  noteSent(progress, entries.at(-1)?.index ?? null);
  send(state, to, {
    type: 'append',
    prevIndex,
    prevTerm,
    entries,
    commit: state.log.committed,
    at: state.ticks,
  });
  return true;
}

/**
 * Commits the entries that a majority has, and informs the other nodes. Returns whether there were
 * any. Only entries of the current term are counted; earlier ones are committed together with them
 * (Raft paper, 5.4.2).
 */
function maybeCommit(state: RaftState): boolean {
  const index = majorityValue(state.conf, (id) => state.progress.get(id)?.match ?? 0);
  if (index <= state.log.committed) return false;
  if (state.log.term(index) !== state.term && !isDisabled(state, 'commit-own-term')) return false;
  state.log.commitTo(index);
  releaseReads(state);
  broadcastAppend(state);
  return true;
}

/** Counts the leader's own entries towards the majority, which is allowed once they are durable. */
export function noteStable(state: RaftState): void {
  const own = state.progress.get(state.id);
  if (state.role !== 'leader' || own === undefined) return;
  own.match = state.log.stable;
  own.next = own.match + 1;
  maybeCommit(state);
}

export function onAppendReply(state: RaftState, message: Of<'append-reply'>): void {
  const progress = state.progress.get(message.from);
  if (state.role !== 'leader' || progress === undefined) return;
  progress.ackedAt = Math.max(progress.ackedAt ?? 0, message.at);
  if (message.reject) {
    // The follower refuses what it had acknowledged before it was asked.
    if (message.index <= progress.match && message.at > progress.matchAt)
      forgetMatch(progress, message.index);
    const hint = state.log.lastAtOrBelowTerm(message.hintIndex, message.hintTerm);
    if (noteRejected(progress, message.index, hint)) sendAppend(state, message.from, true);
    return;
  }
  const paused = isPaused(progress, state.options.maxInflight);
  if (noteAccepted(progress, message.index)) {
    progress.matchAt = state.ticks;
    const told = maybeCommit(state);
    // Send the entries that flow control has held back. If there are none, send the commit index
    // that the follower has missed.
    if (paused && !told) sendAppend(state, message.from, true);
    while (sendAppend(state, message.from, false));
  }
  continueTransfer(state);
}

export function onHeartbeatReply(state: RaftState, message: Of<'heartbeat-reply'>): void {
  const progress = state.progress.get(message.from);
  if (state.role !== 'leader' || progress === undefined) return;
  progress.ackedAt = Math.max(progress.ackedAt ?? 0, message.at);
  progress.ackedRound = Math.max(progress.ackedRound, message.round);
  progress.probeSent = false;
  if (
    progress.state === 'snapshot' &&
    state.ticks - progress.snapshotAt >= state.options.electionTicks
  )
    toProbe(progress);
  // An append may have been lost. The follower notices this when it receives the next one, even if
  // that is empty.
  if (progress.inflight.length >= state.options.maxInflight) progress.inflight.shift();
  if (progress.match < state.log.lastIndex) sendAppend(state, message.from, true);
  releaseReads(state);
}

// ---------------------------------------------------------------- leader transfer

/**
 * Transfers leadership to `to` as soon as that node has all entries. Until then proposals are
 * refused.
 */
export function startTransfer(state: RaftState, to: string): boolean {
  if (state.role !== 'leader' || to === state.id || !state.conf.voters.includes(to)) return false;
  if (state.transfer !== null) return state.transfer.to === to;
  state.transfer = { to, elapsed: 0, sent: false };
  if (!continueTransfer(state)) sendAppend(state, to, true);
  return true;
}

function continueTransfer(state: RaftState): boolean {
  const transfer = state.transfer;
  if (
    transfer === null ||
    transfer.sent ||
    state.progress.get(transfer.to)?.match !== state.log.lastIndex
  )
    return false;
  transfer.sent = true;
  send(state, transfer.to, { type: 'timeout-now' });
  return true;
}

// ---------------------------------------------------------------- follower

export function onAppend(state: RaftState, message: Of<'append'>): void {
  const reply = (index: number): void =>
    acknowledge(state, message.from, {
      type: 'append-reply',
      index,
      reject: false,
      hintIndex: 0,
      hintTerm: 0,
      at: message.at,
    });
  const { log } = state;
  refuseConflict(state, message);
  if (message.prevIndex < log.committed) return reply(log.committed);
  if (log.matches(message.prevIndex, message.prevTerm)) {
    const last = log.merge(message.prevIndex, message.entries);
    log.commitTo(Math.min(message.commit, last));
    return reply(last);
  }
  refuse(state, message, message.prevIndex, message.prevTerm);
}

/** Tells the leader that this node does not have the entry `index` of `term`. */
function refuse(
  state: RaftState,
  message: Of<'append' | 'heartbeat'>,
  index: number,
  term: number,
): void {
  const { log } = state;
  // A leader may answer each refusal with the same append at once, which would go on for ever.
  if (state.lost && state.refused?.index === index && state.refused.at === message.at) return;
  state.refused = { index, at: message.at };
  const hintIndex = log.lastAtOrBelowTerm(Math.min(index, log.lastIndex), term);
  acknowledge(state, message.from, {
    type: 'append-reply',
    index,
    reject: true,
    hintIndex,
    hintTerm: log.term(hintIndex) ?? 0,
    at: message.at,
  });
}

export function onHeartbeat(state: RaftState, message: Of<'heartbeat'>): void {
  const { log } = state;
  const { commit, term } = message;
  // The leader names only an entry that this node has acknowledged. But the disk may have gone back
  // since, so only an entry of the leader's own term is certain to be the same.
  if (log.matches(commit, term)) log.commitTo(commit);
  else if (commit > log.committed) {
    if (commit > log.lastIndex) noteLoss(state);
    refuse(state, message, commit, term);
  }
  acknowledge(state, message.from, {
    type: 'heartbeat-reply',
    at: message.at,
    round: message.round,
  });
}

export function onSnapshot(state: RaftState, message: Of<'snapshot'>): void {
  const { log } = state;
  const { snapshot } = message;
  if (snapshot.index > log.committed) {
    if (log.matches(snapshot.index, snapshot.term)) log.commitTo(snapshot.index);
    else {
      log.restore(snapshot);
      state.conf = snapshot.conf;
    }
  }
  acknowledge(state, message.from, {
    type: 'append-reply',
    index: log.committed,
    reject: false,
    hintIndex: 0,
    hintTerm: 0,
    at: message.at,
  });
}

// ---------------------------------------------------------------- membership

/**
 * Applies a membership change; it takes effect at this moment. At any time, nodes use at most two
 * consecutive memberships, because the leader proposes a change only after it has applied the
 * previous one, and its proposal informs every receiver that the previous one is committed.
 */
export function applyConfChange(state: RaftState, change: ConfChange): void {
  const conf = changeConf(state.conf, change);
  if (conf === null) return;
  state.conf = conf;
  if (state.role !== 'leader') return;
  if (!isVoter(state)) {
    // Inform the other nodes that the change is committed. Otherwise they might need this node's
    // vote again.
    broadcastAppend(state);
    becomeFollower(state, state.term, null);
    return;
  }
  if (change.op === 'remove') state.progress.delete(change.id);
  if (change.op === 'add-learner')
    state.progress.set(change.id, newProgress(state.log.lastIndex + 1));
  if (state.transfer !== null && !conf.voters.includes(state.transfer.to) && !state.transfer.sent)
    state.transfer = null;
  if (!maybeCommit(state)) broadcastAppend(state);
}
