/** Builds the Containerfile without a container engine or a registry, on a base from mmdebstrap. */
import { existsSync } from 'node:fs';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ROOT } from '../support/built.ts';
import { mustRun } from '../support/program.ts';

/** Debian 13, as in the Containerfile's default. */
const SUITE = 'trixie';
const AUTHORITIES = '/usr/local/share/ca-certificates';
const PREPARE_NODE = `apt-get update
DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates libatomic1
ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm`;

/** Leaves the image's files in `folder`/root, and its settings in config.json. Layers are reused. */
export async function buildImage(folder: string): Promise<void> {
  const storage = ['--root', join(folder, 'layers'), '--runroot', join(folder, 'run')];
  const buildah = async (...args: string[]): Promise<string> =>
    (await mustRun('buildah', [...storage, ...args])).stdout.trim();
  if (!(await buildah('images')).includes('localhost/base')) {
    const base = await buildah('from', 'scratch');
    await buildah('add', base, await makeBase(folder), '/');
    await buildah('commit', '--rm', base, 'localhost/base');
  }
  if (!(await buildah('images')).includes('localhost/node')) {
    // Like the default of NODE, but with this machine's Node and npm.
    const node = await buildah('from', '--pull-never', 'localhost/base');
    const npm = join(dirname(process.execPath), '../lib/node_modules/npm');
    await buildah('copy', node, process.execPath, '/usr/local/bin/node');
    await buildah('copy', node, npm, '/usr/local/lib/node_modules/npm');
    await buildah('run', '--isolation=chroot', node, 'sh', '-ec', PREPARE_NODE);
    await buildah('config', '--env=NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt', node);
    await buildah('commit', '--rm', node, 'localhost/node');
  }
  const images = ['--build-arg=BASE=localhost/base', '--build-arg=NODE=localhost/node'];
  // Only Docker's format has a health check.
  const how = ['--isolation=chroot', '--format=docker', '--layers', '--pull-never'];
  await buildah('bud', ...how, ...images, '--tag=localhost/pgorbit', ROOT);
  const root = join(folder, 'root');
  await rm(root, { recursive: true, force: true });
  const built = await buildah('from', '--pull-never', 'localhost/pgorbit');
  try {
    await mustRun('cp', ['-a', await buildah('mount', built), root]);
  } finally {
    await buildah('rm', built);
  }
  const { Docker } = JSON.parse(await buildah('inspect', '--type=image', 'localhost/pgorbit'));
  await writeFile(join(folder, 'config.json'), JSON.stringify(Docker.config));
}

/** The base uses the Debian mirror of this machine, and trusts the same authorities. */
async function makeBase(folder: string): Promise<string> {
  const file = join(folder, 'base.tar');
  if (existsSync(file)) return file;
  const ask = ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian'];
  const [mirror] = (await mustRun('apt-get', ask)).stdout.split('\n');
  if (!mirror) throw new Error('apt knows no mirror of Debian: run `apt-get update`');
  const trust = [`mkdir -p "$1${AUTHORITIES}"`, `sync-in ${AUTHORITIES} ${AUTHORITIES}`];
  await mkdir(folder, { recursive: true });
  await mustRun('mmdebstrap', [
    '--variant=minbase',
    '--format=tar',
    '--dpkgopt=force-unsafe-io',
    ...(existsSync(AUTHORITIES) ? trust.map((hook) => `--customize-hook=${hook}`) : []),
    SUITE,
    `${file}.new`,
    mirror,
  ]);
  await rename(`${file}.new`, file);
  return file;
}
