import { type Listed, bytesOf } from '../../control/backup/stored.ts';
import { formatLsn } from '../../system/lsn.ts';
import { renderTable } from './table.ts';
import { formatBytes } from '../../control/units.ts';

export function renderBackups(listed: readonly Listed[]): string {
  return renderTable(listed, ({ info, lineage, chain, pinned }) => ({
    backup: info.label,
    cluster: `${info.cluster}/${info.group}`,
    of: info.source,
    version: info.version,
    ended: info.stoppedAt,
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
