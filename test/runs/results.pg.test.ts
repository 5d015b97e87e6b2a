import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ROOT } from '../support/built.ts';
import { readResults, type Results } from './results.ts';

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

/** Runs the files with vitest, which has to fail. @returns the results by the files' names */
function resultsOf(files: Record<string, string>): Results {
  const folder = mkdtempSync(join(tmpdir(), 'pgorbit-results-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const results = join(folder, 'results.json');
  for (const [name, code] of Object.entries(files))
    writeFileSync(join(folder, `${name}.test.js`), code);
  writeFileSync(
    join(folder, 'vitest.config.mjs'),
    `import { recording } from ${JSON.stringify(join(ROOT, 'test/runs/results.ts'))};
    export default { test: { globals: true, reporters: [recording(${JSON.stringify(results)}, () => true)] } };`,
  );
  const vitest = join(ROOT, 'node_modules/vitest/vitest.mjs');
  const { status, stderr } = spawnSync(process.execPath, [vitest, 'run'], { cwd: folder });
  expect(status, String(stderr)).toBe(1);
  return Object.fromEntries(
    Object.entries(readResults(results)).map(([path, one]) => [basename(path, '.test.js'), one]),
  );
}

test('a file has failed also after an unhandled error, or if its process has died', () => {
  expect(resultsOf(FILES)).toMatchObject({
    passes: { passed: true, skipped: [] },
    skips: { passed: true, skipped: [{ name: 't' }] },
    fails: { passed: false },
    rejects: { passed: false },
    dies: { passed: false },
  });
});

test('a file has failed after an unhandled rejection that is no object', () => {
  const rejects = FILES.rejects.replace('new Error', 'String');
  expect(resultsOf({ rejects })).toMatchObject({ rejects: { passed: false } });
});

test('a shard does not record the durations by which the others are chosen', () => {
  const args = ['test/runs/long.ts', '--shard', '1/2', '--record', '--list'];
  expect(spawnSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' })).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('run all shards first'),
  });
});
