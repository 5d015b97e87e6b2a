/** What the consensus does for agents of earlier releases. */
import { inquiryOf } from './core/recovery.ts';
import type { Of } from './core/state.ts';
import type { Message } from './core/types.ts';

/** Needed for agents of 0.1.0, which answer no inquiry. A pre-vote says nearly as much. */
export const asInquiryReply = (preVote: Of<'pre-vote'>, run: string): Message => ({
  ...preVote,
  type: 'inquiry-reply',
  term: preVote.term - 1,
  context: inquiryOf(run),
  voters: [],
  lost: false,
  vouches: false,
});
