/** Keeps a reserve (system/reserve.ts) on the agent's disk, and on the disk of each local member. */
import { holdingOf, type Place } from '../../common/place.ts';
import type { Lifecycle } from '../../system/lifecycle.ts';
import { deviceOf, forgetReserve, useReserve } from '../../system/reserve.ts';
import { faultOf, readPlace } from '../../volume/wal-disk/marks.ts';

const EVERY_MS = 2_000;

export function keepAgentReserve(life: Lifecycle, agentDir: string): void {
  const reserve = useReserve(agentDir);
  life.every(EVERY_MS, 'filling the reserve', () => reserve.fill());
}

/** The reserve is in the member's folder, and is deleted with it. Volumes have ballast instead. */
export function keepMemberReserve(life: Lifecycle, place: Place, agentDir: string): void {
  if (!place.isInImage) keepWalReserve(life, place);
  if (place.storage !== 'local') return;
  const reserve = useReserve(place.dir);
  life.every(EVERY_MS, 'filling the reserve', async () => {
    if ((await deviceOf(place.dir)) === (await deviceOf(agentDir))) return;
    // The member's loop reports a folder that is not its own.
    const holding = await holdingOf(place).catch(() => null);
    if (holding?.kind === 'data') await reserve.fill();
  });
}

/** Each new copy of the data has another WAL folder. */
function keepWalReserve(life: Lifecycle, { dir }: Place): void {
  let kept = '';
  life.every(EVERY_MS, "filling the reserve of the WAL's disk", async () => {
    const { folder = null, counter = 0 } = (await readPlace(dir).catch(() => null)) ?? {};
    if (folder === null || (await faultOf(folder, counter)) !== null) return;
    if (kept !== folder.path) forgetReserve(kept);
    kept = folder.path;
    await useReserve(kept).fill();
  });
}
