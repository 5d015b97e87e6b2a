import { execFileSync } from 'node:child_process';
import { chmod } from 'node:fs/promises';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { findEngine, parseVersion } from './find.ts';
import { temporaryFolder, errorWith } from '../system/testing/fixtures.ts';

let bin: string;
beforeEach(() => {
  bin = temporaryFolder();
});

async function fake(version: string): Promise<void> {
  for (const name of ['postgres', 'initdb']) {
    // `tee` writes the file. If this process opened it for writing, a child of another test's
    // thread could inherit the descriptor, and running the file would fail with ETXTBSY.
    const input = `#!/bin/sh\necho "${name} (PostgreSQL) ${version}"\n`;
    execFileSync('tee', [join(bin, name)], { input });
    await chmod(join(bin, name), 0o755);
  }
}
const find = (version: number | null): Promise<unknown> =>
  findEngine({ kind: 'postgres', version, bin }, '/nonexistent');

test.each([
  ['postgres (PostgreSQL) 18.4', { major: 18, version: '18.4' }],
  ['postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)', { major: 15, version: '15.20' }],
  ['postgres (PostgreSQL) 19beta1', { major: 19, version: '19beta1' }],
  ['postgres (PostgreSQL) 20devel', { major: 20, version: '20devel' }],
  ['something else 18.4', null],
])('parses the version of %s', (output, expected) => {
  expect(parseVersion(output)).toEqual(expected);
});

test('refuses a given bin folder without the programs, or with an unsupported or unrequested version', async () => {
  await expect(find(null)).rejects.toEqual(errorWith('engine-missing', bin));
  await fake('16.3');
  expect(await find(null)).toEqual({
    major: 16,
    version: '16.3',
    bin,
    source: 'folder',
    tools: new Set(['initdb', 'postgres']),
  });
  expect(await find(16)).toMatchObject({ major: 16 });
  await expect(find(17)).rejects.toMatchObject({
    code: 'engine-missing',
    hint: expect.stringContaining('16'),
  });
  await fake('14.9');
  await expect(find(null)).rejects.toMatchObject({
    message: expect.stringContaining('pg_backup_start'),
  });
  await fake('20beta1');
  await expect(find(null)).rejects.toMatchObject({
    message: expect.stringContaining('does not support'),
  });
});

test('refuses an unsupported version without searching', async () => {
  await expect(
    findEngine({ kind: 'postgres', version: 14, bin: null }, '/nonexistent'),
  ).rejects.toMatchObject({ code: 'engine-missing', hint: expect.stringContaining('15 to 19') });
});
