import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import type { EngineSpec } from '../../model/spec.ts';
import { agentDir, buildsDir } from '../../system/home.ts';
import { errorWith, temporaryFolder } from '../../system/testing/fixtures.ts';
import { engineOfCluster, recordEngine } from './chosen.ts';
import { partialMark } from './layouts.ts';
import { packageCommands } from './packages.ts';

const SPEC: EngineSpec = { kind: 'postgres', version: 16, bin: null };
let home: string;

beforeEach(() => {
  home = temporaryFolder();
  mkdirSync(agentDir(home, 'shop', 'h1'), { recursive: true });
});

/** Programs that only tell their version. See find.test.ts for why `tee` writes them. */
function install(name: string, version: string): string {
  const bin = join(buildsDir(home), name, 'bin');
  mkdirSync(bin, { recursive: true });
  const files = ['postgres', 'initdb'].map((program) => join(bin, program));
  execFileSync('tee', files, { input: `#!/bin/sh\necho "postgres (PostgreSQL) ${version}"\n` });
  execFileSync('chmod', ['755', ...files]);
  return bin;
}

const binOf = async (cluster: string, host: string): Promise<string> =>
  (await engineOfCluster(SPEC, { home, cluster, host })).bin;

it('keeps the build of a cluster, also for its further hosts, while a new cluster takes the best', async () => {
  const h1 = { home, cluster: 'shop', host: 'h1' };
  const first = install('postgresql-16', '16.9');
  await recordEngine(await engineOfCluster(SPEC, h1), h1);
  const best = install('postgresql-16.10', '16.10');
  writeFileSync(partialMark(dirname(install('postgresql-16-pgvector', '16.10'))), '');
  expect(await binOf('shop', 'h1')).toBe(first);
  expect(await binOf('shop', 'h2')).toBe(first);
  expect(await binOf('other', 'h1')).toBe(best);

  rmSync(first, { recursive: true });
  await expect(binOf('shop', 'h1')).rejects.toEqual(errorWith('engine-missing', first));
  await recordEngine(await engineOfCluster({ ...SPEC, bin: best }, h1), h1);
  expect(await binOf('shop', 'h1')).toBe(best);
});

it.each([
  ['ID=debian\nVERSION_ID="12"', 'apt-get install -y postgresql-18 postgresql-18-pgvector'],
  ['ID=linuxmint\nID_LIKE="ubuntu debian"', 'apt.postgresql.org.sh'],
  ['ID="rocky"\nID_LIKE="rhel centos fedora"\nVERSION_ID="9.4"', '/EL-9-aarch64/'],
  ['ID=fedora\nVERSION_ID=43', 'postgresql18-server postgresql18-contrib pgvector_18'],
  ['ID=arch', 'none'],
])("names the project's packages for %j", (release, expected) => {
  const commands = packageCommands(release, 'aarch64', 18, ['pgvector']) ?? ['none'];
  expect(commands.join('\n')).toContain(expected);
});
