/** Elections: pre-vote, vote, and a follower's promise not to vote while it hears a leader. */
import { atLeast } from './log.ts';
import { clearsFloor } from './recovery.ts';
import { startLeading } from './replication.ts';
import {
  becomeCandidate,
  becomeFollower,
  isDisabled,
  isVoter,
  send,
  voteResult,
  type Of,
  type RaftState,
} from './state.ts';

/**
 * Whether a committed membership change is not applied yet. Until it is, this node would count
 * votes by an outdated list of voters.
 */
function confChangeWaits(state: RaftState): boolean {
  return state.log
    .slice(state.log.applied + 1, state.log.committed)
    .some((entry) => entry.kind === 'conf');
}

const mayCampaign = (state: RaftState): boolean =>
  isVoter(state) &&
  state.role !== 'leader' &&
  state.recovery === null &&
  state.log.pendingSnapshot === null &&
  !confChangeWaits(state);

/**
 * Whether this node has heard a leader recently. It has then promised not to vote for anyone else
 * for the time being.
 */
export const isPromised = (state: RaftState): boolean =>
  !isDisabled(state, 'vote-promise') &&
  (state.role === 'leader' || state.leaderContact < state.options.electionTicks);

/**
 * Asks for votes. The pre-vote changes no node's term, so that a node which can't win, because it
 * is disconnected or lags, does not disturb the group. `force` skips the pre-vote; it is used when
 * the leader itself transfers its leadership.
 */
export function campaign(state: RaftState, force: boolean): void {
  if (!mayCampaign(state)) return;
  becomeCandidate(state, force ? 'candidate' : 'pre-candidate');
  if (!proceed(state)) requestVotes(state, force);
}

function requestVotes(state: RaftState, force: boolean): void {
  const position = { lastIndex: state.log.lastIndex, lastTerm: state.log.lastTerm };
  for (const id of state.conf.voters.filter((voter) => voter !== state.id)) {
    if (state.role === 'pre-candidate')
      send(state, id, { type: 'pre-vote', ...position }, state.term + 1);
    else send(state, id, { type: 'vote', ...position, force });
  }
}

/** Acts on the result of the pre-vote or vote. Returns false while there is no result yet. */
function proceed(state: RaftState): boolean {
  const result = voteResult(state);
  if (result === 'pending') return false;
  if (result === 'lost') becomeFollower(state, state.term, null);
  else if (state.role === 'candidate') startLeading(state);
  else {
    becomeCandidate(state, 'candidate');
    if (!proceed(state)) requestVotes(state, false);
  }
  return true;
}

/**
 * Whether `id` is the only voter. It then has every committed entry that this node has, because each
 * majority of this membership, of the previous one and of the next one includes it.
 *
 * The only voter still asks for votes if it has not learned that the removal of the second voter is
 * committed. The removed node can't become the leader any more, so it must grant its vote even with
 * a longer log.
 */
const isOnlyVoter = (state: RaftState, id: string): boolean =>
  state.conf.voters.length === 1 && state.conf.voters[0] === id && !confChangeWaits(state);

const isUpToDate = (state: RaftState, message: Of<'pre-vote' | 'vote'>): boolean =>
  isDisabled(state, 'vote-log-check') ||
  (clearsFloor(state, message) &&
    (atLeast(message, state.log) || isOnlyVoter(state, message.from)));

export function onPreVote(state: RaftState, message: Of<'pre-vote'>): void {
  const granted = message.term > state.term && isUpToDate(state, message);
  // A grant carries the future term. A refusal carries our own, so that a candidate with an older
  // term learns it.
  send(
    state,
    message.from,
    { type: 'pre-vote-reply', granted },
    granted ? message.term : state.term,
  );
}

export function onVote(state: RaftState, message: Of<'vote'>): void {
  const free = state.vote === message.from || (state.vote === null && state.leader === null);
  const granted = free && isUpToDate(state, message);
  if (granted) {
    state.vote = message.from;
    state.electionElapsed = 0;
  }
  send(state, message.from, { type: 'vote-reply', granted });
}

export function onVoteReply(state: RaftState, message: Of<'pre-vote-reply' | 'vote-reply'>): void {
  const expected = message.type === 'vote-reply' ? 'candidate' : 'pre-candidate';
  if (state.role !== expected) return;
  // Ignore a late reply to an earlier candidacy, which is for another term.
  if (message.type === 'pre-vote-reply' && message.granted && message.term !== state.term + 1)
    return;
  if (!state.votes.has(message.from)) state.votes.set(message.from, message.granted);
  proceed(state);
}
