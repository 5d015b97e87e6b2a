/** How the differences between the cluster in force and a manifest are printed. */
import type { Change } from '../model/change.ts';
import { shownField } from '../model/conceal.ts';

/**
 * Formats one line per change, and two more for each refused one. Returns '' if there are no
 * changes.
 */
export function formatChanges(changes: readonly Change[]): string {
  return changes.map((change) => `${lineOf(shownChange(change))}\n`).join('');
}

/** The change without the secrets that settings and access rules may contain. */
export function shownChange(change: Change): Change {
  const { op, kind, field, before, after, detail } = change;
  const shown = (value: string | null): string | null => value && shownField(field ?? '', value);
  return {
    ...change,
    before: shown(before),
    after: shown(after),
    // The detail of a new role lists its settings, as `NAME VALUE; NAME VALUE`.
    detail:
      op === '+' && kind === 'role' && detail !== null
        ? detail.replaceAll(
            /([\w.$]+) (.*?)(?=; [\w.$]+ |$)/gs,
            (_, name: string, value: string) => `${name} ${shownField(name, value)}`,
          )
        : detail,
  };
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
