/** Finds the extension Citus in an installation of PostgreSQL. */
import { join } from 'node:path';
import { readText } from '../system/durable.ts';
import { settingsIn } from './config.ts';
import { runForeign } from '../system/foreign-program.ts';

/** Citus before this version cannot send CREATE DATABASE to the other nodes. */
export const OLDEST_CITUS = 13.1;

/**
 * Returns the release of Citus, such as 13.2, or null if it is not installed or too old.
 * @param bin the folder of PostgreSQL's programs; `tools` lists the programs in it
 */
export async function citusIn(bin: string, tools: ReadonlySet<string>): Promise<string | null> {
  if (!tools.has('pg_config')) return null;
  const { stdout } = await runForeign(join(bin, 'pg_config'), ['--sharedir']);
  const control = await readText(join(stdout.trim(), 'extension', 'citus.control'));
  const [release = ''] = (settingsIn(control ?? '').get('default_version') ?? '').split('-');
  return Number(release) >= OLDEST_CITUS ? release : null;
}

/** @param major the version of PostgreSQL; null if any will do */
export function howToInstallCitus(major: number | null): string {
  const name =
    major === 15
      ? 'postgresql-15-citus-13.2'
      : `postgresql-${Math.min(major ?? 18, 18)}-citus-14.0`;
  return (
    `add Citus's package repository (https://www.citusdata.com/download/), then run \`apt-get install ${name}\`. ` +
    'Citus 14 supports PostgreSQL 16 to 18, and Citus 13 supports 15 to 17. The PostgreSQL from npm cannot load it'
  );
}
