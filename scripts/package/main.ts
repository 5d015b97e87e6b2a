/** `npm run package` makes a .deb and a tarball, and prints their paths. See docs/install.md. */
import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { RELEASE } from '../../src/contract/release.ts';
import { ARCHITECTURE, writeDeb, writeTarball } from './archives.ts';
import { maintainerOf } from './maintainer.ts';
import { endOfLifeWarning, examineNode } from './node.ts';
import { writeTree } from './tree.ts';

const USAGE =
  'usage: npm run package -- [--node PATH] [--node-license FILE] [--out DIR] [--revision N] [--maintainer CONTACT] [--only deb|tar] [--quick]';

/** npm runs a script in the project's folder, wherever it was called. */
const given = (path: string): string => resolve(process.env['INIT_CWD'] ?? '.', path);

const warn = (text: string): void => console.error(`warning: ${text}`);

async function main(): Promise<void> {
  const { values } = parseArgs({
    options: {
      node: { type: 'string', default: process.execPath },
      'node-license': { type: 'string' },
      out: { type: 'string', default: resolve('packages') },
      revision: { type: 'string', default: '1' },
      maintainer: { type: 'string' },
      only: { type: 'string' },
      quick: { type: 'boolean', default: false },
      help: { type: 'boolean' },
    },
  });
  const { revision, only, quick, 'node-license': license } = values;
  if (values.help) return console.log(USAGE);
  if (!/^[1-9]\d*$/.test(revision)) throw new Error('--revision must be a positive integer');
  if (![undefined, 'deb', 'tar'].includes(only)) throw new Error('--only must be deb or tar');
  const maintainer = only === 'tar' ? null : maintainerOf(values.maintainer, warn);
  const node = examineNode(given(values.node), license === undefined ? license : given(license));
  const date = new Date();
  const outdated = endOfLifeWarning(node.major, date);
  if (outdated !== null) warn(outdated);
  const version = `${RELEASE}-${revision}`;
  const out = given(values.out);
  mkdirSync(out, { recursive: true });

  const publish = (ending: string, write: (file: string) => void): void => {
    const file = join(out, `pgorbit_${version}_${ARCHITECTURE}.${ending}`);
    try {
      write(`${file}.partial`);
      renameSync(`${file}.partial`, file);
    } finally {
      rmSync(`${file}.partial`, { force: true });
    }
    console.log(file);
  };
  process.umask(0o022);
  const scratch = mkdtempSync(join(tmpdir(), 'pgorbit-package-'));
  try {
    const root = join(scratch, 'root');
    await writeTree(join(root, 'usr'), node, version);
    if (only !== 'deb') publish('tar.gz', (file) => writeTarball(root, file, quick));
    if (maintainer !== null)
      publish('deb', (file) => writeDeb(root, file, { version, maintainer, date }, quick));
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

try {
  await main();
} catch (error) {
  console.error(`${(error as Error).message}\n${USAGE}`);
  process.exitCode = 1;
}
