/** For each action, the operation that carries it out, and the command that does the same. */
import { parseTarget } from '../../../backup/restore/target.ts';
import { createBranch, removeBranch, resetBranch } from '../../../control/branch/branches.ts';
import { addMember, removeMembers } from '../../../control/change/members.ts';
import { withCluster } from '../../../common/client/cluster.ts';
import type { Control } from '../../../common/control.ts';
import { pause, resume, start, stop } from '../../../control/operate/maintain.ts';
import { restart, switchover } from '../../../control/operate/operate.ts';
import { reinitialize } from '../../../control/operate/reinit.ts';
import { shellWord } from '../../../system/shell-word.ts';
import type { ActionKind, ActionRequest, RequestOf } from '../../api/actions.ts';
import { backUpHere } from '../../../control/backup/take.ts';
import { undoFound } from './undo.ts';

interface Action<Request> {
  /** The arguments of `pgorbit`. Those that are undefined are left out. */
  words(request: Request): (string | undefined)[];
  run(control: Control, request: Request): Promise<unknown>;
}

const option = (flag: string, value: string | undefined): string[] =>
  value === undefined ? [] : [flag, value];

/** `n2`, or `main/n2`. */
export const memberOf = ({ group, member }: { group?: string; member: string }): string =>
  group === undefined ? member : `${group}/${member}`;

const TTL_UNITS = [
  ['d', 86_400],
  ['h', 3_600],
  ['s', 1],
] as const;

function spanOf(seconds: number | undefined): string | undefined {
  if (seconds === undefined) return undefined;
  const [unit, size] = TTL_UNITS.find(([, one]) => seconds % one === 0)!;
  return `${seconds / size}${unit}`;
}

/** The time as the command line passes it to the agents. */
export function targetOf(at: string): string {
  const target = parseTarget(at);
  return target.kind === 'time' ? target.text : at;
}

/** The name of a new branch, until one is chosen. */
export const FIRST_BRANCH = 'try';

const ACTIONS: { [K in ActionKind]: Action<RequestOf<K>> } = {
  switchover: {
    words: ({ group, to }) => ['switchover', ...option('--to', to), ...option('--group', group)],
    run: (control, { group, to }) => switchover(control, { member: to, group }),
  },
  add: {
    words: ({ role, name, host, group }) => [
      'add',
      role,
      ...option('--name', name),
      ...option('--host', host),
      ...option('--group', group),
    ],
    run: (control, { role, group, name, host }) => addMember(control, { role, group, name, host }),
  },
  restart: {
    words: ({ group, member }) => ['restart', member, ...option('--group', group)],
    run: (control, { group, member }) => restart(control, { member, group }),
  },
  remove: {
    words: (request) => ['remove', memberOf(request)],
    // The user has confirmed a preview with the same losses.
    run: (control, request) =>
      removeMembers(control, [memberOf(request)], { confirm: async () => true }),
  },
  reinit: {
    words: (request) => ['reinit', memberOf(request)],
    run: (control, request) => reinitialize(control, memberOf(request), {}),
  },
  stop: {
    words: (request) => ['stop', memberOf(request)],
    run: (control, request) => stop(control, memberOf(request), false),
  },
  start: {
    words: (request) => ['start', memberOf(request)],
    run: (control, request) => start(control, memberOf(request)),
  },
  pause: { words: () => ['pause'], run: (control) => pause(control) },
  resume: { words: () => ['resume'], run: (control) => resume(control) },
  backup: {
    words: ({ group, incremental }) => [
      'backup',
      ...option('--group', group),
      incremental === true ? '--incremental' : undefined,
    ],
    run: (control, { group, incremental }) =>
      withCluster(control, (cluster) =>
        backUpHere(
          control,
          cluster,
          {},
          {
            group,
            source: undefined,
            checkpoint: 'fast',
            incremental: incremental === true ? { from: null } : null,
            rate: null,
          },
        ),
      ),
  },
  'branch-create': {
    words: ({ name = FIRST_BRANCH, at, ttlSeconds, group }) => [
      'branch',
      'create',
      name,
      ...option('--at', at),
      ...option('--ttl', spanOf(ttlSeconds)),
      ...option('--group', group),
    ],
    run: (control, { kind: _kind, name = FIRST_BRANCH, at, ...rest }) =>
      createBranch(control, { name, ...rest, ...(at !== undefined && { at: targetOf(at) }) }),
  },
  'branch-reset': {
    words: ({ name, host }) => ['branch', 'reset', name, ...option('--host', host)],
    run: (control, { kind: _kind, ...which }) => resetBranch(control, which),
  },
  'branch-remove': {
    words: ({ name, host }) => ['branch', 'rm', name, ...option('--host', host)],
    run: (control, { kind: _kind, ...which }) => removeBranch(control, which),
  },
  undo: {
    words: ({ id, group, merge, alwaysTriggers }) => [
      'undo',
      id,
      merge && '--merge',
      merge === 'rest' ? '--skip-conflicts' : undefined,
      ...option('--always-triggers', alwaysTriggers),
      ...option('--group', group),
    ],
    run: undoFound,
  },
};

const actionFor = ({ kind }: ActionRequest): Action<ActionRequest> => ACTIONS[kind];

/** @param cluster is named because the machine on which the command is pasted may manage another */
export function commandOf(request: ActionRequest, cluster?: string): string {
  const words = actionFor(request)
    .words(request)
    .filter((word) => word !== undefined);
  return ['pgorbit', ...words, ...option('--cluster', cluster)].map(shellWord).join(' ');
}

export const carryOut = (control: Control, request: ActionRequest): Promise<unknown> =>
  actionFor(request).run(control, request);
