/** Schedules of backups, and what a cluster reports about them. */
import { expect } from 'vitest';
import type { PlainBackup } from '../../src/jobs/stored.ts';
import type { GroupStatus } from '../../src/model/api.ts';
import type { BackupStatus } from '../../src/model/backups.ts';
import type { TestCluster } from './cluster.ts';

export const PERIOD_MS = 5_000;
export const OFTEN = 'every 5s';
export const RARELY = '"0 0 29 2 *"';

/** Waits until the first group and its backups satisfy `check`. */
export async function until(
  cluster: TestCluster,
  check: (backups: BackupStatus, group: GroupStatus) => boolean,
): Promise<GroupStatus & { backups: BackupStatus }> {
  let group: GroupStatus | undefined;
  const look = async (): Promise<unknown> => {
    group = (await cluster.call('GET /v1/status', {}).catch(() => null))?.groups[0] ?? group;
    return (group?.backups !== undefined && check(group.backups, group)) || JSON.stringify(group);
  };
  await expect.poll(look, { timeout: 120_000, interval: 100 }).toBe(true);
  return { ...group!, backups: group!.backups! };
}

export const listed = async (cluster: TestCluster): Promise<PlainBackup[]> =>
  (await cluster.must<{ backups: PlainBackup[] }>('backup', 'ls')).backups;
export const kinds = async (cluster: TestCluster): Promise<string[]> =>
  (await cluster.events()).map(({ kind }) => kind);
