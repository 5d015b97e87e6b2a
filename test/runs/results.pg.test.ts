import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ROOT } from '../support/built.ts';
import { readResults } from './results.ts';

const FILES = {
  passes: `test('t', () => {})`,
  skips: `test.skip('t', () => {})`,
  fails: `test('t', () => expect(1).toBe(2))`,
  rejects: `test('t', async () => {
    void Promise.reject(new Error('nobody waits'));
    await new Promise((resolve) => setTimeout(resolve, 50));
  })`,
  dies: `test('t', async () => {
    await new Promise((resolve) => setTimeout(resolve, 200));
    process.kill(process.pid, 'SIGKILL');
  })`,
};

test('a file has failed also after an unhandled error, or if its process has died', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgorbit-results-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const results = join(folder, 'results.json');
  for (const [name, code] of Object.entries(FILES))
    writeFileSync(join(folder, `${name}.test.js`), code);
  writeFileSync(
    join(folder, 'vitest.config.mjs'),
    `import { recording } from ${JSON.stringify(join(ROOT, 'test/runs/results.ts'))};
    export default { test: { globals: true, reporters: [recording(${JSON.stringify(results)}, () => true)] } };`,
  );
  const vitest = join(ROOT, 'node_modules/vitest/vitest.mjs');
  const { status, stderr } = spawnSync(process.execPath, [vitest, 'run'], { cwd: folder });
  const verdicts = Object.entries(readResults(results)).map(([path, { passed }]) => [
    basename(path, '.test.js'),
    passed,
  ]);
  expect([status, Object.fromEntries(verdicts)], String(stderr)).toEqual([
    1,
    { passes: true, skips: true, fails: false, rejects: false, dies: false },
  ]);
});

test('a shard does not record the durations by which the others are chosen', () => {
  const args = ['test/runs/long.ts', '--shard', '1/2', '--record', '--list'];
  expect(spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' })).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('run all shards first'),
  });
});
