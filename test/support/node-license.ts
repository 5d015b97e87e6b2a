/** Some installations of Node lack its license, without which no package is built. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findLicense } from '../../scripts/package/node.ts';

/** The options for `npm run package` on this machine. A stand-in is written to `folder`. */
export function nodeLicenseOptions(folder: string): string[] {
  if (findLicense(process.execPath) !== undefined) return [];
  const file = join(folder, 'node-license');
  writeFileSync(file, 'Node.js is licensed by terms that this package for tests leaves out.\n');
  return ['--node-license', file];
}
