/** The console's actions: what can be requested, its preview, and its progress. */
import type { GroupStatus, MemberStatus, StatusDocument } from '../../model/api.ts';
import type { Merged, Mistake, TableChanges, Undone } from '../../model/mistake.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type * as z from 'zod';
import type { ACTION, ORDER } from './requests.ts';

/** Gives each kind a variant of its own, where several share a schema. */
type ByKind<R, Kind> = R extends { kind: infer Own }
  ? Kind extends Own
    ? Omit<R, 'kind'> & { kind: Kind }
    : never
  : never;

export type ActionRequest = ByKind<z.infer<typeof ACTION>, ActionKind>;
export type NewRole = RequestOf<'add'>['role'];
export type ActionKind = z.infer<typeof ACTION>['kind'];
export type RequestOf<K extends ActionKind> = Extract<ActionRequest, { kind: K }>;

/** What an action would do. The page puts it into words. */
export interface Effect {
  group: string | null;
  primary: string | null;
  /** Whether clients reach the group through routers. */
  routed: boolean;
  /** The member or branch that is concerned; for a switchover, the new primary. */
  subject: { name: string; role: string; host: string } | null;
  /** The servers that stop, in this order, with their client connections; null if not known. */
  stops: { name: string; connections: number | null }[];
  /** Present if commits wait while the subject, which is not the primary, is down. */
  holdsCommits?: true;
  /** Where new data come from: a member, or the label of a backup. */
  copy?: { how: 'clone' | 'copy' | 'backup'; source: string };
  /** The size of what is copied or deleted, if it has been measured. */
  bytes?: number;
  /** Present if the number of voters in a quorum group changes. */
  votes?: { before: number; after: number };
  repository?: string;
  /** What an undo is about, and the sentences of its plan, in English. The counts of a merge have no keys. */
  undo?: { mistake: Mistake; steps: string[]; changes?: TableChanges[] };
  /** How long the last action of this kind took; for a switchover, how long writes waited. */
  last?: { ms: number; time: string };
  /** Remarks of the cluster's checks, in English. */
  warnings: string[];
}

/** One click, a second click, or typing the name of what loses its data. */
export type Confirmation = { by: 'click' | 'second-click' } | { by: 'name'; name: string };

/** The body of `POST /api/actions/run`. A preview supplies all of it except `confirm`. */
export type Order = Omit<z.infer<typeof ORDER>, 'request'> & { request: ActionRequest };

/** The answer of `POST /api/actions/preview`. `command` does the same on the command line. */
export type Preview = { command: string } & (
  | { state: 'ready'; effect: Effect; confirmation: Confirmation; order: Order }
  /** The group is changing its primary, and `successor` is about to take over. */
  | { state: 'waiting'; group: string; successor: string }
  | { state: 'refused'; refusal: ErrorReport }
);

export interface RunStep {
  text: string;
  /** What it is waiting for or, after its end, its result. */
  detail: string | null;
  /** Null while it lasts. */
  ms: number | null;
}

/** An action that has been started. Steps and warnings are those that its command prints. */
export interface Run {
  id: string;
  request: ActionRequest;
  command: string;
  /** In ISO 8601 format. */
  startedAt: string;
  state: 'running' | 'done' | 'failed';
  /** Null while it runs. */
  ms: number | null;
  steps: RunStep[];
  warnings: string[];
  error: ErrorReport | null;
  /** The result of an undo. Only operators get it, because PostgreSQL's reasons can quote rows. */
  undone?: Undone;
  /** Likewise that of a merge, which has the keys of conflicts. */
  merged?: Merged;
  /** What an undo that is `done` has left: its merge, skipped conflicts, or what could not come back. */
  left?: 'merge' | 'conflicts' | 'missing';
}

/** The actions that make sense for a member in its present role. Their previews may still refuse. */
export function actionsOfMember(group: GroupStatus, member: MemberStatus): ActionRequest[] {
  const which = { group: group.name, member: member.name };
  const isPrimary = member.name === group.primary;
  const isStopped = member.stoppedSince !== undefined;
  const isDown = ['stopped', 'failed'].includes(member.state);
  const successors = successorsIn(group);
  const offers: [boolean, ActionRequest][] = [
    [isStopped || isDown, { kind: 'start', ...which }],
    [isPrimary && successors.length > 0, { kind: 'switchover', group: group.name }],
    [successors.includes(member), { kind: 'switchover', group: group.name, to: member.name }],
    [!isStopped && member.state !== 'unknown', { kind: 'restart', ...which }],
    [!isStopped && !isPrimary, { kind: 'stop', ...which }],
    [!isStopped && !isPrimary, { kind: 'reinit', ...which }],
    [!isPrimary, { kind: 'remove', ...which }],
  ];
  return offers.flatMap(([applies, request]) => (applies ? [request] : []));
}

const successorsIn = ({ members, primary }: GroupStatus): MemberStatus[] =>
  members.filter(
    ({ name, role, state, promote, stoppedSince }) =>
      role === 'replica' &&
      state !== 'unknown' &&
      name !== primary &&
      promote !== false &&
      stoppedSince === undefined,
  );

/** Whether the page offers to look for a mistake. A sharded cluster refuses every undo. */
export const offersUndo = ({ groups }: StatusDocument): boolean =>
  groups.every(({ sharding }) => sharding === undefined);

/** Whether a run is a step of the undo of this mistake, and has succeeded. */
export const isStepOf = (
  { request, state }: Run,
  { id, group }: Pick<RequestOf<'undo'>, 'id' | 'group'>,
): boolean =>
  state === 'done' &&
  request.kind === 'undo' &&
  request.id === id &&
  (request.group ?? group) === group;

/** All actions that make sense now, except those on existing branches and on mistakes. */
export function actionsOf({ groups, paused }: StatusDocument): ActionRequest[] {
  const datanodes = new Set(groups.flatMap(({ sharding }) => sharding?.datanodes ?? []));
  const isSharded = groups.some(({ sharding }) => sharding !== undefined);
  const ofGroup = (one: GroupStatus): ActionRequest[] => {
    const group = one.name;
    const all: (ActionRequest | false)[] = [
      ...one.members.flatMap((member) => actionsOfMember(one, member)),
      { kind: 'add', group, role: 'replica' },
      one.commit === 'quorum' && { kind: 'add', group, role: 'logger' },
      { kind: 'add', group, role: 'standby' },
      one.members.length > 1 && { kind: 'restart', group },
      !datanodes.has(group) && { kind: 'backup', group },
      !isSharded && { kind: 'branch-create', group },
    ];
    return all.filter((request) => request !== false);
  };
  return [...groups.flatMap(ofGroup), { kind: paused === undefined ? 'pause' : 'resume' }];
}
