/** The reasons for which PgBouncers that run make their group degraded. */
import { openHoles } from '../../engine/pgbouncer-holes.ts';
import type { ClusterDocument } from '../../model/api.ts';
import { reason, type Reason } from '../../model/health.ts';
import type { RouterReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';
import { isModeWritten, trustingRules } from '../cluster/pgbouncer.ts';

type Document = Pick<ClusterDocument, 'manifest' | 'spec'>;

/** A status is made far more often than a manifest changes. */
const UNWRITTEN = new WeakMap<Document, string[]>();

/** The groups that pool transactions, although nobody has chosen that. */
const unwrittenIn = (document: Document): string[] =>
  UNWRITTEN.getOrInsertComputed(document, () =>
    Object.values(document.spec.groups).flatMap(({ name, pgbouncer }) =>
      pgbouncer?.mode === 'transaction' && !isModeWritten(document.manifest, name) ? name : [],
    ),
  );

/** @param reports those of the group's PgBouncers, with their hosts */
export function pgBouncerReasons(
  document: Document,
  group: GroupSpec,
  reports: readonly ({ host: string } & Pick<RouterReport, 'version' | 'isFull'>)[],
): Reason[] {
  const { pgbouncer } = group;
  if (pgbouncer === undefined) return [];
  const byVersion = Map.groupBy(reports, ({ version }) => version);
  return [
    reports.flatMap(({ host, isFull }) => (isFull ? reason('pgbouncer-full', host) : [])),
    unwrittenIn(document).includes(group.name) ? reason('pgbouncer-mode-unwritten') : [],
    [...byVersion].flatMap(([version, alike]) => {
      const cves = version === undefined ? '' : openHoles(version, pgbouncer).join(', ');
      const hosts = alike.map(({ host }) => host).join(', ');
      return cves === '' ? [] : reason('pgbouncer-vulnerable', hosts, { version: version!, cves });
    }),
    trustingRules(group).map((rule) => reason('pgbouncer-trusted', '', { rule })),
  ].flat();
}
