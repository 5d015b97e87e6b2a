/** What the status of a cluster says against an undo. Pure. */
import type { StatusDocument } from '../../model/api.ts';
import type { Merged } from '../../model/mistake.ts';
import type { UndoResult } from '../../model/undo.ts';
import type { EventDraft } from '../../system/event.ts';
import { PgorbitError } from '../../system/errors.ts';
import { printable } from '../../system/printable.ts';
import { admit } from '../operation/admit.ts';
import { runningAt } from '../operation/running.ts';

export const shardedRefusal = (): PgorbitError =>
  new PgorbitError(
    'usage',
    'a sharded cluster has no undo: the rows of a table are in several groups',
    {
      hint: '`pgorbit restore --as NAME --at TIME` makes a copy of the whole cluster from before the mistake (without archives: `pgorbit restore BACKUP --as NAME`); copy the rows from there through the coordinators, with COPY or pg_dump',
    },
  );

/**
 * @param group the group that is to be written; null for a search, which only an adoption prevents
 * @throws `usage`, `unsafe`, `state-conflict`
 */
export function refuseUndo(status: StatusDocument, group: string | null): void {
  const { cluster, groups, site } = status;
  if (groups.some(({ sharding }) => sharding !== undefined)) throw shardedRefusal();
  const running = runningAt(status);
  if (group === null) admit('search', running);
  else admit('undo', running, { group });
  if (site?.role === 'standby')
    throw new PgorbitError('unsafe', `cluster ${cluster} is a standby site, which only follows`, {
      hint: `run the command at the primary site, ${site.peer.cluster}`,
    });
}

export const withoutArchive = (group: string): PgorbitError =>
  new PgorbitError(
    'no-such-backup',
    `group ${group} has no WAL archive, and so no past to search`,
    {
      hint: 'after `pgorbit add backup REPOSITORY`, later mistakes can be undone; --repo names an archive that the manifest does not know',
    },
  );

/** It names no key, because errors reach the events. */
export function conflictRefusal({ changes }: Merged): PgorbitError {
  const counts = changes
    .map(({ table, conflicts }) => ({
      table,
      rows: conflicts.reduce((sum, one) => sum + one.rows, 0),
    }))
    .filter(({ rows }) => rows > 0);
  const named = counts.slice(0, 5).map(({ table, rows }) => `${rows} in ${printable(table)}`);
  return new PgorbitError(
    'merge-conflict',
    `nothing was merged, because rows are in conflict with later changes: ${named.join(', ')}${counts.length > 5 ? ', …' : ''}`,
    {
      hint: 'add --skip-conflicts to merge the rest, or settle these rows and run the command again; neither needs a new copy',
    },
  );
}

export const unknownOutcome = (why: string): PgorbitError =>
  new PgorbitError('outcome-unknown', `it is not known whether the data are back: ${why}`, {
    hint: 'either all are back or none: look for them, and run the command again if they are missing',
  });

/** What a step has done to the tables; null if it has left something out, or is no step that writes. */
export function undoEvent(result: UndoResult): EventDraft | null {
  const complete: EventDraft = {
    level: 'info',
    kind: 'undo-complete',
    message: 'the data are back',
  };
  if ('merged' in result)
    return result.merged && result.conflictTables.length === 0 ? complete : null;
  if (!('beside' in result)) return null;
  if (result.beside.length === 0 && !result.merge)
    return result.missing.length === 0 ? complete : null;
  const message =
    'a copy of the former rows is ready, and their tables are unchanged until the merge';
  return { level: 'info', kind: 'undo-copied', message };
}
