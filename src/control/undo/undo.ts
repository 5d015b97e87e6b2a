/**
 * Finds mistakes, and brings their tables back. The agent of the archiving host does the work,
 * because it is known to reach the repository. This process does it if the caller says how the
 * repository is opened, or if that agent does not answer.
 */
import { hostname } from 'node:os';
import { parseId } from '../../backup/mistakes/id.ts';
import { Cluster, clusterName } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { isSilence } from '../../common/rpc/silence.ts';
import { requireRelease } from '../../contract/release.ts';
import { chooseClientGroup } from '../../decide/cluster/names.ts';
import { conflictRefusal, refuseUndo, withoutArchive } from '../../decide/cluster/undo.ts';
import type { StoredOptions } from '../../jobs/stored.ts';
import type { Live } from '../../jobs/undo/tasks.ts';
import type { GroupStatus, StatusDocument } from '../../model/api.ts';
import type { Merged, Mistake, MistakeList, Undone } from '../../model/mistake.ts';
import {
  isWriting,
  MOST_IDS,
  type AlwaysTriggers,
  type UndoResult,
  type UndoResults,
  type UndoTask,
} from '../../model/undo.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { drive } from '../operate/drive.ts';
import { onAgent } from './on-agent.ts';
import { archivesOf, isArchived } from '../../contract/repositories.ts';

const HOST_IS_SILENT = 'the archiving host does not answer, so this machine reads the repository';

export type UndoPlan = UndoResults['plan'] & {
  group: string;
  /** Where the copy is made. */
  host: string;
  stored?: StoredOptions;
  merges: boolean;
  trusted: string[];
  alwaysTriggers?: AlwaysTriggers | undefined;
};

export async function searchMistakes(
  control: Control,
  {
    since,
    rows,
    table,
    excluded,
    ...stored
  }: StoredOptions & { since: number; rows: number; table?: string; excluded?: string[] },
): Promise<MistakeList> {
  return (await run(control, stored, { do: 'list', since, rows, table, excluded })).result;
}

/** For `--before ID`. */
export async function mistakeOf(
  control: Control,
  stored: StoredOptions,
  id: string,
): Promise<Mistake> {
  parseId(id);
  return (await run(control, stored, { do: 'find', id })).result;
}

interface WantedUndo extends StoredOptions {
  ids: string[];
  tables?: string[];
  merges?: boolean | undefined;
  trusted?: string[];
  alwaysTriggers?: AlwaysTriggers | undefined;
  /** The only mistake, from an earlier search. The WAL is then not read again. */
  known?: Mistake | undefined;
}

/** Leaves an empty list out of a task, because an agent refuses the fields that it does not know. */
const ifAny = <T>(list: T[] | undefined): T[] | undefined => (list?.length ? list : undefined);

/** Changes nothing, and throws all refusals. */
export async function prepareUndo(
  control: Control,
  { ids, tables = [], merges = false, trusted = [], alwaysTriggers, known, ...stored }: WantedUndo,
): Promise<UndoPlan> {
  if (ids.length > MOST_IDS)
    throw new PgorbitError('usage', `an undo takes at most ${MOST_IDS} IDs`, {
      hint: 'begin with the newest ones',
    });
  ids.forEach(parseId);
  const [id, ...more] = ids as [string, ...string[]];
  const task = {
    do: 'plan',
    id,
    more: ifAny(more),
    tables,
    known,
    merges: merges || undefined,
  } as const;
  const { result, live } = await run(control, stored, task);
  return {
    ...result,
    group: live!.group,
    host: live!.host,
    stored,
    merges,
    trusted,
    alwaysTriggers,
  };
}

async function write<Task extends Extract<UndoTask, { mistake: Mistake }>>(
  control: Control,
  { stored, group }: UndoPlan,
  task: Task,
  unchanged: string,
): Promise<UndoResults[Task['do']]> {
  const { progress } = control;
  progress.background =
    'The undo is canceled, unless it has committed already: `pgorbit operations` shows its end.';
  try {
    const { result } = await run(control, { ...stored, group }, task);
    progress.background = undefined;
    return result;
  } catch (error) {
    progress.background = hasCode(error, 'outcome-unknown')
      ? 'It is not known whether the data are back: either all are, or none.'
      : unchanged;
    throw error;
  }
}

const subjectOf = ({
  mistake,
  earlier,
  trusted,
}: UndoPlan): Pick<UndoPlan, 'mistake' | 'earlier'> & { trusted: string[] | undefined } => ({
  mistake,
  earlier,
  trusted: ifAny(trusted),
});

/**
 * Brings back what is gone, and puts the former rows of the other tables beside them. Nothing was
 * changed if it throws, unless the code is `outcome-unknown`.
 */
export const carryOutUndo = (control: Control, plan: UndoPlan): Promise<Undone> =>
  write(
    control,
    plan,
    { do: 'undo', ...subjectOf(plan), merges: plan.merges || undefined },
    'Nothing was changed.',
  );

/** Says what mergeUndo() would do, when the former rows are beside their tables. */
export const countMerge = async (control: Control, plan: UndoPlan): Promise<Merged> =>
  (
    await run(
      control,
      { ...plan.stored, group: plan.group },
      { do: 'merge', ...subjectOf(plan), mode: 'count', alwaysTriggers: plan.alwaysTriggers },
    )
  ).result;

/** The SQL with which the owner merges those rows. */
export const scriptOfUndo = async (control: Control, plan: UndoPlan): Promise<string | null> =>
  (await run(control, { ...plan.stored, group: plan.group }, { do: 'script', ...subjectOf(plan) }))
    .result.merge;

/** Unless they are skipped, conflicts leave every table as it is, and `merged` is false. */
export const mergeUndo = (
  control: Control,
  plan: UndoPlan,
  skipsConflicts: boolean,
): Promise<Merged> =>
  write(
    control,
    plan,
    {
      do: 'merge',
      ...subjectOf(plan),
      mode: skipsConflicts ? 'rest' : 'all',
      alwaysTriggers: plan.alwaysTriggers,
    },
    'Nothing was merged.',
  );

async function run<Task extends UndoTask>(
  control: Control,
  stored: StoredOptions,
  task: Task,
): Promise<{ result: UndoResults[Task['do']]; live: Live | null }> {
  const { env, progress } = control;
  const isSearch = task.do === 'list' || task.do === 'find';
  const isNamed = Boolean(stored.repo ?? env['PGORBIT_BACKUPS']);
  let cluster: Cluster | undefined;
  const look = async (): Promise<{ status: StatusDocument; group: GroupStatus }> => {
    cluster = await Cluster.open(control, await clusterName(control));
    const status = await cluster.status();
    cluster.learn(status.agents);
    const group = chooseClientGroup(status.groups, stored.group);
    refuseUndo(status, isSearch ? null : group.name);
    if (!isNamed && !isArchived(group)) throw withoutArchive(group.name);
    return { status, group };
  };
  try {
    const found = await look().catch((error: unknown) => {
      if (isNamed && task.do === 'list' && error instanceof PgorbitError) return null;
      if (!isSearch || !isSilence(error)) throw error;
      progress.note('no agent answers, so this machine reads the repository');
      return null;
    });
    const { keyFile, s3Config, s3Endpoint, s3Region } = stored;
    const isHere = isNamed || (keyFile ?? s3Config ?? s3Endpoint ?? s3Region) !== undefined;
    const host = found && !isHere ? archivingHost(control, found.status, found.group, task) : null;
    const live = found && { cluster: cluster!, group: found.group.name, host: host ?? hostname() };
    const result = await (live === null || host === null
      ? here(control, stored, live, task)
      : onAgent(control, live.cluster, live, task).catch((error: unknown) => {
          // The status learns of a lost host only after some seconds.
          if (isWriting(task) || !isSilence(error)) throw error;
          progress.note(HOST_IS_SILENT);
          live.host = hostname();
          return here(control, stored, live, task);
        }));
    progress.done();
    return { result: result as UndoResults[Task['do']], live };
  } finally {
    cluster?.close();
  }
}

/** Null if its agent does not answer. @throws `older-release` */
function archivingHost(
  { progress }: Control,
  { agents }: StatusDocument,
  group: GroupStatus,
  task: UndoTask,
): string | null {
  const archives = archivesOf(group);
  const [agent] = [...archives.filter(({ error }) => error === null), ...archives].flatMap((one) =>
    agents.filter(({ host, state }) => host === one.host && state !== 'unreachable'),
  );
  if (agent === undefined) {
    progress.note(HOST_IS_SILENT);
    return null;
  }
  // The leading agent lists the operations that an undo has to mind.
  const concerned = agents.filter((one) => one === agent || one.state === 'leader');
  requireRelease(concerned, 'undo', 'an undo');
  const { excluded, more, merges, trusted } = task as Record<string, unknown>;
  if (
    task.do === 'merge' ||
    task.do === 'script' ||
    (excluded ?? more ?? merges ?? trusted) !== undefined
  )
    requireRelease([agent], 'undo-merge', 'this option, or an undo of several transactions,');
  if (task.do === 'merge' && task.alwaysTriggers !== undefined)
    requireRelease([agent], 'always-triggers', '--always-triggers');
  return agent.host;
}

async function here(
  control: Control,
  stored: StoredOptions,
  live: Live | null,
  task: UndoTask,
): Promise<UndoResult> {
  const { performTask } = await import('../../jobs/undo/tasks.ts');
  if (!isWriting(task)) return performTask(control, stored, live, task);
  const { cluster, group } = live!;
  const what = { kind: 'undo', group, subject: task.mistake.id, cancellable: true } as const;
  let result: UndoResult | undefined;
  // The operation fails if conflicts stop a merge, but the caller gets them.
  return drive(control, cluster.name, what, async (driven) => {
    result = await performTask(driven, stored, live, task);
    if ('merged' in result && !result.merged) throw conflictRefusal(result);
    return result;
  }).catch((error: unknown) => {
    if (hasCode(error, 'merge-conflict')) return result!;
    throw error;
  });
}
