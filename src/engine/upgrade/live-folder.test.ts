/** A rehearsal reads the data directory of a primary that is at work. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { temporaryFolder } from '../../system/testing/fixtures.ts';
import type { Site } from './job.ts';
import { carryFiles } from './new-system.ts';
import { filesBeyondWal } from './old-side.ts';

const REPLACE = `console.log();
for (const parent = process.ppid; process.ppid === parent; )
  for (const aside of ['pgsql_tmp_pgorbit_status.json', 'editor.swp']) {
    fs.writeFileSync(aside, '{}');
    fs.renameSync(aside, 'pgorbit_status.json');
  }`;

it('carries files and links while some are replaced or deleted', async () => {
  const [from, to] = [temporaryFolder(), temporaryFolder()];
  writeFileSync(join(from, 'server.key'), 'key', { mode: 0o600 });
  symlinkSync('../rules', join(from, 'pg_hba.conf'));
  writeFileSync(join(to, 'pg_hba.conf'), 'of initdb');
  const writer = spawn(process.execPath, ['-e', REPLACE], { cwd: from });
  try {
    await once(writer.stdout, 'data');
    for (let i = 0; i < 30; i += 1) await carryFiles(from, { new: to } as Site);
  } finally {
    writer.kill();
    await once(writer, 'exit');
  }
  expect(readFileSync(join(to, 'server.key'), 'utf8')).toBe('key');
  expect(statSync(join(to, 'server.key')).mode & 0o777).toBe(0o600);
  expect(readlinkSync(join(to, 'pg_hba.conf'))).toBe('../rules');
  expect(readdirSync(to)).not.toContain('pgsql_tmp_pgorbit_status.json');
});

it('passes over a database or a tablespace that has vanished, unless the server is stopped', () => {
  const data = temporaryFolder();
  for (const folder of ['base/5', 'pg_tblspc']) mkdirSync(join(data, folder), { recursive: true });
  for (const name of ['20000', '20000_init']) writeFileSync(join(data, 'base/5', name), '');
  for (const listed of ['base/16400', 'pg_tblspc/16401']) symlinkSync('gone', join(data, listed));
  expect(filesBeyondWal(data, 18, true, true)).toEqual(['base/5/20000']);
  expect(() => filesBeyondWal(data, 18, true)).toThrow('ENOENT');
});
