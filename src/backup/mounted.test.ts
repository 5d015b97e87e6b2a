import { expect, it } from 'vitest';
import { unmountedAbove } from './mounted.ts';

const FSTAB = `# /dev/old /srv ext4 defaults 0 0
UUID=1 / ext4 defaults 0 1
nas:/pg\t/mnt/our\\040backups/  nfs nofail 0 0
/swapfile none swap sw 0 0`;
const ROOT = '/dev/vda / ext4 rw 0 0\n';

it.each([
  ['/mnt/our backups', ROOT, '/mnt/our backups'],
  ['/mnt/our backups/shop', ROOT, '/mnt/our backups'],
  ['/mnt/our backups/shop', `${ROOT}nas:/pg /mnt/our\\040backups nfs4 rw 0 0\n`, null],
  ['/mnt/our backups2', ROOT, null],
  ['/srv/backups', ROOT, null],
])('finds whether the file system of %s is away', (folder, mounts, expected) => {
  expect(unmountedAbove(folder, FSTAB, mounts)).toBe(expected);
});
