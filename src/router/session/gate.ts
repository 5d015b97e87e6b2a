/** The states of a session with respect to its client's next message. */

export type Gate =
  /** The message can be decided on. */
  | 'open'
  /** Like `open`, and the session's connection has been chosen for this message. */
  | 'placed'
  /** The message waits for answers of the server. */
  | 'queued'
  /** It is a simple query, and waits while the statements that it names are prepared again. */
  | 'restoring'
  /** Like `open`, after `restoring`. If that has failed, the query has had its error. */
  | 'restored'
  /** It waits for a server connection, or for something else that the router does. */
  | 'waiting'
  | 'ended';

export type GateEvent = 'pass' | 'queue' | 'restore' | 'wait' | 'place' | 'resume' | 'end';

const DECIDING = {
  pass: 'open',
  queue: 'queued',
  restore: 'restoring',
  wait: 'waiting',
} as const;

const NEXT: Record<Gate, Partial<Record<GateEvent, Gate>>> = {
  open: DECIDING,
  placed: DECIDING,
  restored: DECIDING,
  queued: { resume: 'open' },
  restoring: { resume: 'restored' },
  waiting: { resume: 'open', place: 'placed' },
  ended: {},
};

/** @throws Error if the event can't happen in this state */
export function nextGate(gate: Gate, event: GateEvent): Gate {
  const next = gate === 'ended' || event === 'end' ? 'ended' : NEXT[gate][event];
  if (next === undefined) throw new Error(`a session that is ${gate} can't ${event}`);
  return next;
}

/** Whether the next message waits for answers of the server. */
export const awaitsAnswers = (gate: Gate): boolean => gate === 'queued' || gate === 'restoring';
