/**
 * Linearizable reads that need no log entry (Raft dissertation, 6.4). The leader records its commit
 * index and confirms its leadership by a round of heartbeats. After that, every node that has
 * applied all entries up to that index may answer the read.
 */
import { majorityValue } from './membership.ts';
import {
  broadcastHeartbeat,
  committedInTerm,
  isDisabled,
  send,
  type PendingRead,
  type RaftState,
} from './state.ts';

/**
 * Registers a read of node `from`. It is lost if the leader changes, and has to be repeated then.
 * @param index the entry that the reader has to wait for, if not the last committed one
 */
export function addRead(state: RaftState, context: string, from: string, index?: number): void {
  state.round += 1;
  state.reads.push({
    context,
    from,
    index: index ?? (committedInTerm(state) ? state.log.committed : null),
    round: state.round,
  });
  releaseReads(state);
  if (state.reads.length > 0) broadcastHeartbeat(state);
}

/** Answers the reads whose round was confirmed by a majority. */
export function releaseReads(state: RaftState): void {
  if (state.role !== 'leader' || !committedInTerm(state)) return;
  const confirmed = isDisabled(state, 'read-quorum')
    ? Infinity
    : majorityValue(state.conf, (id) =>
        id === state.id ? Infinity : (state.progress.get(id)?.ackedRound ?? 0),
      );
  const waiting: PendingRead[] = [];
  for (const read of state.reads) {
    read.index ??= state.log.committed;
    if (read.round > confirmed) waiting.push(read);
    else if (read.from === state.id)
      state.readStates.push({ context: read.context, index: read.index });
    else send(state, read.from, { type: 'read-reply', context: read.context, index: read.index });
  }
  state.reads = waiting;
}
