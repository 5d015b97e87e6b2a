import type { Control } from '../../../common/control.ts';
import {
  carryOutUndo,
  countMerge,
  mergeUndo,
  prepareUndo,
  type UndoPlan,
} from '../../../control/undo/undo.ts';
import type { Merged, TableChanges, Undone } from '../../../model/mistake.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { RequestOf } from '../../api/actions.ts';
import { foundMistake } from '../searches.ts';

/** A count reads all rows of the mistake, so previews share it for this long. */
const COUNT_KEPT_MS = 60_000;

const counts = new Map<string, Promise<TableChanges[]>>();

const keyOf = ({ group, mistake, alwaysTriggers }: UndoPlan): string =>
  `${group} ${mistake.id} ${alwaysTriggers}`;

/** A preview is repeated every few seconds, so it reads no WAL, and takes what a search has found. */
export async function prepareFound(
  control: Control,
  { kind: _kind, id, merge, ...wanted }: RequestOf<'undo'>,
): Promise<UndoPlan> {
  const known = foundMistake(wanted.group, id);
  if (known === undefined)
    throw new PgorbitError('usage', `${id} is not among the mistakes that this console has found`, {
      hint: 'search again, or use the command',
    });
  const plan = await prepareUndo(control, {
    ...wanted,
    ids: [id],
    known,
    merges: merge !== undefined,
  });
  if (merge !== undefined && plan.backup !== null)
    throw new PgorbitError('usage', `not all rows from before ${id} have been brought back yet`, {
      hint: 'bring them back first, or use the command',
    });
  return plan;
}

/** Viewers see previews, so it has no keys. */
export function countFound(control: Control, plan: UndoPlan): Promise<TableChanges[]> {
  const key = keyOf(plan);
  const known = counts.get(key);
  if (known !== undefined) return known;
  const counting = countMerge(control, plan).then(({ changes }) =>
    changes.map((one) => ({
      ...one,
      conflicts: one.conflicts.map((conflict) => ({ ...conflict, keys: [] })),
    })),
  );
  const forget = (): unknown => counts.get(key) === counting && counts.delete(key);
  counts.set(key, counting);
  counting.then(() => setTimeout(forget, COUNT_KEPT_MS).unref(), forget);
  return counting;
}

export async function undoFound(
  control: Control,
  request: RequestOf<'undo'>,
): Promise<Undone | Merged> {
  const plan = await prepareFound(control, request);
  if (request.merge === undefined) return carryOutUndo(control, plan);
  return mergeUndo(control, plan, request.merge === 'rest').finally(() => counts.clear());
}
