/** Which repositories must have the last WAL before a restore in place gives up the present data. */
import type { ArchiveReport } from '../../model/report.ts';
import { archiverIndex, repositoriesOf } from '../../model/repositories.ts';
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
 * Those of `lacking` because of which a delta restore would lose commits. One to `latest` needs them
 * in the repository that it reads. For any other, it is enough that they remain somewhere.
 */
export function missedByDelta(
  { spec }: Context,
  { source }: Restore,
  prepared: PreparedData | undefined,
  lacking: readonly string[],
): readonly string[] {
  if (!isDelta(source)) return [];
  const all = repositoriesOf(spec).map(({ archive }) => archive.to);
  if (prepared?.target?.text !== 'latest') return lacking.length === all.length ? lacking : [];
  const read = prepared.repository ?? source.repository;
  return all.includes(read) ? lacking.filter((to) => to === read) : lacking;
}
