import { mkdir, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { exists } from '../system/durable.ts';
import { guardTablespaces } from './tablespaces.ts';
import { temporaryFolder } from '../system/testing/fixtures.ts';

let dataDir: string;
beforeEach(async () => {
  dataDir = temporaryFolder();
  await mkdir(join(dataDir, 'pg_tblspc'));
});

it('prevents links in pg_tblspc while the server is a standby', async () => {
  const map = join(dataDir, 'tablespace_map');
  const mode = async (): Promise<number> => (await stat(join(dataDir, 'pg_tblspc'))).mode & 0o777;
  for (const signal of ['standby.signal', 'recovery.signal']) {
    await writeFile(join(dataDir, signal), '');
    await writeFile(map, '16400 /srv/fast\n');
    await guardTablespaces(dataDir);
    expect(await mode()).toBe(0o500);
    expect(await exists(map)).toBe(false);
    await rm(join(dataDir, signal));
    await guardTablespaces(dataDir);
    expect(await mode()).toBe(0o700);
  }
});
