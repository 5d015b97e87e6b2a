/**
 * A replica's overlay is the file `overlays/SNAPSHOT.qcow2` in its home. The file does not name its
 * snapshot to QEMU, so nothing but a member's client can open Ceph through it.
 */
import { dirname, join } from 'node:path';
import type { OverlayReport } from '../../model/ceph.ts';
import { ifMissing } from '../../system/errors.ts';
import { mkdir, readdir, rename, rm, stat } from '../../system/paths/fs.ts';
import { mustRun } from '../loop.ts';

const SUFFIX = '.qcow2';
/** With subclusters, a write of one page copies nothing from the snapshot. */
const LAYOUT = 'cluster_size=128k,extended_l2=on';

export const overlayFile = (home: string, snapshot: string): string =>
  join(home, 'overlays', `${snapshot}${SUFFIX}`);

export const OVERLAYS = {
  async find(home: string): Promise<OverlayReport | null> {
    const names = await readdir(join(home, 'overlays')).catch(ifMissing<string[]>([]));
    const snapshot = names.find((name) => name.endsWith(SUFFIX))?.slice(0, -SUFFIX.length);
    if (snapshot === undefined) return null;
    const found = await stat(overlayFile(home, snapshot)).catch(ifMissing(null));
    return found && { snapshot, bytes: found.blocks * 512 };
  },

  async create(home: string, snapshot: string, size: number): Promise<void> {
    const file = overlayFile(home, snapshot);
    await OVERLAYS.remove(home);
    await mkdir(dirname(file), { mode: 0o700 });
    const args = ['create', '-q', '-f', 'qcow2', '-o', LAYOUT, `${file}.new`, String(size)];
    await mustRun(`could not create ${file}`, 'qemu-img', args);
    await rename(`${file}.new`, file);
  },

  async grow(home: string, snapshot: string, size: number): Promise<void> {
    const file = overlayFile(home, snapshot);
    await mustRun(`could not grow ${file}`, 'qemu-img', ['resize', '-f', 'qcow2', file, `${size}`]);
  },

  remove: (home: string): Promise<void> =>
    rm(join(home, 'overlays'), { recursive: true, force: true }),
};
