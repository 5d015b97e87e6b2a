/** Which repositories must have the last WAL before a restore in place gives up the present data. */
import type { ArchiveReport } from '../../model/report.ts';
import { archiverIndex, placesOf } from '../../contract/repositories.ts';
import { isDelta, type PreparedData, type Restore } from '../../model/restore.ts';
import type { Context } from './context.ts';

/** The group's repositories whose archivers are not as wanted. */
export const archivesWithout = (
  context: Context,
  isAsWanted: (report: ArchiveReport | null) => boolean,
): string[] =>
  placesOf(context.spec).flatMap((to) => {
    const index = Math.max(0, archiverIndex(context.record, to));
    return isAsWanted(context.input.archives?.[index] ?? null) ? [] : to;
  });

/**
 * The repositories because of which a delta restore would lose commits. One to `latest` needs them
 * in the repository that it reads, whose WAL it has verified. For any other, it is enough that some
 * repository can restore them.
 * @param lacking those that lack the last WAL
 */
export function missedByDelta(
  context: Context,
  { source }: Restore,
  prepared: PreparedData | undefined,
  lacking: readonly string[],
): readonly string[] {
  if (!isDelta(source)) return [];
  const all = placesOf(context.spec);
  const read = prepared?.repository ?? source.repository;
  if (prepared?.target?.text === 'latest') {
    if (all.includes(read)) return lacking.filter((to) => to === read);
    // It may be any of them under another name, or that of another cluster.
    if (lacking.length > 0) return lacking;
  }
  const withGap = archivesWithout(context, (report) => report?.gap == null);
  // The one that is read has a backup, even if its report does not show that yet.
  const withoutBackup = archivesWithout(
    context,
    (report) => report?.backups?.restorableFrom !== null,
  ).filter((to) => to !== read);
  return new Set([...lacking, ...withGap, ...withoutBackup]).size === all.length ? all : [];
}
