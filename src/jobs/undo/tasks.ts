/** Performs the tasks of `pgorbit undo`, in a job of an agent or in the process of a command. */
import { findMistakes, listMistakes } from '../../backup/mistakes/search.ts';
import { SystemFolder } from '../../backup/repository.ts';
import { chooseInSuccession } from '../../backup/succession.ts';
import type { ClusterState } from '../../common/client/cluster.ts';
import type { Control, Progress } from '../../common/control.ts';
import { mergeScript } from '../../engine/undo/undo.ts';
import { mistakesOf, type UndoResult, type UndoTask } from '../../model/undo.ts';
import { PgorbitError, toReport, type ErrorReport } from '../../system/errors.ts';
import { tellParent } from '../../system/job.ts';
import { printable } from '../../system/printable.ts';
import type { KnownCluster } from '../backup/messages.ts';
import { stateOf } from '../backup/state.ts';
import { type Selected, type StoredOptions } from '../stored.ts';
import { lookFor } from './find.ts';
import { narrow } from './narrow.ts';
import { primaryOf } from './primary.ts';
import { merge, plan, undo } from './undo.ts';
import { inFirstRepository } from '../restore/choose-repository.ts';
import { legFor, lineOf, unknownId } from '../../backup/mistakes/line.ts';
import { parseId } from '../../backup/mistakes/id.ts';
import { compareLsn } from '../../system/lsn.ts';
import { withExactEnd } from '../../backup/archive/end.ts';

/** The group of a cluster whose agents answer. */
export interface Live {
  cluster: ClusterState;
  group: string;
  /** Where the task runs. */
  host: string;
  /** An agent knows it without a primary. */
  systemIdentifier?: string | undefined;
}

/** @param live may be null for a search */
async function perform(
  control: Control,
  stored: StoredOptions,
  live: Live | null,
  task: UndoTask,
): Promise<UndoResult> {
  const { progress, signal } = control;
  if (task.do === 'merge')
    return merge(control, await primaryOf(control, live!.cluster, live!.group), task);
  if (task.do === 'script') {
    const { target } = await primaryOf(control, live!.cluster, live!.group);
    return { merge: await mergeScript(target, mistakesOf(task), signal) };
  }
  const isSearch = task.do === 'list' || task.do === 'find';
  const primary =
    live &&
    (await primaryOf(control, live.cluster, live.group).catch((error: unknown) => {
      if (isSearch) return null;
      throw error;
    }));
  const identifier = primary?.systemIdentifier ?? live?.systemIdentifier;
  const ownIn =
    live && identifier
      ? ({ store }: Selected) => SystemFolder.of(store, live.cluster.name, live.group, identifier)
      : undefined;
  // A repository that a person names may be that of another cluster, which can only be listed.
  const mayBeOther = task.do === 'list' && live?.systemIdentifier === undefined;
  const search = { target: task.do === 'list' ? 'latest' : 'point', systemIn: ownIn } as const;
  const { system, isOwn, isChoice } = await inFirstRepository(
    control,
    stored,
    search,
    async (selected, isOneOfSeveral) => {
      const own = ownIn?.(selected);
      const found =
        own && (!mayBeOther || (await own.labels()).length > 0)
          ? own
          : await chooseInSuccession(selected.store, selected.whose);
      if (isOneOfSeveral) await requireMistakes(found, idsOf(task));
      return { system: found, isOwn: found === own, isChoice: isOneOfSeveral };
    },
  );
  // An agent passes on the steps, but not the notes.
  if (isChoice) progress.step(`read ${system.store.where}`);
  if (task.do === 'list') {
    progress.step('search the archived WAL');
    return listMistakes(
      system,
      { ...task, flushed: isOwn ? primary?.flushed : undefined },
      {
        signal,
        onProgress: (text) => progress.detail(text),
        onWarning: (text) => progress.warn(text),
      },
    );
  }
  if (task.do === 'find') return lookFor(control, system, task.id);
  const { spec } = await live!.cluster.document();
  const scene = { system, spec, primary: primary!, host: live!.host };
  if (task.do === 'undo') return undo(control, scene, task);
  const { id, more = [], known, tables, merges = false } = task;
  if (known === undefined)
    progress.step(
      `look for ${more.length === 0 ? `transaction ${id}` : `${more.length + 1} transactions`}`,
    );
  const mistakes =
    known === undefined
      ? await findMistakes(system, [id, ...more], {
          signal,
          onProgress: (text) => progress.detail(text),
        })
      : [known];
  return plan(control, scene, narrow(mistakes, tables), merges);
}

function idsOf(task: Extract<UndoTask, { do: 'list' | 'find' | 'plan' | 'undo' }>): string[] {
  if (task.do === 'list') return [];
  if (task.do === 'undo') return mistakesOf(task).map(({ id }) => id);
  return [task.id, ...(task.do === 'plan' ? (task.more ?? []) : [])];
}

/** Throws unless the repository has a backup, and WAL that leads from it to these transactions. */
async function requireMistakes(system: SystemFolder, ids: string[]): Promise<void> {
  const line = await lineOf(system);
  const positionOf = (id: string): bigint => parseId(id).lsn;
  if (ids.length === 0) return;
  const sorted = ids.toSorted((a, b) => compareLsn(positionOf(a), positionOf(b)));
  const { info, chain } = await legFor(line, sorted);
  // The chain ends with a whole segment, of which a repository that lags has only a part.
  const last = sorted.at(-1)!;
  if ((await withExactEnd(system, info, chain)).end <= positionOf(last)) throw unknownId(last);
}

/** Progress and errors contain users' names, and reach terminals and the events. */
export const performTask: typeof perform = async (control, ...rest) => {
  const own = control.progress;
  const progress: Progress = {
    step: (text) => own.step(printable(text)),
    detail: (text) => own.detail(printable(text)),
    note: (text) => own.note(printable(text)),
    warn: (text) => own.warn(printable(text)),
    done: () => own.done(),
    report: (news) => own.report(news),
    background: undefined,
  };
  try {
    return await perform({ ...control, progress }, ...rest);
  } catch (cause) {
    const { code, message, hint, reason, subject } = toReport(cause);
    if (code !== 'outcome-unknown') control.signal.throwIfAborted();
    throw new PgorbitError(code, printable(message), {
      hint: hint?.split('\n').map(printable).join('\n'),
      reason,
      subject: subject && printable(subject),
      cause,
    });
  }
};

export interface UndoJob extends KnownCluster, Omit<Live, 'cluster'> {
  stored: StoredOptions;
  task: UndoTask;
}

/** An error is a result, so that the agent can tell it from the death of the job. */
export function answerTask(
  control: Control,
  job: UndoJob,
): Promise<{ result: UndoResult } | { error: ErrorReport }> {
  const progress = { ...control.progress, warn: (warning: string) => tellParent({ warning }) };
  const live = { ...job, cluster: stateOf(() => job) };
  return performTask({ ...control, progress }, job.stored, live, job.task).then(
    (result) => ({ result }),
    (error: unknown) => ({ error: toReport(error) }),
  );
}
