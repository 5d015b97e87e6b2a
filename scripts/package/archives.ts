/** Packs the files in `root`/usr. In both archives they belong to root, whoever has built them. */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { changelogOf, withCommonLicenses, type DebianRelease } from './debian.ts';
import { dependenciesOf } from './node.ts';
import { outputOf } from './output.ts';
import { BINARIES, write } from './tree.ts';

export const ARCHITECTURE: string = process.arch === 'x64' ? 'amd64' : process.arch;

export function writeTarball(root: string, file: string, quick: boolean): void {
  const options = ['--sort=name', '--owner=root:0', '--group=root:0'];
  const packing = ['--transform=s/^usr/pgorbit/', '-I', quick ? 'gzip -1' : 'gzip'];
  outputOf('tar', [...options, ...packing, '-cf', file, 'usr'], root);
}

const debianFile = (name: string): Buffer =>
  readFileSync(join(import.meta.dirname, 'debian', name));

/** Changes `root` to Debian's layout. */
export function writeDeb(root: string, file: string, release: DebianRelease, quick: boolean): void {
  const zsh = join(root, 'usr/share/zsh');
  renameSync(join(zsh, 'site-functions'), join(zsh, 'vendor-completions'));
  const doc = join(root, 'usr/share/doc/pgorbit');
  write(join(doc, 'changelog.Debian.gz'), gzipSync(changelogOf(release), { level: 9 }));
  write(join(doc, 'copyright'), withCommonLicenses(readFileSync(join(doc, 'copyright'), 'utf8')));
  write(join(root, 'usr/share/lintian/overrides/pgorbit'), debianFile('lintian-overrides'));
  const libraries = dependenciesOf(BINARIES.map((name) => join(root, 'usr/lib/pgorbit', name)));
  // apt would install a recommended PostgreSQL, and that would start a server of its own.
  const control = `Package: pgorbit
Version: ${release.version}
Architecture: ${ARCHITECTURE}
Maintainer: ${release.maintainer}
Installed-Size: ${Number.parseInt(outputOf('du', ['-sk', '--apparent-size', root]))}
Depends: ${libraries.join(', ')}
Recommends: zstd
Suggests: postgresql, btrfs-progs, xfsprogs, nbdkit, libnbd-bin, ceph-common, qemu-utils, qemu-block-extra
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
  for (const name of ['postinst', 'prerm']) write(join(dir, name), debianFile(name), 0o755);
  outputOf('dpkg-deb', [
    '--root-owner-group',
    ...(quick ? ['-Zgzip', '-z1'] : ['-Zxz']),
    '--build',
    root,
    file,
  ]);
}
