/** Which repositories must have the last WAL before a restore in place gives up the present data. */
import type { ArchiveReport } from '../../model/report.ts';
import { archiverIndex, repositoriesOf } from '../../contract/repositories.ts';
import { isDelta, type PreparedData, type Restore } from '../../model/restore.ts';
import { archiveReports } from './archive.ts';
import type { Context } from './context.ts';

/** The group's repositories whose archivers are not as wanted. */
export const archivesWithout = (
  context: Context,
  isAsWanted: (report: ArchiveReport | null) => boolean,
): string[] =>
  repositoriesOf(context.spec).flatMap(({ archive: { to } }) => {
    const index = Math.max(0, archiverIndex(context.record, to));
    return isAsWanted(archiveReports(context)[index] ?? null) ? [] : to;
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
  const all = repositoriesOf(context.spec).map(({ archive }) => archive.to);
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
