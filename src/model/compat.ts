/**
 * Reads what earlier releases report in another way, or not at all. src/contract can't fill these
 * fields in, because users see the documents as JSON.
 */
import type { ErrorReason, ErrorReport } from '../system/errors.ts';
import type { StatusDocument } from './api.ts';
import type { Undone } from './mistake.ts';
import { running, type Envelope } from './operation.ts';
import type { MemberProblem, MemberReport } from './report.ts';

/**
 * Needed for agents up to 0.4.0, whose errors have no `reason`. They send these hints and messages
 * instead, and recognize them, so the texts must not change.
 */
export const FORMER_TEXTS = {
  reinitialize: 'reinitialize this member',
  damaged: 'its data or its WAL are damaged; see its log for details',
  noLeader: 'no agent leads at the moment: a majority of them must run and reach each other',
} as const;

/** Needed for agents up to 0.4.0: the `reason` of an error, or the one that its text stands for. */
export function reasonOf(error: {
  message: string;
  hint?: string | undefined;
  reason?: ErrorReason | undefined;
}): ErrorReason | undefined {
  const { message, hint, reason } = error;
  if (reason !== undefined) return reason;
  if (hint === FORMER_TEXTS.reinitialize || hint === FORMER_TEXTS.damaged) return 'bad-data';
  return message === FORMER_TEXTS.noLeader ? 'no-leader' : undefined;
}

/** Needed for agents up to 0.4.0, which have no field `unanswered` and end the message with these words. */
export const UNANSWERED = 'does not answer them';

/**
 * Needed for agents up to 0.4.0: whether a problem is `unanswered`, so that new clients wait in vain.
 * A server that refuses them, because it is full, works.
 */
export const leavesClientsWaiting = (problems: readonly MemberProblem[]): boolean =>
  problems.some(
    ({ code, message, unanswered }) =>
      unanswered ?? (code === 'clients-refused' && message.endsWith(UNANSWERED)),
  );

/** Needed for agents up to 0.6.0, which report no `isLongStep`. */
export const isInLongStep = ({ isLongStep, step }: MemberReport): boolean =>
  isLongStep ?? /^(?:replaying|attaching the image|catching up)/.test(step ?? '');

/** Needed for agents of 0.1.0, which report no `process`: what identifies a member's process. */
export const processOf = (report: MemberReport | null): string | null =>
  report?.pid == null ? null : (report.process ?? String(report.pid));

/** Needed for agents up to 0.3.0, which send a script for each table: the SQL that merges by hand. */
export const mergesOf = ({ merge, beside }: Pick<Undone, 'merge' | 'beside'>): string[] =>
  (merge === undefined ? beside : [{ merge }]).flatMap((one) => one.merge ?? []);

/** Needed for agents up to 0.4.0, which report no `isFilling`: whether a volume's warning says so. */
export const saysFilling = (warning: string): boolean => warning.includes('% full');

/** Needed for agents up to 0.4.0, which name a member that can't be reached only in the message. */
export const subjectOf = ({ subject, message }: ErrorReport): string | undefined =>
  subject ?? /^(\S+) (?:does not listen at|at \S+ can't be reached) /.exec(message)?.[1];

/** Needed for a leading agent up to 0.2.0, which lists no operations, but shows an adoption. */
export const operationsOf = ({ operations, adoption }: StatusDocument): readonly Envelope[] =>
  operations ?? (adoption ? [running({ id: 'adoption', kind: 'adoption' })] : []);

/** Needed for clusters of 0.1.0, which has recorded no build: where it has looked for PostgreSQL. */
export const FIRST_LAYOUTS = ['debian', 'path'] as const;

/** Needed for the event logs of 0.1.0: the kinds that no later release records. */
export type FormerEventKind = 'leaving' | 'member-rebuild' | 'site-taken-back';
