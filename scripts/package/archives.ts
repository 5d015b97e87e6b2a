/** Packs the files in `root`/usr. In both archives they belong to root, whoever has built them. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dependenciesOf } from './node.ts';
import { outputOf } from './output.ts';
import { BINARIES } from './tree.ts';

export const ARCHITECTURE: string = process.arch === 'x64' ? 'amd64' : process.arch;

export function writeTarball(root: string, file: string, quick: boolean): void {
  const options = ['--sort=name', '--owner=root:0', '--group=root:0'];
  const packing = ['--transform=s/^usr/pgorbit/', '-I', quick ? 'gzip -1' : 'gzip'];
  outputOf('tar', [...options, ...packing, '-cf', file, 'usr'], root);
}

/** Changes `root` to Debian's layout. */
export function writeDeb(root: string, file: string, version: string, quick: boolean): void {
  const zsh = join(root, 'usr/share/zsh');
  renameSync(join(zsh, 'site-functions'), join(zsh, 'vendor-completions'));
  const libraries = dependenciesOf(BINARIES.map((name) => join(root, 'usr/lib/pgorbit', name)));
  // apt would install a recommended PostgreSQL, and that would start a server of its own.
  const control = `Package: pgorbit
Version: ${version}
Architecture: ${ARCHITECTURE}
Maintainer: The pgorbit developers
Installed-Size: ${Number.parseInt(outputOf('du', ['-sk', '--apparent-size', root]))}
Depends: ${libraries.join(', ')}
Recommends: zstd
Suggests: postgresql, btrfs-progs, xfsprogs, nbdkit, libnbd-bin
Section: database
Priority: optional
Description: clusters of unpatched PostgreSQL
 pgorbit adds failover, pooling, backups and sharding to PostgreSQL.
 This package contains its own Node.js, but no PostgreSQL.
`;
  const dir = join(root, 'DEBIAN');
  mkdirSync(dir);
  writeFileSync(join(dir, 'control'), control);
  const sums = outputOf('find', ['usr', '-type', 'f', '-exec', 'md5sum', '{}', '+'], root);
  writeFileSync(join(dir, 'md5sums'), sums);
  for (const name of ['postinst', 'prerm']) {
    const script = readFileSync(join(import.meta.dirname, 'debian', name));
    writeFileSync(join(dir, name), script, { mode: 0o755 });
  }
  outputOf('dpkg-deb', ['--root-owner-group', quick ? '-Znone' : '-Zxz', '--build', root, file]);
}
