/** The periodic work on volumes. */
import type { Lifecycle } from '../../system/lifecycle.ts';
import { reclaimWal, type ReclaimInput } from './reclaim.ts';
import type { Needs } from '../needs.ts';
import { compactBeforeReclones, type CompactionNeeds } from './compaction.ts';

export type UpkeepNeeds = ReclaimInput & CompactionNeeds & Needs<'images'>;

const SPACE_EVERY_MS = 5_000;
/** WAL is shared this often while the volume grows by BUSY_BYTES, and otherwise once a minute. */
const SHARE_WAL_EVERY_MS = 15_000;
const BUSY_BYTES = 64 * 1024 * 1024;
const ROUNDS_A_MINUTE = 60_000 / SHARE_WAL_EVERY_MS;
/**
 * The read rate of reclaimWal() in the background, in bytes per second. It is limited so that the
 * servers are not slowed down.
 */
const SHARE_WAL_RATE = 32 * 1024 * 1024;

/** @param everyAsLeader repeats a task while this agent is the leading agent */
export function lookAfterVolumes(
  agent: UpkeepNeeds,
  life: Lifecycle,
  everyAsLeader: (ms: number, what: string, work: () => Promise<void>) => void,
): void {
  everyAsLeader(SPACE_EVERY_MS, 'watching volumes', () => agent.volumes.watch());
  life.every(SPACE_EVERY_MS, 'watching the volumes of a storage host', async () => {
    await agent.volumes.watch('stored');
    await agent.images.tidyUp();
  });
  everyAsLeader(SPACE_EVERY_MS, 'compacting', () => compactBeforeReclones(agent, life.signal));
  const sharedAt = new Map<string, number>();
  let round = 0;
  everyAsLeader(SHARE_WAL_EVERY_MS, 'sharing WAL', async () => {
    round += 1;
    for (const volume of Object.keys(agent.view.cluster?.document.spec.volumes ?? {})) {
      const written = agent.volumes.written(volume);
      const isBusy = written - (sharedAt.get(volume) ?? 0) > BUSY_BYTES;
      if (!isBusy && round % ROUNDS_A_MINUTE !== 0) continue;
      sharedAt.set(volume, written);
      await reclaimWal(agent, volume, SHARE_WAL_RATE, life.signal);
    }
  });
}
