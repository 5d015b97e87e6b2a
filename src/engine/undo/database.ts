/** Brings back a dropped database. It is filled under another name, and gets its own at the end. */
import { randomBytes } from 'node:crypto';
import { UNFINISHED_DATABASE, type Mistake, type Undone } from '../../model/mistake.ts';
import { PgorbitError } from '../../system/errors.ts';
import { quoteLiteral } from '../quote.ts';
import { unloggedRows } from './choice.ts';
import { dumpAndRestore } from './dump.ts';
import { changedMeanings, meaningsIn } from './meaning.ts';
import { alreadyThere } from './places.ts';
import { markAs, privateName } from './private-tables.ts';
import { newer } from './recipes/recipe.ts';
import { followShared } from './renames.ts';
import { routines } from './routines.ts';
import {
  connectOptions,
  inDatabase,
  jsonOf,
  type Progress,
  type Servers,
  type Session,
  type Sides,
} from './session.ts';
import { lockOf, MARK } from './unfinished.ts';

const CLEAN_UP_MS = 60_000;

interface DatabasePlace {
  name: string;
  quoted: string;
  isBeside: boolean;
}

/** @throws PgorbitError `usage` if an earlier undo has left nothing to do */
export async function placeDatabase(primary: Session, mistake: Mistake): Promise<DatabasePlace> {
  const own = quoteLiteral(mistake.database);
  const [first, second] = await primary.rows<DatabasePlace & { isTaken: boolean }>(`
    select name, quote_ident(name) as quoted, name <> ${own} as "isBeside", name in (select datname from pg_database) as "isTaken"
    from unnest(array[${own}, ${privateName(own, String(mistake.databaseOid), mistake, "'before'")}]) name`);
  if (!first!.isTaken) return first!;
  if (second!.isTaken) throw alreadyThere(mistake, [`the database ${second!.quoted}`]);
  return second!;
}

/** pg_restore would find out only after it has loaded all rows. */
async function requireRoles({ copy, primary }: Sides, oid: number): Promise<void> {
  const gone = await copy.run(`select oid::regrole from pg_roles
    where oid in (select refobjid from pg_shdepend where refclassid = 'pg_authid'::regclass
      and (dbid = ${oid} or classid = 'pg_database'::regclass and objid = ${oid}))
    and rolname not in (select json_array_elements_text(${jsonOf(await primary.run('select rolname from pg_roles'))})) order by rolname`);
  if (gone.length > 0)
    throw new PgorbitError(
      'operation-failed',
      `the database needs roles that no longer exist: ${gone.join(', ')}`,
    );
}

const creation = (work: string): string => `concat(
  format('create database ${work} template template0 connection limit 0 encoding %L lc_collate %L lc_ctype %L tablespace %I',
    pg_encoding_to_char(encoding), datcollate, datctype, (select spcname from pg_tablespace where oid = dattablespace)),
  ' locale_provider ', case datlocprovider when 'i' then 'icu icu_locale ' when 'b' then 'builtin builtin_locale ' else 'libc' end,
  quote_literal(coalesce(${newer('d', 'datlocale')}, ${newer('d', 'daticulocale')})),
  ' icu_rules ' || quote_literal(${newer('d', 'daticurules')}))`;

/** The settings are copied as they are stored, because SET would need each list taken apart. */
const completion = (work: string, { name, isBeside }: DatabasePlace): string => `concat_ws('; ',
  format('alter database ${work} owner to %s', datdba::regrole),
  format('alter database ${work} allow_connections true connection limit %s', datconnlimit),
  format('comment on database ${work} is %L', shobj_description(d.oid, 'pg_database')),
  ${
    isBeside
      ? `'revoke all on database ${work} from public'`
      : `format($$call pg_temp.set_acl('pg_database', 'datacl', 'datname = ''${work}''', 'on database ${work}', %L)$$, datacl)`
  },
  (select string_agg(format('security label for %I on database ${work} is %L', provider, label), '; ')
    from pg_shseclabel where (classoid, objoid) = (d.tableoid, d.oid)),
  (select string_agg(format($$insert into pg_db_role_setting select oid, who, %L from pg_database, lateral (select %s::oid as who) r
      where datname = '${work}' and who is not null$$, setconfig,
      case setrole when 0 then '0' else format('to_regrole(%L)', setrole::regrole) end), '; ')
    from pg_db_role_setting where setdatabase = d.oid),
  format('alter database ${work} rename to %I', ${quoteLiteral(name)}))`;

/**
 * @param sides sessions in the database `postgres`
 * @param source the database's name on the copy
 */
export async function bringDatabaseBack(
  servers: Servers,
  sides: Sides,
  mistake: Mistake,
  { source, bin, ...progress }: Progress & { source: string; bin: string },
): Promise<Undone> {
  const { copy, primary } = sides;
  const { signal } = progress;
  const print = async (sql: string): Promise<string> =>
    (await copy.run(`select ${sql} from pg_database d where oid = ${mistake.databaseOid}`))[0]!;
  await placeDatabase(primary, mistake);
  await followShared(sides);
  await requireRoles(sides, mistake.databaseOid);
  const missing = await inDatabase(servers.copy, source, signal, (session) =>
    unloggedRows(session, 'true'),
  );
  const former = await inDatabase(servers.copy, source, signal, meaningsIn);
  progress.onWrite(Number(await print('pg_database_size(oid)')));
  const work = UNFINISHED_DATABASE + randomBytes(8).toString('hex');
  await primary.run(`select pg_advisory_lock(${lockOf(`'${work}'`)})`);
  try {
    progress.onStep('copy the database into the primary');
    await primary.run(await print(creation(work)));
    await primary.run(`comment on database ${work} is '${MARK}'`);
    // The last commit waits for all earlier ones. The database's event triggers return before its end.
    const filling = [
      'synchronous_commit=off',
      'session_replication_role=replica',
      `search_path=${former.path}`,
      // PostGIS refuses to be created otherwise. The audit log has the creation of the database.
      'pgaudit.log=none',
    ];
    await dumpAndRestore(
      {
        from: connectOptions(servers.copy, source),
        into: connectOptions(servers.primary, work, filling),
      },
      { bin, signal, encoding: await print('pg_encoding_to_char(encoding)') },
    );
    progress.onDetail('collecting statistics');
    await inDatabase(servers.primary, work, signal, async (session) => {
      missing.push(...changedMeanings(former, await meaningsIn(session)));
      await session.run(`set search_path = ${former.path}`);
      await session.run('analyze');
    });

    // Agents visit every database, and one with a session can't be renamed.
    await primary.run(`alter database ${work} allow_connections false`);
    await primary.run(
      `select pg_terminate_backend(pid) from pg_stat_activity where datname = '${work}'`,
    );
    const place = await placeDatabase(primary, mistake);
    await primary.begin();
    await primary.run(
      `${routines([])}; ${await print(completion(work, place))}; select ${markAs('fully', [mistake])}`,
    );
    await primary.commit();
    if (place.isBeside)
      missing.unshift({
        name: `the name and the privileges of database ${await print('quote_ident(datname)')}`,
        reason: `its name is taken, so it is back as ${place.quoted}, for its owner only`,
      });
    return {
      database: place.name,
      restored: [{ kind: 'database', name: place.quoted, rows: null }],
      beside: [],
      missing,
    };
  } catch (error) {
    primary.destroy();
    // The lock is free when that session has ended. If this fails, an agent drops the database.
    await inDatabase(
      servers.primary,
      'postgres',
      AbortSignal.timeout(CLEAN_UP_MS),
      async (session) => {
        await session.run(`select pg_advisory_lock(${lockOf(`'${work}'`)})`);
        await session.run(`drop database if exists ${work} with (force)`);
      },
    ).catch(() => undefined);
    throw error;
  }
}
