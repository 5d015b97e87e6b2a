/** A difference between the cluster in force and a manifest, and how it is printed. */
export interface Change {
  op: '+' | '-' | '~';
  kind: 'cluster' | 'engine' | 'host' | 'volume' | 'group' | 'member' | 'coordinator';
  name: string;
  /** The group that a member or coordinator belongs to; null for other kinds. */
  group: string | null;
  /**
   * The changed property, such as `port`, `storage` or the name of a setting. Null if the whole
   * object is added or removed.
   */
  field: string | null;
  before: string | null;
  after: string | null;
  /**
   * Whether this is a PostgreSQL setting of a group. Its name is in `field`, and null in `before`
   * or `after` stands for PostgreSQL's default.
   */
  setting: boolean;
  /**
   * What is needed to apply the change: nothing, a reload, a restart of each member in turn, or a
   * switchover.
   */
  needs: 'nothing' | 'reload' | 'restart' | 'switchover';
  /** A description of an added or removed object, such as `replica on h2`. */
  detail: string | null;
  /**
   * Set if the change can't be made in a running cluster: the reason, and what to do instead. In
   * this case nothing may be applied.
   */
  refused: { reason: string; instead: string } | null;
}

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
