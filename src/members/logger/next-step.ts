/**
 * Decides which step a logger's agent takes next, from the goal and the facts on the host. Pure.
 * Whatever state a crash has left behind, repeating "gather the facts, take one step" reaches the
 * goal; every step can be repeated safely.
 */
import type { ErrorReport } from '../../system/errors.ts';
import type { Goal, MemberRecord } from '../../model/record.ts';
import { same } from '../../system/same.ts';
import { unknownGoal } from '../../contract/release.ts';

/** The upstream that the process follows, and how. */
export interface Following {
  host: string;
  port: number;
  slot: string | null;
  name: string;
  term: number;
}

export interface Facts {
  /**
   * The member's folder; null if it is missing or not this member's. `empty`: no process runs, and
   * none has stored its state file in the folder yet.
   */
  data: { incarnation: number; empty: boolean } | null;
  /** The folder is there, but its content is that of another member of the group. */
  debris: boolean;
  /**
   * WAL of earlier incarnations that was set aside still exists. This is checked only if the member
   * is to be removed.
   */
  aside: boolean;
  process: 'none' | 'starting' | 'ready' | 'stopping';
  /** The `restarts` number for which the process was last started; 0 if it was never started. */
  startedFor: number;
  /**
   * Whether the process has the settings of the manifest and the record (`same`), can adopt them
   * while it runs (`tune`), or has to restart.
   */
  settings: 'same' | 'tune' | 'restart';
  /**
   * The term that the process has promised and stored; 0 if there is none, or the process does not
   * run.
   */
  promisedTerm: number;
  /**
   * The term for which the logger's position was read after it had disconnected from its upstream;
   * 0 if there is none.
   */
  answeredTerm: number;
  following: Following | null;
  /** Whether the agent has received up-to-date orders at least once since it started. */
  current: boolean;
}

export type Step =
  /** There is no step to take: the goal is reached (`reached`), or the member has to wait. */
  | { do: 'nothing'; reached: boolean; error?: ErrorReport }
  | { do: 'make-folder' }
  | { do: 'set-aside' }
  | { do: 'start' }
  | { do: 'stop' }
  | { do: 'tune' }
  | { do: 'follow' }
  | { do: 'promise' }
  | { do: 'remove' };

export interface StepInput {
  goal: Goal;
  member: Pick<MemberRecord, 'name' | 'incarnation' | 'restarts' | 'joined'>;
  term: number;
  facts: Facts;
}

const reached: Step = { do: 'nothing', reached: true };
const waiting: Step = { do: 'nothing', reached: false };
const refused = (message: string, hint?: string): Step => ({
  do: 'nothing',
  reached: false,
  error: { code: 'unsafe', message, ...(hint === undefined ? {} : { hint }) },
});

export function nextStep(input: StepInput): Step {
  const { goal, facts, member } = input;
  // An agent that has just started may have outdated orders, for example from before the folder was
  // created.
  if (!facts.current || (facts.data !== null && facts.data.incarnation > member.incarnation))
    return waiting;
  switch (goal.kind) {
    case 'follow':
      return follow(input, goal);
    case 'promise':
      return promise(input);
    // A logger has no dirty pages to write.
    case 'checkpoint':
      return reached;
    // A logger's followers are members, not clients: they find another source of WAL.
    case 'drain':
    case 'stop':
      return facts.process === 'none' ? reached : { do: 'stop' };
    case 'remove':
      if (facts.process !== 'none') return { do: 'stop' };
      return facts.data !== null || facts.debris || facts.aside ? { do: 'remove' } : reached;
    case 'create':
    case 'primary':
    case 'promote':
    case 'restore':
      return refused(
        `${member.name} is a logger: it holds WAL and no data, and can never be the primary`,
        'name a replica',
      );
    default:
      return { do: 'nothing', reached: false, error: unknownGoal(member.name, goal) };
  }
}

/**
 * Following requires a folder of the current incarnation, a running process in it, and the right
 * upstream, in this order.
 */
function follow({ facts, member, term }: StepInput, goal: Extract<Goal, { kind: 'follow' }>): Step {
  const { data } = facts;
  // The WAL of an older incarnation is never continued: it may contradict what the group has
  // decided since.
  if (data === null || data.incarnation < member.incarnation) {
    if (facts.process !== 'none') return { do: 'stop' };
    return data !== null || facts.debris ? { do: 'set-aside' } : { do: 'make-folder' };
  }
  const run = running(facts);
  if (run !== null) return run;
  // The address, the port or the account has changed, or a restart was requested.
  if (facts.settings === 'restart' || facts.startedFor < member.restarts) return { do: 'stop' };
  if (facts.settings === 'tune') return { do: 'tune' };
  // The logger has promised a later term than these orders contain: newer orders are on their way.
  if (facts.promisedTerm > term)
    return refused(
      `${member.name} has promised term ${facts.promisedTerm} and can't follow in term ${term}`,
    );
  const wanted: Following = {
    host: goal.upstream.address,
    port: goal.upstream.port,
    slot: goal.slot,
    name: goal.name,
    term,
  };
  return same(facts.following, wanted) ? reached : { do: 'follow' };
}

/**
 * A logger may make a promise only if it still has all WAL that it ever acknowledged. A logger
 * without this WAL is not reinitialized for a promise.
 */
function promise({ facts, member, term }: StepInput): Step {
  const { data } = facts;
  if (
    data === null ||
    data.incarnation !== member.incarnation ||
    (data.empty && facts.process === 'none')
  ) {
    // The member is not a voter yet: no election waits for its promise.
    if (!member.joined) return facts.process === 'none' ? waiting : { do: 'stop' };
    // Stop the process in any case: it must not continue to follow an upstream of an older term.
    if (facts.process !== 'none') return { do: 'stop' };
    return refused(
      `${member.name} has lost the WAL that it acknowledged: it makes no promise`,
      'it starts again as soon as there is a primary',
    );
  }
  const run = running(facts);
  if (run !== null) return run;
  if (facts.promisedTerm > term)
    return refused(
      `${member.name} has promised term ${facts.promisedTerm}, which is later than ${term}`,
    );
  return facts.answeredTerm === term ? reached : { do: 'promise' };
}

/** The next step towards a process that answers requests; null if it already does. */
function running(facts: Facts): Step | null {
  if (facts.process === 'none') return { do: 'start' };
  // Complete a stop that was begun for an earlier goal.
  if (facts.process === 'stopping') return { do: 'stop' };
  return facts.process === 'ready' ? null : waiting;
}
