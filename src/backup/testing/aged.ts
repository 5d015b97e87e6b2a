/** For tests and benchmarks: a folder with nightly backups and their WAL, all without data. */
import { linkSync, mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import type { BackupInfo } from '../../contract/backups.ts';
import { formatLsn, segmentName } from '../../system/lsn.ts';
import { encodeInfo, INFO_FILE } from '../info.ts';
import { openRepository, SystemFolder } from '../repository.ts';
import { described } from './described.ts';

const DAY_MS = 86_400_000;

/** The last backup is of yesterday. The segments of a day are links to one file of zeros. */
export async function agedRepository(
  folder: string,
  { days, segmentsADay, segmentSize }: { days: number; segmentsADay: number; segmentSize: number },
): Promise<{ system: SystemFolder; infos: BackupInfo[] }> {
  const system = SystemFolder.of(await openRepository(folder, { make: true }), 'shop', 'main', '7');
  const startOf = (number: number): bigint => BigInt(number * segmentSize);
  const nameOf = (number: number): string => segmentName(1, startOf(number), segmentSize);
  mkdirSync(system.path('wal'), { recursive: true });
  const infos: BackupInfo[] = [];
  for (let day = 0; day < days; day++) {
    const first = 1 + day * segmentsADay;
    const info = described(Date.now() - (days - day) * DAY_MS, {
      segmentSize,
      startLsn: formatLsn(startOf(first) + 0x28n),
      stopLsn: formatLsn(startOf(first) + 0x100n),
      wal: [{ name: nameOf(first), size: segmentSize, crc32c: '00000000' }],
    });
    infos.push(info);
    mkdirSync(system.path('backups', info.label), { recursive: true });
    writeFileSync(system.path('backups', info.label, INFO_FILE), encodeInfo(info));
    const zeros = system.path('wal', nameOf(first));
    writeFileSync(zeros, '');
    truncateSync(zeros, segmentSize);
    for (let i = 1; i < segmentsADay; i++) linkSync(zeros, system.path('wal', nameOf(first + i)));
  }
  return { system, infos };
}
