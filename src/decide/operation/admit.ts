/** Which requests are admitted while an operation runs. A failover is no request, and never asks. */
import type { ChangePhase } from '../../model/change.ts';
import { sentenceOf, type Envelope } from '../../model/operation.ts';
import { PgorbitError } from '../../system/errors.ts';
import { LOCK_ID, type Running } from './running.ts';
import { BY_A_RULE } from './stored.ts';

/** What a running operation occupies. These are the columns of the table. */
const HOLDS = [
  'members', // A switchover, promotion, restart, reinit or reclone, except for the next three.
  'stalled', // A restart whose member is silent or fails to start.
  'copying', // A reinit that copies, which can take hours, and needs no operation to continue.
  'upkeep', // A reclone that nobody has asked for.
  'rehearsal', // This and the next three prepare data, while the group works as usual.
  'restore',
  'upgrade',
  'rollback',
  'new-data', // A restore has stopped the group.
  'new-major', // An upgrade or a rollback has.
  'draining', // A change whose manifest is not in force yet.
  'restarting', // A change that restarts members or switches over.
  'settling', // A change in another phase.
  'hand-over',
  'adoption',
  'lock', // A command has the cluster's lock.
] as const;
type Hold = (typeof HOLDS)[number];

const HOLDS_OF_CHANGE: Record<ChangePhase, Hold> = {
  drain: 'draining',
  apply: 'draining',
  settle: 'settling',
  retire: 'settling',
  operate: 'restarting',
  verify: 'settling',
};

/** Null if the operation excludes nothing. */
function holdOf(operation: Envelope, { isFailing }: Scope): Hold | null {
  const { id, kind, phase, subject, by, since } = operation;
  switch (kind) {
    case 'switchover':
    case 'promote':
      return 'members';
    case 'restart':
      return subject !== '' && isFailing?.(subject) === true ? 'stalled' : 'members';
    case 'reinit':
      return phase === 'attach' ? 'copying' : 'members';
    case 'reclone':
      return by === BY_A_RULE.by && since === BY_A_RULE.since ? 'upkeep' : 'members';
    case 'restore':
      return phase === 'prepare' ? kind : 'new-data';
    case 'rehearsal':
    case 'upgrade':
    case 'rollback':
      return phase === 'prepare' ? kind : 'new-major';
    case 'change':
      return id === LOCK_ID ? 'lock' : (HOLDS_OF_CHANGE[phase as ChangePhase] ?? 'settling');
    case 'site-switchover':
      return phase === 'done' ? null : 'hand-over';
    case 'adoption':
      return kind;
    default:
      return null;
  }
}

/** Both run; the running one yields; or the request is refused with this code. */
const _ = 'together';
const Y = 'yields';
const C = 'state-conflict';
const L = 'locked';
const U = 'unsafe';
type Verdict = typeof _ | typeof Y | typeof C | typeof L | typeof U;

// prettier-ignore
const TABLE = {
  //                members      preparing    switch change    others
  switchover:      [C, Y, Y, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  promote:         [C, Y, Y, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  // With --accept-loss, in place of a promotion that can't succeed.
  'promote-again': [Y, Y, Y, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  restart:         [C, C, C, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  reclone:         [C, C, C, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  reinit:          [C, C, C, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  // Of the member that is being reinitialized.
  'reinit-again':  [C, C, Y, Y,  _, _, _, _,  C, C,  _, _, _,  C, _, _],
  reload:          [C, C, C, Y,  _, _, _, _,  _, _,  _, _, _,  _, _, _],
  // The reload that is a part of `set`.
  reset:           [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, _, _],
  stop:            [C, C, C, C,  _, _, _, _,  C, C,  _, _, _,  _, _, _],
  start:           [_, _, _, _,  _, _, _, _,  C, C,  _, _, _,  _, _, _],
  pause:           [_, _, _, _,  _, _, _, _,  C, C,  L, L, _,  _, _, _],
  resume:          [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, _, _],
  restore:         [_, _, _, _,  Y, Y, Y, Y,  C, C,  _, _, _,  _, U, _],
  rollback:        [_, _, _, _,  Y, Y, Y, Y,  C, C,  _, _, _,  _, U, _],
  upgrade:         [C, C, C, C,  Y, C, Y, C,  C, C,  L, L, L,  _, U, _],
  rehearsal:       [C, C, C, C,  Y, C, C, C,  C, C,  L, L, L,  _, U, _],
  discard:         [_, _, _, _,  C, C, C, C,  C, C,  _, _, _,  _, U, _],
  change:          [_, _, _, _,  _, _, L, L,  _, L,  L, _, _,  _, _, L],
  // A change that adds or removes groups.
  regroup:         [_, _, _, _,  _, _, L, L,  _, L,  L, _, _,  _, U, L],
  lock:            [_, _, _, _,  _, _, _, _,  _, _,  L, L, _,  _, _, L],
  'hand-over':     [C, C, C, C,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
  // Any call about the sites, and detaching a member.
  sites:           [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
  password:        [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
  backup:          [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
  branch:          [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
  undo:            [_, _, _, _,  _, C, _, C,  C, C,  _, _, _,  C, U, _],
  // The search for mistakes.
  search:          [_, _, _, _,  _, _, _, _,  _, _,  _, _, _,  _, U, _],
} as const satisfies Record<string, readonly Verdict[] & { length: typeof HOLDS.length }>;
export type Wish = keyof typeof TABLE;

const HINTS: Partial<Record<Hold, string>> = {
  adoption: 'run `pgorbit adopt --finish` first',
  lock: 'wait until it has ended and try again; if it was killed, its lock expires after 15 s',
  'new-data':
    'try again when it has ended, which `pgorbit status` shows; if its member fails, or its host has been silent for a minute, another restore takes its place',
  draining:
    'try again when it has ended; `pgorbit up` waits for it, and `pgorbit up` with the former manifest cancels it',
};

export interface Scope {
  /** The only group that the request concerns; by default it concerns all. */
  group?: string;
  /** The ids of the operations that the request continues, or ends by itself. */
  own?: readonly (string | undefined)[];
  /** Whether a member of the group is silent or fails to start. */
  isFailing?: (member: string) => boolean;
}

/**
 * @returns the operation that has to yield, if any
 * @throws PgorbitError that names the first operation that is in the way
 */
export function admit(wish: Wish, running: Running, scope: Scope = {}): Envelope | null {
  let yielding: Envelope | null = null;
  for (const operation of running) {
    const hold = holdOf(operation, scope);
    const isElsewhere =
      operation.group !== null && operation.group !== (scope.group ?? operation.group);
    if (hold === null || isElsewhere || scope.own?.includes(operation.id) === true) continue;
    const verdict = TABLE[wish][HOLDS.indexOf(hold)]!;
    if (verdict === Y) yielding = operation;
    if (verdict === _ || verdict === Y) continue;
    const { id, group, cancellable } = operation;
    const what = group === null ? 'the cluster' : `group ${group}`;
    throw new PgorbitError(verdict, `${what} is busy: ${sentenceOf(operation, 'is in progress')}`, {
      hint:
        HINTS[hold] ??
        `try again when it has ended; \`pgorbit operations ${id} --follow\` waits for it${cancellable ? ', and --cancel ends it' : ''}`,
    });
  }
  return yielding;
}
