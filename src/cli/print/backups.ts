import { type Listed, bytesOf } from '../../control/backup/stored.ts';
import { formatLsn } from '../../system/lsn.ts';
import { renderTable } from './table.ts';
import { formatBytes } from '../../control/units.ts';

export function renderBackups(listed: readonly Listed[]): string {
  return renderTable<Listed>(
    [
      { title: 'backup', value: ({ info }) => info.label },
      { title: 'cluster', value: ({ info }) => `${info.cluster}/${info.group}` },
      { title: 'of', value: ({ info }) => info.source },
      { title: 'version', value: ({ info }) => info.version },
      { title: 'ended', value: ({ info }) => info.stoppedAt },
      { title: 'size', value: ({ info }) => formatBytes(info.bytes), align: 'right' },
      { title: 'builds on', value: ({ info }) => info.parent?.label ?? '' },
      {
        title: 'in all',
        value: ({ info, lineage }) =>
          info.parent === undefined
            ? ''
            : lineage === null
              ? 'broken'
              : `${formatBytes(bytesOf(lineage))} in ${lineage.length}`,
        align: 'right',
      },
      { title: 'consistent at', value: ({ info }) => info.stopLsn },
      { title: 'wal to', value: ({ chain }) => (chain === null ? '?' : formatLsn(chain.end)) },
      {
        title: 'missing',
        value: ({ chain }) =>
          chain === null || chain.missing.length === 0
            ? ''
            : `${chain.missing[0]}${chain.missing.length > 1 ? ` and ${chain.missing.length - 1} more` : ''}`,
      },
    ],
    listed,
  );
}
