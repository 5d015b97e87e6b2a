/** Builds of PostgreSQL with all programs, which the tests of major upgrades need. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { knowsColumnVersions } from '../upgrade/catalogs.ts';

/** The folder of the programs: the value of PGORBIT_POSTGRES_<major>, or that of Debian's layout. */
export function fullBuild(major: number): string | null {
  const bin = process.env[`PGORBIT_POSTGRES_${major}`] ?? `/usr/lib/postgresql/${major}/bin`;
  return existsSync(join(bin, 'pg_upgrade')) ? bin : null;
}

/** A suite's name, which says why it is skipped if one of these versions is missing. */
export function needingBuilds(name: string, ...majors: number[]): { name: string; skip: boolean } {
  const missing = majors.find((major) => fullBuild(major) === null);
  return missing === undefined
    ? { name, skip: false }
    : { name: `${name} (skipped: PGORBIT_POSTGRES_${missing} names no full build)`, skip: true };
}

/** Whether the build of 18 lacks the option pg_attver, which that of 15 has. */
export const lacksColumnVersions = async (): Promise<boolean> =>
  (await knowsColumnVersions({ bin: fullBuild(15)! })) &&
  !(await knowsColumnVersions({ bin: fullBuild(18)! }));
