/** For tests that read a repository with other programs. */
import { spawnSync } from 'node:child_process';

/** A reason to skip a test, or null if all the programs are installed. */
export function lacking(...programs: string[]): string | null {
  const absent = programs.filter((one) => spawnSync(one, ['--version']).error !== undefined);
  return absent.length === 0 ? null : `not installed: ${absent.join(', ')}`;
}
