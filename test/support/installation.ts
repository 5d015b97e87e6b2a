/**
 * A PostgreSQL installation in a folder of its own, which a test can update while servers run. The
 * older release is derived from the embedded PostgreSQL: the same programs, which report that they
 * are one minor release older.
 */
import { cp, mkdir, readFile, readdir, rename, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { findEngine } from '../../src/engine/find.ts';

export interface Installation {
  /** For `engine.bin` in a manifest. */
  bin: string;
  /** The two minor releases, such as `18.6` and `18.7`. */
  former: string;
  present: string;
  /** Replaces the programs as a package manager does. Running servers keep the old ones. */
  update(): Promise<void>;
}

/** @param home the folder to which the embedded PostgreSQL is copied, if it is not there yet */
export async function makeInstallation(folder: string, home: string): Promise<Installation> {
  const embedded = await findEngine({ kind: 'postgres', version: 18, bin: null }, home);
  const present = embedded.version;
  const [major = '', minor = ''] = present.split('.');
  // The length must not change, because the version is replaced within the programs.
  const former = `${major}.${String(Number(minor) - 1).padStart(minor.length, '0')}`;
  const bin = join(folder, 'bin');
  await mkdir(bin, { recursive: true });
  // PostgreSQL locates these two folders relative to the folder of its programs.
  for (const name of ['lib', 'share'])
    await symlink(join(embedded.bin, '..', name), join(folder, name));
  const programs = await readdir(embedded.bin);
  for (const name of programs) {
    const text = await readFile(join(embedded.bin, name), 'latin1');
    await writeFile(join(bin, name), text.replaceAll(present, former), {
      encoding: 'latin1',
      mode: 0o755,
    });
  }
  return {
    bin,
    former,
    present,
    update: async () => {
      for (const name of programs) {
        await cp(join(embedded.bin, name), join(bin, `${name}.new`));
        await rename(join(bin, `${name}.new`), join(bin, name));
      }
    },
  };
}
