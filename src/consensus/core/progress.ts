/**
 * The leader's view of one follower, which controls how entries are sent:
 *
 * - `probe`: it is unknown where the logs match. One append at a time is sent until one is accepted.
 * - `replicate`: appends are sent without waiting for replies, up to a limit.
 * - `snapshot`: the follower needs entries that were compacted. Nothing is sent until it has
 *   acknowledged the snapshot, or a timeout has elapsed.
 */
export interface Progress {
  /** The last entry that is known to be in the follower's durable log. */
  match: number;
  /** The leader's tick when the follower last acknowledged entries. */
  matchAt: number;
  /** The next entry to send. */
  next: number;
  state: 'probe' | 'replicate' | 'snapshot';
  /**
   * In `probe`: an append was sent and not answered yet. A reply to a heartbeat resets this, in
   * case the append was lost.
   */
  probeSent: boolean;
  /** In `replicate`: the last index of each unanswered append, oldest first. */
  inflight: number[];
  /** In `snapshot`: the leader's tick when the snapshot was sent. */
  snapshotAt: number;
  /**
   * The leader's tick in the newest message that the follower has answered in this term; null if
   * there is none.
   */
  ackedAt: number | null;
  /** The newest heartbeat round that the follower has answered. Rounds confirm reads (reads.ts). */
  ackedRound: number;
}

export function newProgress(next: number): Progress {
  return {
    match: 0,
    matchAt: 0,
    next,
    state: 'probe',
    probeSent: false,
    inflight: [],
    snapshotAt: 0,
    ackedAt: null,
    ackedRound: 0,
  };
}

export function isPaused(progress: Progress, maxInflight: number): boolean {
  switch (progress.state) {
    case 'probe':
      return progress.probeSent;
    case 'replicate':
      return progress.inflight.length >= maxInflight;
    case 'snapshot':
      return true;
  }
}

export function toProbe(progress: Progress): void {
  progress.state = 'probe';
  progress.next = progress.match + 1;
  progress.probeSent = false;
  progress.inflight = [];
}

/** The follower may have lost entries that it has acknowledged: they no longer count. */
export function forgetMatch(progress: Progress, lastIndex: number): void {
  progress.match = 0;
  toProbe(progress);
  progress.next = lastIndex + 1;
}

/** Records that entries up to `last` were sent; null stands for an append without entries. */
export function noteSent(progress: Progress, last: number | null): void {
  if (progress.state === 'probe') progress.probeSent = true;
  else if (last !== null) {
    progress.next = last + 1;
    progress.inflight.push(last);
  }
}

/** Records that the follower has all entries up to `index`. Returns false if that was known. */
export function noteAccepted(progress: Progress, index: number): boolean {
  const news = index > progress.match || (progress.state === 'probe' && index === progress.match);
  if (!news) return false;
  progress.match = Math.max(progress.match, index);
  progress.next = Math.max(progress.next, index + 1);
  if (progress.state === 'replicate')
    progress.inflight = progress.inflight.filter((last) => last > index);
  else {
    progress.state = 'replicate';
    progress.next = progress.match + 1;
    progress.inflight = [];
  }
  return true;
}

/**
 * Records that the follower has refused an append after `rejected`. `hint` is the last entry that
 * may match. Returns false if the reply is outdated.
 */
export function noteRejected(progress: Progress, rejected: number, hint: number): boolean {
  if (progress.state === 'snapshot') return false;
  if (progress.state === 'replicate') {
    if (rejected <= progress.match) return false;
    toProbe(progress);
    return true;
  }
  if (progress.next - 1 !== rejected) return false;
  progress.next = Math.max(Math.min(rejected, hint + 1), progress.match + 1);
  progress.probeSent = false;
  return true;
}
