import type { SystemHistory } from '../../control/backup/histories.ts';
import type { LiveRange } from '../../control/backup/ranges.ts';
import { type Listed, bytesOf } from '../../jobs/stored.ts';
import { formatLsn } from '../../system/lsn.ts';
import { describeRange } from './backup-status.ts';
import type { Style } from './style.ts';
import { renderTable } from './table.ts';
import { formatBytes, formatTime } from '../../common/units.ts';

export function renderBackups(listed: readonly Listed[]): string {
  return renderTable(listed, ({ info, lineage, chain, pinned }) => ({
    backup: info.label,
    cluster: `${info.cluster}/${info.group}`,
    of: info.source,
    version: info.version,
    ended: formatTime(info.stoppedAt),
    stored: { right: formatBytes(info.bundled?.storedBytes ?? info.bytes) },
    size: { right: formatBytes(info.bytes) },
    'builds on': info.parent?.label ?? '',
    'in all': {
      right:
        info.parent === undefined
          ? ''
          : lineage === null
            ? 'broken'
            : `${formatBytes(bytesOf(lineage))} in ${lineage.length}`,
    },
    timeline: `${info.timeline}${chain?.abandoned ? ', abandoned' : ''}`,
    'consistent at': info.stopLsn,
    'wal to': chain === null ? '?' : chain.pruned ? 'its end' : formatLsn(chain.end),
    missing:
      chain === null || chain.missing.length === 0
        ? ''
        : `${chain.missing[0]}${chain.missing.length > 1 ? ` and ${chain.missing.length - 1} more` : ''}`,
    pinned: pinned ? 'yes' : '',
  }));
}

const CAUSES = {
  creation: 'initdb or a major upgrade',
  promotion: 'a failover or switchover',
  'restore-in-place': 'a restore in place',
  'restore-as-copy': 'a restore as a new cluster',
};

/** The JSON document has all of them. */
const MOST_POINTS = 20;

export function renderHistory(
  history: SystemHistory,
  live: LiveRange | null,
  style: Style,
): string {
  const { system, owner, completeAt, timelines, restorePoints } = history;
  const complete =
    completeAt === null ? '' : `, with all commits up to ${formatTime(completeAt, 's')}`;
  const older = restorePoints.length - MOST_POINTS;
  return [
    `${system}${complete}:\n`,
    live === null
      ? ''
      : `  Restorable: ${describeRange(live.verdict, style, live.marks).filter(Boolean).join('; ')}\n`,
    renderTable(
      timelines,
      ({ timeline, fork, cause, at, clusterId, foreign }) => ({
        timeline: String(timeline),
        from: fork === null ? '' : `${fork.timeline} at ${fork.lsn}`,
        'begun by': CAUSES[cause],
        since: at === null ? '' : formatTime(at, 's'),
        'of cluster':
          clusterId !== null
            ? `${clusterId.slice(0, 8)}${clusterId === owner ? ' (owner)' : ''}`
            : foreign
              ? 'another, unknown one'
              : 'not recorded',
      }),
      '  ',
    ),
    renderTable(
      restorePoints.slice(-MOST_POINTS),
      ({ name, timeline, lsn, at }) => ({
        'restore point': JSON.stringify(name).slice(1, -1),
        created: formatTime(at),
        timeline: String(timeline),
        at: lsn,
      }),
      '  ',
    ),
    older > 0 ? `  --json also lists the ${older} older restore points.\n` : '',
  ].join('');
}
