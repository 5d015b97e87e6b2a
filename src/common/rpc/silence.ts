/** The errors which mean that no agent, or no leading agent, has answered. */
import { FORMER_TEXTS } from '../../model/compat.ts';
import { PgorbitError, hasCode } from '../../system/errors.ts';

/** The message of an agent that answers, but knows of no leading agent. */
export const NO_LEADER: string = FORMER_TEXTS.noLeader;

export function leaderless(): PgorbitError {
  return new PgorbitError('agent-unreachable', NO_LEADER, {
    reason: 'no-leader',
    hint: '`pgorbit up` starts the agents of this machine; `pgorbit status` shows which are there',
  });
}

/** Whether `error` means that no agent answered. Any other error is an answer. */
export const isSilence = (error: unknown): error is PgorbitError =>
  hasCode(error, 'agent-unreachable', 'timed-out');
