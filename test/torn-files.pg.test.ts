/** No file that a power cut can leave empty or half written keeps a start or an operation from working. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { adminDir, memberDir } from '../src/system/home.ts';
import { TORN } from '../src/system/testing/fixtures.ts';
import { connectTo, drop, targetsOf } from './support/connect.ts';
import { runAt } from './support/transfers.ts';
import {
  cluster,
  cutPower,
  expectCommits,
  LONG,
  manifest,
  PATIENT,
  run,
  useCluster,
  writer,
} from './support/torn-files.ts';

/** When the power was last cut. */
let since = 0;

async function notesOf(branch: string): Promise<unknown> {
  const { uri } = await cluster.must<{ uri: string }>('branch', 'uri', branch);
  const client = await connectTo(targetsOf(uri)[0]!, { connectMs: 20_000 });
  return client
    .query('select note from notes')
    .then(({ rows }) => rows)
    .finally(() => drop(client));
}

describe('after a power cut, a quorum group with a router, an archive and a branch', LONG, () => {
  useCluster();

  test.each(Object.entries(TORN))('starts with files that are %s', async (_, tear) => {
    await writer.acknowledgedAfter(since, PATIENT.timeout);
    await cutPower(tear);
    since = performance.now();
    await cluster.up(manifest);
    await expectCommits();
    expect(await vi.waitFor(() => notesOf('early'), PATIENT)).toEqual([{ note: 'first' }]);
    expect(await cluster.events()).not.toEqual([]);
    const log = await cluster.cli('logs', 'n1', '-n', '10000');
    expect([log.code, log.stdout.includes('\0')]).toEqual([0, false]);
  });

  test('takes and verifies a backup, and makes a branch', async () => {
    await run('backup');
    await run('backup', 'verify', '--restore');
    await run('branch', 'create', 'late', '--port', String(cluster.firstPort + 37));
    expect(await notesOf('late')).toEqual([{ note: 'first' }]);
  });

  test('repeats a restore that was killed while it copied, and destroys the result', async () => {
    const port = String(cluster.firstPort + 38);
    const args = ['restore', '--cluster', 'test', '--as', 'rescue', '--port', port];
    const data = join(memberDir(cluster.home, 'rescue', 'h1', 'main', 'n1'), 'storage', 'data');
    const killed = cluster.start(args);
    await vi.waitUntil(() => existsSync(data), { ...PATIENT, interval: 5 });
    await killed.stop('SIGKILL');
    await run(...args);
    const rescue = await cluster.uri('--cluster', 'rescue');
    expect(await runAt(rescue, 'select note from notes')).toEqual([['first']]);
    await run('destroy', '--cluster', 'rescue', '--yes');
  });

  test('runs beside a cluster whose removal cannot be finished', async () => {
    const admin = adminDir(cluster.home, 'other');
    mkdirSync(admin, { recursive: true });
    onTestFinished(() => rmSync(dirname(admin), { recursive: true }));
    for (const name of ['cluster.json', 'destroying.json']) writeFileSync(join(admin, name), '');
    const file = join(cluster.folder, 'work', 'manifest.yaml');
    expect(await cluster.cli('up', file)).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('cluster other is still not removed'),
    });
    writeFileSync(`${file}.other`, manifest.replace('cluster: test', 'cluster: other'));
    expect(await cluster.cli('up', `${file}.other`, '--json')).toMatchObject({
      json: { error: { code: 'state-corrupt' } },
    });
  });
});
