/** The folders that the source of a restore has in its other repositories. A take-over claims them too. */
import { SystemFolder } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import type { Control } from '../../common/control.ts';
import { archiveAt, type RepositoryOptions } from '../../jobs/repository.ts';
import type { Chosen } from '../../jobs/restore/choose.ts';
import { readEach } from '../../jobs/several.ts';
import { choiceOf } from '../../contract/repositories.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { toReport } from '../../system/errors.ts';

export interface Twins {
  /** By group. */
  folders: Map<string, SystemFolder[]>;
  /** The repositories that are not taken over. */
  leftOut: string[];
  /** Adds to those, and warns. */
  leaveOut: (where: string, error: unknown) => void;
}

export async function findTwins(
  control: Control,
  options: RepositoryOptions,
  spec: ClusterSpec,
  chosen: readonly Chosen[],
): Promise<Twins> {
  const twins: Twins = {
    folders: new Map(),
    leftOut: [],
    leaveOut(where, error) {
      twins.leftOut.push(where);
      control.progress.warn(
        `${where} is not taken over, so the source could still write there: ${toReport(error).message}. When it is back, run \`pgorbit backup --take-over --repo ${where}\``,
      );
    },
  };
  for (const { system, info } of chosen.flatMap(({ parts }) => parts)) {
    // A cluster of another name has folders of its own.
    if (info.cluster !== spec.cluster) continue;
    const used = archiveAt(spec, system.store.where, control.cwd, info.group)?.to;
    const others = choiceOf(spec.groups[info.group]).among?.filter(({ to }) => to !== used) ?? [];
    const find = async (store: Store): Promise<SystemFolder[]> =>
      (await SystemFolder.all(store)).filter(({ name }) => name === system.name);
    const { read, failed } = await readEach(control, others, options, find, true);
    twins.folders.set(info.group, read.flat());
    for (const [where, error] of failed) twins.leaveOut(where, error);
  }
  return twins;
}
