import { chmod, mkdir, stat, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { makeSocketFolder, socketFolder } from './socket-folder.ts';
import { temporaryFolder } from './testing/fixtures.ts';

const long = `/${'x'.repeat(100)}/socket`;
let temporary = '';

beforeEach(async () => {
  temporary = temporaryFolder();
  vi.stubEnv('TMPDIR', temporary);
});
afterEach(async () => {
  vi.unstubAllEnvs();
});

it('replaces a long path by one in /run/pgorbit for root, and in the temporary folder for other users', () => {
  expect(socketFolder('/home/socket')).toBe('/home/socket');
  const uid = vi.spyOn(process, 'getuid').mockReturnValue(0);
  expect(socketFolder(long)).toMatch(/^\/run\/pgorbit\/socket-/);
  uid.mockReturnValue(1000);
  expect(socketFolder(long).startsWith(temporary)).toBe(true);
  uid.mockRestore();
});

it('creates a private temporary folder, and refuses one that another user could have made', async () => {
  const folder = join(temporary, 'pgorbit-1');
  await makeSocketFolder(folder, null);
  await makeSocketFolder(folder, null);
  expect((await stat(folder)).mode & 0o777).toBe(0o700);

  await chmod(folder, 0o777);
  await expect(makeSocketFolder(folder, null)).rejects.toMatchObject({ code: 'unsafe' });

  const link = join(temporary, 'pgorbit-2');
  await mkdir(join(temporary, 'elsewhere'));
  await symlink(join(temporary, 'elsewhere'), link);
  await expect(makeSocketFolder(link, null)).rejects.toMatchObject({ code: 'unsafe' });
});
