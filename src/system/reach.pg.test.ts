import { mkdir, mkdtemp, readFile, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { fence } from '../engine/fence.ts';
import { giveTo, postgresOsUser, type OsUser } from './os-user.ts';
import { adoptPostgres } from '../engine/postmaster.ts';
import { folderKey } from './proc.ts';
import { releaseDeleted, reach, reachAgain, release } from './reach.ts';
import { makeInstance, testEngines } from '../engine/testing/scratch.ts';
import { run } from './programs.ts';
import { parseMountInfo } from './mounts.ts';

// Bind mounts and files of other users need root.
describe.skipIf(process.getuid?.() !== 0)(
  'reach() as root, below a folder that only root may enter (needs root)',
  () => {
    let closed: string;
    let user: OsUser;
    beforeEach(async () => {
      user = (await postgresOsUser())!;
      closed = await mkdtemp(join(tmpdir(), 'pgorbit-closed-'));
      await mkdir(join(closed, 'home', 'deep'), { recursive: true });
    });
    afterEach(async () => {
      await release(join(closed, 'home', 'x'), user);
      await release(join(closed, 'engines', 'x'), user);
      await rm(closed, { recursive: true, force: true });
    });
    /**
     * Lists only the bind mounts of folders below `closed`, because other tests may create mounts
     * at the same time.
     */
    const mounts = async (): Promise<string[]> => {
      const lines = (await readFile('/proc/self/mountinfo', 'utf8'))
        .split('\n')
        .filter((line) => line.includes(basename(closed)));
      return parseMountInfo(lines.join('\n')).map(({ mountPoint }) => mountPoint);
    };
    const readAsUser = (path: string): Promise<unknown> =>
      run('cat', [path], { uid: user.uid, gid: user.gid, cwd: '/' });

    test('only the given user can read through the mount, and release() removes it', async () => {
      await writeFile(join(closed, 'home', 'deep', 'file'), 'x', { mode: 0o644 });
      await expect(readAsUser(join(closed, 'home', 'deep', 'file'))).rejects.toThrow(
        'Permission denied',
      );
      const paths = await Promise.all(
        Array.from({ length: 8 }, () => reach(join(closed, 'home', 'deep'), user)),
      );
      expect(new Set(paths).size).toBe(1);
      expect(paths[0]).toMatch(/^\/run\/pgorbit\/[0-9a-f]{10}\/dir\/deep$/);
      expect(await mounts()).toEqual([dirname(paths[0]!)]);
      await readAsUser(join(paths[0]!, 'file'));
      await expect(
        run('cat', [join(paths[0]!, 'file')], { uid: 65_500, gid: 65_500, cwd: '/' }),
      ).rejects.toThrow('Permission denied');
      expect(folderKey(paths[0]!)).toBe(folderKey(join(closed, 'home', 'deep')));
      expect((await stat(closed)).mode & 0o777).toBe(0o700);

      await release(join(closed, 'home', 'deep'), user);
      await release(join(closed, 'home', 'deep'), user);
      expect(await mounts()).toEqual([]);
    });

    test('mounts a folder again if it was replaced by a new one', async () => {
      const path = join(closed, 'home', 'deep');
      await reach(path, user);
      await rename(join(closed, 'home'), join(closed, 'old'));
      await mkdir(path, { recursive: true });
      expect(folderKey(await reach(path, user))).toBe(folderKey(path));
      expect(await mounts()).toHaveLength(1);
    });

    test('reachAgain() keeps a path only while it leads to the same folder', async () => {
      const path = join(closed, 'home', 'deep');
      const last = await reachAgain(path, user);
      expect(await reachAgain(path, user, last)).toBe(last);
      await rename(join(closed, 'home'), join(closed, 'old'));
      await mkdir(path, { recursive: true });
      expect(folderKey(await reachAgain(path, user, last))).toBe(folderKey(path));
      await release(path, user);
      expect(folderKey(await reachAgain(path, user, last))).toBe(folderKey(path));
    });

    test('releaseDeleted() removes only the mounts of what was deleted in its folder', async () => {
      const alive = await reach(join(closed, 'home'), user);
      await mkdir(join(closed, 'n 1'));
      await reach(join(closed, 'n 1'), user);
      await rename(join(closed, 'n 1'), join(closed, 'n 1 gone'));
      await rm(join(closed, 'n 1 gone'), { recursive: true });
      await releaseDeleted(join(closed, 'n'), user);
      expect(await mounts()).toHaveLength(2);
      await releaseDeleted(closed, user);
      expect(await mounts()).toEqual([alive]);
    });

    test('returns an accessible path unchanged, and follows a link into the closed folder', async () => {
      expect(await reach('/usr/bin', user)).toBe('/usr/bin');
      expect(await reach(join(closed, 'home'), null)).toBe(join(closed, 'home'));
      const link = `${closed}-link`;
      await symlink(join(closed, 'home', 'deep'), link);
      try {
        expect(await reach(link, user)).toBe(await reach(join(closed, 'home', 'deep'), user));
      } finally {
        await rm(link);
      }
    });

    test('if mounting is not permitted, the error suggests a chmod', async () => {
      const script = join(import.meta.dirname, 'testing/reach-once.ts');
      const { stdout } = await run('setpriv', [
        '--bounding-set=-sys_admin',
        process.execPath,
        script,
        join(closed, 'home', 'deep'),
      ]);
      expect(JSON.parse(stdout)).toMatchObject({
        code: 'permission',
        message: expect.stringContaining(closed),
        hint: expect.stringContaining(`chmod o+x ${closed}`),
      });
      expect(await mounts()).toEqual([]);
    });

    test('PostgreSQL runs through the mount, and is adopted and fenced by its original path', async () => {
      const engine = (await testEngines(closed)).find(
        (candidate) => candidate.source === 'embedded',
      );
      expect(engine?.bin.startsWith(closed)).toBe(true);
      await giveTo(join(closed, 'home'), user);
      const instance = await makeInstance(join(closed, 'home'), 'm', engine!, { cgroup: true });
      try {
        const postmaster = await instance.start();
        await instance.ready(instance.socketDir);
        const adopted = await adoptPostgres(instance.dataDir, instance.account);
        expect(adopted?.id).toEqual(postmaster.id);
        adopted?.release();
        await release(instance.dataDir, user);
        expect(await mounts()).toHaveLength(2);
        expect((await fence(instance.dataDir, null)).killed).toBeGreaterThan(5);
        await postmaster.exited;
      } finally {
        await instance.destroy();
      }
      await release(instance.dataDir, user);
      await release(engine!.bin, user);
      expect(await mounts()).toEqual([]);
    });
  },
);
