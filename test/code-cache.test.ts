import { cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { ROOT } from './support/built.ts';
import { mustRun } from './support/program.ts';
import { makeFolder } from './support/stale.ts';

test('the command line runs from its code cache, unless another Node has made it', async () => {
  const folder = await makeFolder();
  onTestFinished(() => rm(folder, { recursive: true }));
  await cp(join(ROOT, 'dist/cli'), folder, { recursive: true });
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }');
  const run = async (file: string, ...args: string[]) =>
    (await mustRun(process.execPath, [join(folder, file), ...args])).stdout;
  const edit = async (file: string, from: string, to: string) => {
    const text = await readFile(join(folder, file), 'latin1');
    await writeFile(join(folder, file), text.replaceAll(from, to), 'latin1');
  };
  await run('make-cache.js');

  // V8 does not notice an edit that keeps the length, so the output shows which of the two has run.
  await edit('bundle.js', 'switchover', 'SWITCHOVER');
  expect(await run('main.js', '--help')).not.toContain('SWITCHOVER');
  await edit('bundle.cache', '"node":', '"edon":');
  expect(await run('main.js', '--help')).toContain('SWITCHOVER');
  await rm(join(folder, 'bundle.cache'));
  expect(await run('main.js', '--help')).toContain('SWITCHOVER');
});
