/** Installs pgorbit's status views in every database of a group. The primary's agent runs this. */
import { inBackground } from '../../../engine/event-triggers.ts';
import { asOwn } from '../../../engine/own-transaction.ts';
import type { Sql } from '../../../engine/sql.ts';
import { PgorbitError } from '../../../system/errors.ts';
import {
  SET_UP_CATALOG,
  SET_UP_CITUS_NODE,
  SET_UP_GTM,
  SET_UP_NODES,
  DatanodeSetUp,
  SET_UP_MOVES,
  within,
} from '../../../sharding/index.ts';
import {
  identityOf,
  installSql,
  MARK,
  PASSWORD_READER,
  PASSWORD_READER_ID,
  READER,
  READER_ID,
  SCHEMA,
  VIEWS,
  type Present,
} from './objects.ts';
import type { GroupSpec } from '../../../model/spec.ts';

/** A database in which the views could not be installed. */
export interface InstallFailure {
  database: string;
  error: unknown;
}

// Operators are written with their schema, because these queries run as a superuser with a
// search_path that the database's owner may have set (CVE-2018-1058; see "Usage Patterns" in the
// manual's section on schemas).
const EQ = 'operator(pg_catalog.=)';
const NE = 'operator(pg_catalog.<>)';
const NAMES = VIEWS.filter((view) => view.schema === 'pg_catalog')
  .map((view) => `'${view.name}'`)
  .join(', ');

const PRESENT = `
select o.identity, r.rolsuper as trusted, pg_catalog.obj_description(o.id, o.catalog) as comment,
  exists (select from pg_catalog.pg_depend d, pg_catalog.pg_extension e, pg_catalog.pg_class c
    where d.objid ${EQ} o.id and d.classid ${EQ} c.oid and c.relname ${EQ} o.catalog and c.relnamespace ${EQ} o.system
      and d.deptype ${EQ} 'e' and d.refobjid ${EQ} e.oid and e.extname ${EQ} 'plpgsql') as member
from (
  select pg_catalog.concat(n.nspname) as identity, n.oid as id, 'pg_namespace'::pg_catalog.name as catalog, n.nspowner as owner, s.oid as system
  from pg_catalog.pg_namespace n, pg_catalog.pg_namespace s where n.nspname ${EQ} '${SCHEMA}' and s.nspname ${EQ} 'pg_catalog'
  union all
  select pg_catalog.concat(n.nspname, '.', p.proname), p.oid, 'pg_proc', p.proowner, s.oid
  from pg_catalog.pg_proc p, pg_catalog.pg_namespace n, pg_catalog.pg_namespace s
  where p.pronamespace ${EQ} n.oid and n.nspname ${EQ} '${SCHEMA}' and s.nspname ${EQ} 'pg_catalog'
    and ((p.proname ${EQ} '${READER}' and p.pronargs ${EQ} 0::pg_catalog.int2) or (p.proname ${EQ} '${PASSWORD_READER}' and p.pronargs ${EQ} 1::pg_catalog.int2))
  union all
  select pg_catalog.concat(n.nspname, '.', c.relname), c.oid, 'pg_class', c.relowner, s.oid
  from pg_catalog.pg_class c, pg_catalog.pg_namespace n, pg_catalog.pg_namespace s
  where c.relnamespace ${EQ} n.oid and s.nspname ${EQ} 'pg_catalog'
    and (n.nspname ${EQ} '${SCHEMA}' or (n.oid ${EQ} s.oid and c.relname ${EQ} any (array[${NAMES}]::pg_catalog.name[])))
  union all
  select 'plpgsql', e.oid, 'pg_extension', e.extowner, s.oid
  from pg_catalog.pg_extension e, pg_catalog.pg_namespace s where e.extname ${EQ} 'plpgsql' and s.nspname ${EQ} 'pg_catalog'
) o, pg_catalog.pg_roles r
where r.oid ${EQ} o.owner`;

async function look(sql: Sql): Promise<Present> {
  const rows = await sql.query<{
    identity: string;
    trusted: boolean;
    member: boolean;
    comment: string | null;
  }>(PRESENT);
  return {
    plpgsql: rows.some(({ identity }) => identity === 'plpgsql'),
    objects: new Map(
      rows
        .filter(({ identity }) => identity !== 'plpgsql')
        .map(({ identity, ...rest }) => [identity, rest]),
    ),
  };
}

const WANTED = [SCHEMA, READER_ID, PASSWORD_READER_ID, ...VIEWS.map(identityOf)];

function complete({ objects }: Present): boolean {
  return (
    objects.get(SCHEMA)?.comment === MARK &&
    WANTED.every((identity) => objects.get(identity)?.trusted === true)
  );
}

/**
 * Installs the views in every database that allows connections and lacks them. This includes
 * template1, so that new databases have the views from the start. If a database already has the
 * views, nothing is executed there, because that would write WAL. Nothing is done on a standby.
 * @param connect opens a superuser's session in a database. Each session is closed before the next
 * one is opened.
 * @param known the OIDs of databases that need no check. This function updates the set, so pass the
 * same one each time.
 * @param group a gtm and a datanode also get the objects that coordinators need there
 * @returns the databases in which the installation failed: because no connection was possible,
 * because a client holds a lock, or with `not-ours` because somebody else has a schema "pgorbit" there
 * @throws if the database `postgres` can't be connected to
 */
export async function installViews(
  connect: (database: string) => Sql,
  known: Set<number> = new Set(),
  group: Pick<GroupSpec, 'sharding' | 'isDatanode' | 'usesCitus'> = {},
  datanode: DatanodeSetUp = new DatanodeSetUp(),
): Promise<InstallFailure[]> {
  const databases = await within(connect('postgres'), (sql) =>
    sql.query<{ oid: number; name: string; open: boolean | null }>(
      // A limit of -2 means that DROP DATABASE was interrupted. Routers wait for `postgres`.
      `select d.oid, d.datname as name,
        pg_catalog.has_database_privilege(pg_catalog.to_regrole('pgorbit_monitor')::pg_catalog.oid, d.oid, 'connect') as open
      from pg_catalog.pg_database d where d.datallowconn and d.datconnlimit ${NE} -2 and not pg_catalog.pg_is_in_recovery()
      order by d.datname ${NE} 'postgres'`,
    ),
  );
  for (const oid of known) {
    if (!databases.some((database) => database.oid === oid)) known.delete(oid);
  }
  const failures: InstallFailure[] = [];
  const isDatanode = group.isDatanode === true && !group.usesCitus;
  for (const { oid, name, open } of databases) {
    if (datanode.isOutdated(oid)) known.delete(oid);
    // After REVOKE CONNECT FROM PUBLIC, the set-up lets the coordinators in again.
    if (known.has(oid) && !((group.sharding || isDatanode) && open === false)) continue;
    try {
      await within(connect(name), async (sql) => {
        await install(sql, name);
        if (isDatanode) await datanode.run(sql, oid);
        if (group.usesCitus) await sql.query(inBackground(SET_UP_CITUS_NODE));
        if (group.sharding && !group.usesCitus) await sql.query(inBackground(SET_UP_MOVES));
        if (group.sharding)
          await sql.query(
            inBackground((group.usesCitus ? SET_UP_GTM : SET_UP_CATALOG) + SET_UP_NODES),
          );
      });
      known.add(oid);
    } catch (error) {
      failures.push({ database: name, error });
    }
  }
  return failures;
}

export async function install(sql: Sql, database: string): Promise<void> {
  const present = await look(sql);
  if (complete(present)) return;
  const foreign = [...present.objects].find(
    ([identity, { trusted }]) => !trusted && WANTED.includes(identity),
  );
  if (foreign !== undefined) {
    throw new PgorbitError(
      'not-ours',
      `${foreign[0]} in the database "${database}" belongs to a role that is not a superuser; pgorbit's views are not installed there`,
      {
        hint: `rename it, in "${database}": alter schema ${SCHEMA} rename to another_name`,
      },
    );
  }
  // Several statements in one simple query are one transaction ("Multiple Statements in a Simple
  // Query"), and run on one connection.
  await sql.query(asOwn(inBackground(installSql(present).join(';\n'))));
}
