/** The switchovers, reloads and restarts that a change needs. Pure. */
import { restartsAll } from '../../decide/cluster/compare.ts';
import { pendingRestarts } from '../../decide/cluster/health.ts';
import { chooseGroup } from '../../decide/cluster/names.ts';
import { LIMITS } from '../../members/postgres/configuration.ts';
import type { ClusterEdit, GroupStatus } from '../../model/api.ts';
import type { Accepted, Change, ChangeTask, PendingChange } from '../../model/change.ts';
import type { OperateRequest } from '../../model/record.ts';
import { isGroupKey, type ClusterSpec } from '../../model/spec.ts';

/** Who has caused a task and, for a restart, by changing what. A later request may have inherited it. */
export function causeOf(
  { id, kind, group }: ChangeTask,
  requests: readonly Accepted[],
): { by: string | null; reason: string } {
  const own = requests.findLast((one) => id === `${kind}-${one.id}-${group}`);
  const fields = (own?.changes ?? [])
    .filter((change) => restartsAll(change, group))
    .map((change) => (change.kind === 'engine' ? `engine.${change.field}` : change.field));
  return { by: own?.begun?.by ?? null, reason: [...new Set(fields)].join(', ') };
}

/** The switchovers, and then a restart for each group. Those that turn out needless are skipped. */
export function tasksFor(id: string, changes: readonly Change[], spec: ClusterSpec): ChangeTask[] {
  const switchovers = changes.flatMap(({ needs, after, group, name }): ChangeTask[] =>
    needs === 'switchover' && after === 'primary' && group !== null
      ? [{ id: `switchover-${id}-${group}`, kind: 'switchover', group, to: name }]
      : [],
  );
  const restarts = Object.keys(spec.groups).map((group): ChangeTask => {
    const members = changes.flatMap((one) =>
      one.kind === 'member' && one.field === 'wal' && one.group === group ? one.name : [],
    );
    return {
      id: `restart-${id}-${group}`,
      kind: 'restart',
      group,
      all: changes.some((change) => restartsAll(change, group, spec.groups[group]!.volume)),
      ...(members.length > 0 && { members }),
      primaryFirst: primaryFirst(changes, group),
    };
  });
  return [...switchovers, ...restarts];
}

/**
 * Returns whether the primary of `group` must restart before the replicas. This is the case if a
 * limit such as max_connections is lowered, because a standby needs at least the primary's value
 * (https://www.postgresql.org/docs/current/hot-standby.html#HOT-STANDBY-ADMIN).
 */
export function primaryFirst(changes: readonly Change[], group: string): boolean {
  return changes.some((change) => {
    if (!change.setting || change.name !== group) return false;
    const limit = LIMITS.find(([name]) => name === change.field);
    if (limit === undefined) return false;
    const [, , standard] = limit;
    return Number(change.after ?? standard) < Number(change.before ?? standard);
  });
}

/** The PostgreSQL settings that an edit names, whether or not their values in the manifest change. */
export function resetFor(
  edit: ClusterEdit | undefined,
  spec: ClusterSpec,
): NonNullable<PendingChange['reset']> | null {
  if (edit?.kind !== 'set') return null;
  // The name of a setting that is only reset has not been checked as part of a manifest.
  const names = Object.keys(edit.settings)
    .map((name) => name.toLowerCase())
    .filter((name) => name !== 'consistency' && !isGroupKey(name) && /^[\w.$]+$/.test(name));
  return names.length === 0
    ? null
    : { group: chooseGroup(Object.keys(spec.groups), edit.group), names };
}

/** Adds the tasks that an earlier change has not begun to those of the next one. */
export function mergeTasks(
  owed: readonly ChangeTask[],
  next: readonly ChangeTask[],
  spec: ClusterSpec,
): ChangeTask[] {
  const isDefinite = (task: ChangeTask): boolean => task.kind === 'switchover' || task.all;
  const alike = (a: ChangeTask, b: ChangeTask): boolean => a.kind === b.kind && a.group === b.group;
  const kept = owed.filter(
    (task) =>
      isDefinite(task) &&
      Object.hasOwn(spec.groups, task.group) &&
      (task.kind === 'restart' || spec.groups[task.group]!.members[task.to]?.role === 'primary') &&
      !next.some((other) => alike(task, other) && isDefinite(other)),
  );
  const all = [...kept, ...next.filter((task) => !kept.some((other) => alike(task, other)))];
  return all.toSorted((a, b) => Number(a.kind === 'restart') - Number(b.kind === 'restart'));
}

/** The operation that carries out `task`; null if the group needs none. */
export function requestFor(task: ChangeTask, status: GroupStatus): OperateRequest | null {
  const { group } = task;
  if (task.kind === 'switchover')
    return status.primary === task.to ? null : { kind: 'switchover', group, to: task.to };
  const due = new Set([
    ...(task.members ?? []),
    ...pendingRestarts(status).map(({ member }) => member),
  ]);
  const members = task.all
    ? null
    : status.members.map(({ name }) => name).filter((name) => due.has(name));
  if (members?.length === 0) return null;
  return { kind: 'restart', group, members, primaryFirst: task.primaryFirst };
}

export const describeTask = (task: ChangeTask): string =>
  task.kind === 'switchover'
    ? `switch over to ${task.to}`
    : `restart group ${task.group}, ${task.primaryFirst ? 'the primary' : 'replicas'} first, one member at a time`;
