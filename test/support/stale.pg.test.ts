import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createImage } from '../../src/volume/image.ts';
import { ROOT } from './built.ts';
import { findLeftovers, isNothing } from './leftovers.ts';
import { runProgram } from './program.ts';
import { OWNER_FILE, ownerText, PREFIX, sweepStale } from './stale.ts';
import { whyNoImages } from './volume.ts';

const why = await whyNoImages();
const DEAD = JSON.stringify({
  pid: spawnSync('true').pid,
  startTime: '1',
  bootId: 'of another boot',
});

describe.skipIf(why !== null)(
  `the cleanup after a killed test${why === null ? '' : ` (skipped: ${why})`}`,
  () => {
    let parent: string;
    beforeEach(async () => {
      parent = await mkdtemp(join(tmpdir(), 'pgorbit-sweep-'));
      await chmod(parent, 0o755);
    });
    afterEach(async () => {
      await sweepStale(parent);
      await rm(parent, { recursive: true, force: true });
    });

    async function folderOf(name: string, owner: string | null): Promise<string> {
      const folder = join(parent, `${PREFIX}${name}`);
      await mkdir(folder);
      if (owner !== null) await writeFile(join(folder, OWNER_FILE), owner);
      return folder;
    }

    test('unmounts and deletes the image of a dead process', async () => {
      const folder = await folderOf('dead', DEAD);
      await createImage({
        imageFile: join(folder, 'image'),
        mountPoint: join(folder, 'mnt'),
        size: 128 * 1024 * 1024,
        fs: 'btrfs',
      });
      const before = await findLeftovers(folder);
      expect(before.mounts).toEqual([join(folder, 'mnt')]);
      expect(before.loops).toHaveLength(1);
      await sweepStale(parent);
      expect(existsSync(folder)).toBe(false);
      expect(isNothing(await findLeftovers(folder))).toBe(true);
    });

    const runWithModule = (code: string) =>
      runProgram(
        process.execPath,
        ['-e', `import('./test/support/stale.ts').then(async (stale) => { ${code} })`],
        { cwd: ROOT, env: { ...process.env, TMPDIR: parent } },
      );

    test('does not wait for the next run if this one is interrupted', async () => {
      const { stdout, signal } = await runWithModule(`stale.sweepIfInterrupted();
        process.stdout.write(await stale.makeFolder(), () => process.kill(process.pid, 'SIGKILL'));`);
      expect([stdout, signal]).toEqual([expect.stringContaining(join(parent, PREFIX)), 'SIGKILL']);
      await expect.poll(() => existsSync(stdout)).toBe(false);
    });

    test("does not fail for an ordinary user who finds root's folders", async () => {
      const folder = await folderOf('dead', DEAD);
      const { code, stderr } = await runWithModule(
        'process.setuid(65534); await stale.sweepStale();',
      );
      expect(code, stderr).toBe(0);
      expect(existsSync(folder)).toBe(true);
    });

    test("keeps another account's folder, even as root", async () => {
      const folder = await folderOf('foreign', DEAD);
      await chown(folder, 65534, 65534);
      await sweepStale(parent);
      expect(existsSync(folder)).toBe(true);
    });

    test('keeps the folder of a running process, and one whose owner is not known yet', async () => {
      const living = await folderOf('living', ownerText());
      const unknown = await folderOf('unknown', null);
      await sweepStale(parent);
      expect([existsSync(living), existsSync(unknown)]).toEqual([true, true]);
    });
  },
);
