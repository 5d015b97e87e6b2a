/**
 * Decides the next step of a member from its goal and the facts on its host. Pure. After a crash
 * the agent gathers the facts again, and takes one step after another until the goal is reached.
 * Every step can be repeated safely.
 */
import type { ErrorReport } from '../../system/errors.ts';
import type { Goal, MemberRecord, PromisedPosition, WalPosition } from '../../model/record.ts';
import { keeps } from '../../model/repair.ts';
import { unknownGoal } from '../../contract/release.ts';
import type { Absence } from '../storage/storage.ts';

/** The state of the member's data directory and of its server. */
export interface Facts {
  /** Present while the member's storage is not attached. Nothing is known about its data then. */
  absence?: Absence;
  /** Present on Ceph. See GroupImage.term. */
  imageTerm?: number | null;
  /** See CephOrders.leads. */
  leads?: boolean;
  /**
   * The data directory, if it is complete and belongs to this member; otherwise null. `debris` then
   * says whether there are other files.
   */
  data: {
    incarnation: number;
    term: number;
    standbySignal: boolean;
    cleanStop: boolean | null;
  } | null;
  /**
   * The end of the WAL of a primary that was shut down cleanly. Determined only if the goal is
   * `stop`.
   */
  stoppedAt: WalPosition | null;
  /**
   * Whether the member's folder has files of this cluster, but no complete data directory of this
   * member.
   */
  debris: boolean;
  /**
   * Whether data of earlier incarnations are still set aside. Determined only if the goal is
   * `remove`.
   */
  aside: boolean;
  /** The term of the promotion that fenced this folder, or null. */
  fencedTerm: number | null;
  process: 'none' | 'starting' | 'ready' | 'stopping';
  /** The error with which a server that counts as starting ends every session. */
  damage?: string | null;
  inRecovery: boolean | null;
  /**
   * The value of `MemberRecord.restarts` that the server was last started for; 0 if it never was.
   */
  startedFor: number;
  /** Whether the server runs with the configuration that the goal and the manifest require. */
  configured: boolean;
  /**
   * Whether pgorbit's accounts exist with their current passwords. Determined on a primary only.
   */
  accounts: boolean;
  /** Whether the server has exactly those slots of pgorbit's that the goal requires. */
  slots: boolean;
  /** The number of client sessions, or null if it is not known. */
  sessions: number | null;
  /** Whether a checkpoint was run for the current goal. */
  checkpointed: boolean;
  /**
   * The highest term that the member has promised, or 0; and its WAL position at that time, or null
   * until the position has been read.
   */
  promisedTerm: number;
  promised: ({ term: number } & PromisedPosition) | null;
  /** See `MemberReport.verified`. */
  verified: boolean;
  /**
   * Whether the agent has received the newest orders that a majority of the agents knows, at least
   * once since it started.
   */
  current: boolean;
  /**
   * Whether the member may accept writes, because no other member can have been promoted. True if
   * the agent holds the lease or needs none; false if the other site has become the primary site.
   */
  leased: boolean;
  /** Whether the server is suspended. suspension.ts decides what becomes of it. */
  suspended: boolean;
  /**
   * Whether the running server was asked to promote. It may then accept writes at any moment, even
   * if it still reports that it is in recovery.
   */
  promotionAsked: boolean;
  /** Whether a rewind was tried for the current incarnation and was not possible. */
  rewindFailed: boolean;
  /**
   * Whether a server with these data has accepted writes although it should follow, for example
   * because somebody removed standby.signal.
   */
  astray: boolean;
}

export type Step =
  /**
   * There is nothing to do. `reached` says whether the goal is reached or the member has to wait.
   */
  | { do: 'nothing'; reached: boolean; error?: ErrorReport }
  | { do: 'initdb' }
  | { do: 'set-up-accounts' }
  | { do: 'attach' }
  | { do: 'rewind' }
  | { do: 'promise' }
  | { do: 'set-aside' }
  | { do: 'start'; as: 'primary' | 'standby' }
  /** `astray`: the server accepts writes although it should follow. */
  | { do: 'stop'; mode: 'smart' | 'fast' | 'immediate'; astray?: true }
  | { do: 'configure' }
  | { do: 'sync-slots' }
  | { do: 'mark-term' }
  | { do: 'checkpoint' }
  | { do: 'take-image' }
  | { do: 'take-over' }
  | { do: 'switch-data' }
  | { do: 'remove' };

type Of<K extends Goal['kind']> = Extract<Goal, { kind: K }>;

const reached: Step = { do: 'nothing', reached: true };
const waiting: Step = { do: 'nothing', reached: false };
/**
 * Completes a shutdown that was begun under an earlier goal and that may still wait for clients.
 */
const finishStop: Step = { do: 'stop', mode: 'fast' };
const refused = (code: ErrorReport['code'], message: string): Step => ({
  do: 'nothing',
  reached: false,
  error: { code, message },
});

export interface StepInput {
  goal: Goal;
  member: Pick<MemberRecord, 'name' | 'incarnation' | 'restarts' | 'reinitMethod' | 'kept'>;
  term: number;
  facts: Facts;
}

/**
 * Whether the member has proved that its data are usable, so that older data that were set aside
 * can be deleted. A standby proves it by streaming. A primary has no upstream, and may have been
 * promoted before it ever streamed.
 */
export const dataProven = (goal: Goal, streamingFrom: string | null): boolean =>
  goal.kind === 'primary' || (goal.kind === 'follow' && streamingFrom !== null);

export function nextStep(input: StepInput): Step {
  const { goal, facts } = input;
  if (facts.suspended || areStale(input)) return waiting;
  if (lacksImage(input)) return { do: 'take-image' };
  if (facts.absence !== undefined && goal.kind !== 'stop')
    return { ...waiting, ...(facts.absence.error && { error: facts.absence.error }) };
  switch (goal.kind) {
    case 'create':
      return create(input);
    case 'primary':
      return primary(input, goal);
    case 'follow':
      return follow(input);
    case 'promise':
      return promise(input, goal);
    case 'promote':
      return promote(input, goal);
    case 'restore':
      if (facts.process !== 'none') return { do: 'stop', mode: 'fast' };
      return facts.data?.incarnation === input.member.incarnation && facts.verified
        ? reached
        : { do: 'switch-data' };
    case 'checkpoint':
      if (facts.process !== 'ready') return waiting;
      return facts.checkpointed ? reached : { do: 'checkpoint' };
    case 'drain':
      if (facts.process === 'none') return reached;
      if (facts.process === 'stopping' || (goal.patient && facts.sessions !== 0)) return waiting;
      return { do: 'stop', mode: 'smart' };
    case 'stop':
      return facts.process === 'none' ? reached : { do: 'stop', mode: 'fast' };
    case 'remove':
      if (facts.process !== 'none') return { do: 'stop', mode: 'fast' };
      return facts.data !== null || facts.debris || facts.aside ? { do: 'remove' } : reached;
    default:
      return { do: 'nothing', reached: false, error: unknownGoal(input.member.name, goal) };
  }
}

/**
 * Whether the orders may be outdated. An agent that has just started does not know the newest
 * orders until it has heard from the leading agent, and must not obey older ones. A promise or a
 * marker file with a higher term or incarnation also shows that the orders are outdated.
 */
function areStale({ facts, member, term }: StepInput): boolean {
  return (
    !facts.current ||
    facts.promisedTerm > term ||
    (facts.data !== null && (facts.data.term > term || facts.data.incarnation > member.incarnation))
  );
}

/** A candidate attaches the image in its own term, because an earlier one may have fenced its client. */
function lacksImage({ goal, term, facts: { imageTerm, leads } }: StepInput): boolean {
  if (imageTerm === undefined) return false;
  if (goal.kind === 'promote' || goal.kind === 'restore' || (goal.kind === 'follow' && leads))
    return imageTerm !== term;
  return (goal.kind === 'create' || goal.kind === 'primary') && imageTerm === null;
}

/** Whether the server runs in the image that the member has taken over, and has yet to be promoted. */
const recoversImage = ({ imageTerm, data, process }: Facts): boolean =>
  imageTerm != null &&
  data?.standbySignal === true &&
  (process === 'starting' || process === 'ready');

/** Creates the database system: initdb, start, accounts. */
function create({ facts, member }: StepInput): Step {
  if (facts.data === null)
    return facts.process === 'none' ? { do: 'initdb' } : { do: 'stop', mode: 'fast' };
  if (recoversImage(facts)) return { do: 'take-over' };
  if (facts.data.standbySignal && facts.imageTerm != null)
    return facts.process === 'none' ? { do: 'start', as: 'standby' } : finishStop;
  if (facts.data.standbySignal)
    return refused(
      'unsafe',
      `${member.name} holds a standby's data: it can't be the first member of a group`,
    );
  if (facts.process === 'none') return { do: 'start', as: 'primary' };
  if (facts.process === 'stopping') return finishStop;
  if (facts.process !== 'ready' || facts.inRecovery === true) return waiting;
  return facts.accounts ? reached : { do: 'set-up-accounts' };
}

/**
 * The data of a primary are never reinitialized here. The server is started only on request, once
 * for each value of `restarts`.
 */
function primary({ facts, member, term }: StepInput, goal: Of<'primary'>): Step {
  const { data } = facts;
  if (data === null || data.incarnation !== member.incarnation) {
    return refused(
      'unsafe',
      `${member.name} is to be the primary, but its data directory is ${data === null ? 'missing' : `incarnation ${data.incarnation}, not ${member.incarnation}`}`,
    );
  }
  if (facts.fencedTerm !== null && facts.fencedTerm >= term) {
    return refused(
      'fenced',
      `${member.name} was fenced in term ${facts.fencedTerm}: it may not accept writes in term ${term}`,
    );
  }
  // Data that are marked with the current term, or verified in it, have already been promoted. If
  // they contain standby.signal, somebody created it by hand, and they may still be the primary's.
  const promoted = data.term === term || (goal.verify === true && facts.verified);
  if (facts.process === 'none') {
    // The leading agent has the WAL compared with that of the other members, by an election.
    if (goal.verify && !facts.verified) return waiting;
    if (data.standbySignal && !promoted)
      return refused(
        'unsafe',
        `${member.name} holds a standby's data: it becomes a primary only by a promotion`,
      );
    return facts.leased && facts.startedFor < member.restarts
      ? { do: 'start', as: 'primary' }
      : waiting;
  }
  if (facts.process === 'stopping') return finishStop;
  if (facts.process !== 'ready') return waiting;
  if (facts.inRecovery)
    return promoted
      ? { do: 'stop', mode: 'fast' }
      : refused(
          'unsafe',
          `${member.name} runs as a standby: it becomes a primary only by a promotion`,
        );
  if (data.term !== term) return { do: 'mark-term' };
  if (!facts.accounts) return { do: 'set-up-accounts' };
  if (!facts.configured) return { do: 'configure' };
  if (facts.startedFor < member.restarts) return { do: 'stop', mode: 'fast' };
  return facts.slots ? reached : { do: 'sync-slots' };
}

/**
 * Gives the member data of its current incarnation if it has none, and then runs it as a standby of
 * its upstream.
 */
function follow({ facts, member, term }: StepInput): Step {
  const { data } = facts;
  if (data === null || data.incarnation < member.incarnation) {
    if (facts.process !== 'none') return { do: 'stop', mode: 'fast' };
    // A rewind would erase the WAL for which the data are kept, unless it looks for commits first.
    const { kept } = member;
    const mayRewind = data !== null && (!keeps(kept, data.incarnation) || kept.unlessRewound);
    if (mayRewind && member.reinitMethod === 'rewind' && !facts.rewindFailed)
      return { do: 'rewind' };
    return data !== null || facts.debris ? { do: 'set-aside' } : { do: 'attach' };
  }
  // A member that has accepted writes on its own stays down until the leading agent has it
  // reinitialized. If it began no new timeline, PostgreSQL would let it follow, and it would
  // acknowledge WAL that it does not have.
  if (facts.process === 'none') return facts.astray ? waiting : { do: 'start', as: 'standby' };
  if (facts.process === 'stopping') return finishStop;
  if (facts.process !== 'ready') {
    if (data.standbySignal && facts.startedFor < member.restarts)
      return { do: 'stop', mode: 'fast' };
    if (facts.damage == null) return waiting;
    // It may still confirm commits, so its repair is left to a person.
    const message = `it runs, but accepts no session: ${facts.damage}`;
    const hint = `if its files are damaged, run \`pgorbit reinit ${member.name}\``;
    return { do: 'nothing', reached: false, error: { code: 'postgres-failed', message, hint } };
  }
  if (facts.inRecovery === false) return { do: 'stop', mode: 'fast', astray: true };
  if (facts.promotionAsked) return { do: 'stop', mode: 'immediate' };
  if (data.term !== term) return { do: 'mark-term' };
  if (!facts.configured) return { do: 'configure' };
  if (facts.startedFor < member.restarts) return { do: 'stop', mode: 'fast' };
  // Slots from the member's time as a primary would retain WAL forever.
  return facts.slots ? reached : { do: 'sync-slots' };
}

/**
 * The order matters: first the member stops accepting writes, then it can no longer send
 * acknowledgements to its upstream, and only then its WAL position is read and reported.
 */
function promise({ facts, member, term }: StepInput, goal: Of<'promise'>): Step {
  if (facts.process === 'stopping') return finishStop;
  if (facts.process === 'ready' && (facts.inRecovery === false || facts.promotionAsked))
    return { do: 'stop', mode: 'immediate' };
  // Stop first: only a stopped server's promise has the flag `astray`, which marks diverged WAL.
  if (facts.astray && facts.process !== 'none') return { do: 'stop', mode: 'immediate' };
  // Outdated data have no vote, and may be of another major version than the configuration.
  if (facts.process !== 'none' && (facts.data?.incarnation ?? Infinity) < member.incarnation)
    return { do: 'stop', mode: 'fast' };
  // It will never answer, but the WAL of a stopped server is read from its files.
  if (facts.process === 'starting' && facts.damage != null && facts.promised?.term !== term)
    return { do: 'stop', mode: 'immediate' };
  // A standby that is still starting may yet connect to its old upstream.
  if (facts.process === 'starting')
    return facts.data?.standbySignal ? waiting : { do: 'stop', mode: 'immediate' };
  if (facts.promised?.term !== term) return { do: 'promise' };
  const starts = goal.serves && facts.process === 'none' && facts.data !== null && !facts.astray;
  return starts ? { do: 'start', as: 'standby' } : reached;
}

/**
 * The term in the marker file is written just before the promotion. Data of this term without
 * standby.signal have therefore been promoted already. A primary of an earlier term is first
 * restarted as a standby, so that it can replay the WAL of later primaries.
 */
function promote({ facts, member, term }: StepInput, goal: Of<'promote'>): Step {
  const { data } = facts;
  if (data === null || data.incarnation !== member.incarnation)
    return refused('unsafe', `${member.name} has no data of its own to promote`);
  if (facts.fencedTerm !== null && facts.fencedTerm >= term) {
    return refused(
      'fenced',
      `${member.name} was fenced in term ${facts.fencedTerm}: it may not be promoted in term ${term}`,
    );
  }
  // Starting the server as a standby would hide that its WAL has diverged from the group's.
  if (facts.astray && !goal.acceptAstray)
    return refused(
      'unsafe',
      `${member.name} has accepted writes without being promoted by pgorbit`,
    );
  if (facts.process === 'none') {
    const standby = data.standbySignal || data.term !== term;
    // Its disk may have gone back in time since it was elected.
    if (goal.verify && !(standby && facts.verified))
      return refused('unsafe', `${member.name} has stopped since it was elected`);
    return standby || facts.leased ? { do: 'start', as: standby ? 'standby' : 'primary' } : waiting;
  }
  if (facts.process === 'stopping') return finishStop;
  if (recoversImage(facts)) return { do: 'take-over' };
  if (facts.process !== 'ready') return waiting;
  if (facts.inRecovery) return { do: 'take-over' };
  return data.term === term ? reached : { do: 'stop', mode: 'fast' };
}
