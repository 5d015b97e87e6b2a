/** The demo cluster: its manifest, and the most suitable volume for this machine. */
import { dirname, join } from 'node:path';
import { statfs } from '../../system/paths/fs.ts';
import { demoManifest } from '../../manifest/demo.ts';
import type { ImageFs } from '../../volume/image-record.ts';
import { chooseDriver } from '../../volume/probe.ts';
import { isPackaged } from '../../system/home.ts';
import { nearestFolder } from '../../system/nearest-folder.ts';
import type { ManifestInput } from './manifest.ts';
import { demoSize, imageFsHere } from '../../volume/image-fs.ts';

export const DEMO = 'demo';

/** How to create the volume of the demo: in an image file, or as a folder if `image` is null. */
export interface DemoVolume {
  path: string;
  image: { file: string; size: number; fs: ImageFs } | null;
  why: string;
}

const demoVolume = (home: string): string => join(home, `${DEMO}-volume`);

export const demoInput = (home: string): ManifestInput => ({
  text: demoManifest({ cluster: DEMO, volumePath: demoVolume(home), anyVersion: isPackaged() }),
  shown: "the demo's manifest",
  source: null,
  baseDir: home,
});

/**
 * Chooses a folder if its file system can clone files, else a volume in an image file, else a
 * folder with plain copies.
 */
export async function chooseDemoVolume(home: string): Promise<DemoVolume> {
  const path = demoVolume(home);
  const parent = await nearestFolder(dirname(path));
  const here = await chooseDriver(parent, 'auto');
  if (here.driver !== 'copy') return { path, image: null, why: `a folder, because ${here.why}` };
  const { fs, obstacle } = await imageFsHere('auto');
  const space = await statfs(parent);
  const size = demoSize(space.bavail * space.bsize);
  if (obstacle === null && size !== null) {
    return {
      path,
      image: { file: `${path}.img`, size, fs },
      why: `a ${size / 1024 ** 3} GB ${fs} volume in the file ${path}.img, because ${here.why.replace(/,.*/, '')} and an image can be mounted here`,
    };
  }
  const lacking = obstacle === null ? 'the disk has little room' : obstacle.message;
  return {
    path,
    image: null,
    why: `plain copies, because ${here.why}, and for an image volume ${lacking}${obstacle?.hint === undefined ? '' : ` (${obstacle.hint})`}`,
  };
}
