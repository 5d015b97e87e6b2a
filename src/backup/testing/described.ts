/** Descriptions of backups, for tests that need no data. */
import type { BackupInfo } from '../../contract/backups.ts';
import { labelOf } from '../info.ts';

/** A full backup that took no time, unless `fields` say otherwise. Segments have 1 MB. */
export function described(time: string | number, fields: Partial<BackupInfo> = {}): BackupInfo {
  const at = new Date(time);
  const kind = fields.parent === undefined ? 'full' : 'incremental';
  return {
    format: 1,
    label: labelOf(at, kind),
    kind,
    cluster: 'shop',
    group: 'main',
    systemIdentifier: '7',
    source: 'n1',
    version: '18.4',
    major: 18,
    segmentSize: 1 << 20,
    timeline: 1,
    startLsn: '0/200028',
    stopLsn: '0/200100',
    startedAt: at.toISOString(),
    stoppedAt: at.toISOString(),
    bytes: 5,
    manifestSha256: 'ab',
    wal: [],
    settings: {},
    ...fields,
  };
}

export const basedOn = ({ label }: Pick<BackupInfo, 'label'>): Pick<BackupInfo, 'parent'> => ({
  parent: { label, manifestSha256: 'ab' },
});
