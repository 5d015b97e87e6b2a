/** The commands with which pg_dump brings back what an undo does not create. Pure. */
import type { Mistake } from '../../model/mistake.ts';
import { shellWord } from '../../system/shell-word.ts';
import { schemasOf } from './places.ts';

/**
 * Every user of a machine can read a program's arguments, so the password is in its environment. There,
 * libpq would prefer a service and PGHOSTADDR to the variables that are set here.
 */
const connected = (uri: string, database: string, command: string): string =>
  `(unset PGSERVICE PGHOSTADDR; set -a; to=$(pgorbit ${uri} --db ${shellWord(database)} --format env) && eval "$to" && ${command})`;

export function dumpCommands(mistake: Mistake, database: string): string[] {
  // In a pattern of pg_dump, a quoted name stands for itself.
  const schemas = schemasOf(mistake).map(({ name }) => `--schema ${shellWord(name)}`);
  const part =
    schemas.length > 0 && mistake.narrowed === undefined
      ? `${schemas.join(' ')} --extension '*' `
      : '';
  const dump = `pg_dump ${part}--format custom --file rescue.dump`;
  // Without --dbname, pg_restore would print a script. An empty name stands for PGDATABASE.
  const restore = "pg_restore --use-list rescue.list --single-transaction --dbname '' rescue.dump";
  return [
    `pgorbit branch create rescue --before ${mistake.id} --ttl 1d`,
    connected('branch uri rescue', mistake.database, dump),
    'pg_restore --list rescue.dump > rescue.list    # keep only the lines of what is missing',
    connected('uri', database, restore),
  ];
}
