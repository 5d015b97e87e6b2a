// Makes a fresh checkout ready to run: installs the packages and builds the programs, where that has
// not been done. `bin/pgorbit` and `npm test` call it. It writes to standard error only, because
// standard output may have to hold one JSON document.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));

function npm(...args) {
  console.error(`Setting up pgorbit in ${root}: npm ${args.join(' ')}`);
  const { status, error } = spawnSync('npm', args, { cwd: root, stdio: ['ignore', 2, 2] });
  if (status === 0) return;
  const cause = error === undefined ? '' : `: ${error.message}`;
  console.error(`npm failed${cause}. Correct the cause, and run the command again.`);
  process.exit(1);
}

// npm writes this file last, so it is missing after an interrupted installation.
if (!existsSync(`${root}node_modules/.package-lock.json`))
  npm('ci', '--include=dev', '--no-audit', '--no-fund');
if (!existsSync(`${root}dist/cli/main.js`)) npm('run', 'build');
