/** Keeps a restore from bringing back a replaced cluster, unless a person has chosen its history. */
import { withExactEnd } from '../../backup/archive/end.ts';
import type { Store } from '../../backup/store.ts';
import { type Successor, successorsOf } from '../../backup/successors.ts';
import type { Target } from '../../backup/restore/target.ts';
import { chainOf } from '../../backup/verify.ts';
import type { Control } from '../../common/control.ts';
import { formatTime } from '../../common/units.ts';
import { PgorbitError } from '../../system/errors.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import type { StoredBackup } from '../stored.ts';

/** No other repository changes this refusal. */
export class Replaced extends PgorbitError {}

/** A target in the cluster's own time is a choice. The present, or a later time, is none. Pure. */
const isChoice = (target: Target, { since }: Successor): boolean =>
  target.kind === 'time' ? target.ms < (since ?? Infinity) : target.kind !== 'latest';

function describe({ cluster, since, archivedTo, backup }: Successor): string {
  const has = [
    archivedTo !== null && `archived its commits up to ${formatTime(archivedTo)}`,
    backup !== null && `taken its last backup at ${formatTime(backup.at)}`,
  ].filter(Boolean);
  return `${cluster}${since === null ? '' : ` at ${formatTime(since)}`}, which has ${has.join(' and ') || 'stored nothing here'}`;
}

function howToRestore(successors: readonly Successor[]): string {
  const { cluster, backup } = successors.findLast((one) => one.backup) ?? successors.at(-1)!;
  return backup === null
    ? `there is no backup of ${cluster} here: look for its machine, or for another repository`
    : `to restore ${cluster} instead, write \`cluster: ${cluster}\` in the manifest, or run \`pgorbit restore --repo ${backup.where} --cluster ${cluster} --as NAME\``;
}

/**
 * Throws PgorbitError `unsafe` if the backup's cluster was replaced, or only warns if the target
 * lies before that.
 * @param stores all of the cluster's repositories that can be read
 */
export async function refuseReplaced(
  { progress }: Control,
  stores: readonly Store[],
  { system, info }: StoredBackup,
  target: Target,
): Promise<void> {
  const successors = await successorsOf(stores, system, info.group);
  if (successors.length === 0) return;
  const message = `cluster ${info.cluster} was replaced by ${successors.map(describe).join('; and that by ')}. This restore lacks all that ${successors.map(({ cluster }) => cluster).join(' and ')} committed`;
  if (isChoice(target, successors[0]!)) return progress.warn(message);
  const { end } = await withExactEnd(system, info, await chainOf(system, info));
  // The archive may lack the first segment of the successor's timeline, in which the backup ends.
  const isAfterBackup = info.sharded === undefined && end > parseLsn(info.stopLsn);
  const choice = isAfterBackup ? formatLsn(end) : 'end';
  throw new Replaced('unsafe', message, {
    hint: `${howToRestore(successors)}\nto go on without those commits, name a target in the history of ${info.cluster}: \`--at ${choice}\` is its end`,
  });
}
