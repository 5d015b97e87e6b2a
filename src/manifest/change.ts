/** How the differences between the cluster in force and a manifest are printed. */
import type { Change } from '../model/change.ts';

/**
 * Formats one line per change, and two more for each refused one. Returns '' if there are no
 * changes.
 */
export function formatChanges(changes: readonly Change[]): string {
  return changes.map((change) => `${lineOf(change)}\n`).join('');
}

function lineOf(change: Change): string {
  const what = `${change.op} ${change.kind} ${change.name}`;
  const needs = change.refused ? 'refused' : change.needs === 'nothing' ? null : change.needs;
  const notes = [change.detail, needs].filter((note) => note !== null).join(', ');
  const values =
    change.field === null
      ? ''
      : `: ${change.field} ${change.before ?? '(default)'} → ${change.after ?? '(default)'}`;
  const line = `${what}${values}${notes === '' ? '' : ` (${notes})`}`;
  return change.refused
    ? `${line}\n    ${change.refused.reason}\n    instead: ${change.refused.instead}`
    : line;
}
