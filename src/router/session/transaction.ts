/** How statements move a session from one phase of a transaction to the next. */

/**
 * What a statement does to its transaction. `work` never commits by itself. Any `other` statement
 * may do so outside a transaction block, as CALL and VACUUM do.
 */
export type Step =
  | 'work'
  | 'other'
  | 'begin'
  | 'commit'
  | 'rollback'
  | 'commit-chain'
  | 'rollback-chain'
  | 'rollback-to';

/** `implicit`: statements have run outside a block, and the end of their request commits them. */
export type Phase = 'idle' | 'implicit' | 'block' | 'failed';

const OUTSIDE: Record<Step, Phase> = {
  work: 'implicit',
  other: 'implicit',
  begin: 'block',
  commit: 'idle',
  rollback: 'idle',
  'commit-chain': 'idle',
  'rollback-chain': 'idle',
  'rollback-to': 'idle',
};
const INSIDE: Record<Step, Phase> = {
  work: 'block',
  other: 'block',
  begin: 'block',
  commit: 'idle',
  rollback: 'idle',
  'commit-chain': 'block',
  'rollback-chain': 'block',
  'rollback-to': 'block',
};

/** The phase after a statement. */
export const NEXT: Record<Phase, Record<Step, Phase>> = {
  idle: OUTSIDE,
  implicit: OUTSIDE,
  block: INSIDE,
  failed: { ...INSIDE, work: 'failed', other: 'failed', begin: 'failed' },
};

/** Whether the statement only begins or ends a transaction, or returns to a savepoint. */
export const isControl = (step: Step | undefined): boolean =>
  step !== undefined && step !== 'work' && step !== 'other';

export const isBlock = (phase: Phase): boolean => phase === 'block' || phase === 'failed';

/** Whether something may be committed because the statement was sent in this phase. */
export function mayCommit(phase: Phase, step: Step): boolean {
  if (phase === 'failed') return false;
  if (phase === 'block') return step === 'commit' || step === 'commit-chain';
  // If an earlier statement fails, BEGIN is skipped, and later requests commit one by one.
  return step === 'other' || (phase === 'implicit' && (step === 'commit' || step === 'begin'));
}

/** The phase after an error. A COMMIT that fails has ended its transaction nonetheless. */
export const phaseAfterError = (phase: Phase, step: Step | undefined): Phase =>
  isBlock(phase) && step !== 'commit' ? 'failed' : 'idle';
