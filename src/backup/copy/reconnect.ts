/**
 * Cuts a cluster off from other systems in a way that can be undone. What is removed is stored in a
 * table of the database postgres, so that it follows the data through failovers and backups. In
 * pg_catalog, the table is in no dump, and no owner can make one of its name.
 */
import { DatabaseError } from 'pg';
import { withoutTriggers } from '../../engine/event-triggers.ts';
import { FORMER_LINKS } from '../../engine/isolation.ts';
import { quoteIdent } from '../../engine/quote.ts';
import { inSession, type Sql } from '../../engine/sql.ts';
import type { Links } from '../../model/report.ts';
import {
  ADDRESS,
  cutLinks,
  cutSubscriptions,
  type Database,
  dropFormerLinks,
  hasFormerLinks,
  inEachDatabase,
  IS_LIBPQ,
  NOWHERE,
  PATIENT,
  THIS_DATABASE,
} from './cut-off.ts';

type Connect = (database: string) => Sql;

/** The table has passwords. Without a policy, not even pg_write_all_data can use it. */
const CREATE = `set local allow_system_table_mods = on;
  create table ${FORMER_LINKS} (database oid, object oid, is_server bool, former bytea not null,
    primary key (database, object, is_server));
  revoke all on ${FORMER_LINKS} from public;
  alter table ${FORMER_LINKS} enable row level security`;

/** The `object` of the row that says that disconnect() has closed its database. */
const CLOSED = 0;

/** Options may be in any encoding. What is cut off already keeps its earlier row. */
const read = (database: number, ...links: string[]): string => `
  select ${database}::text as database, object::text, is_server,
    encode(convert_to(former::text, getdatabaseencoding()), 'hex') as former
  from (${links.join(' union all ')}) as link(object, is_server, former)`;

/** Null before PostgreSQL 19. ALTER SUBSCRIPTION … SERVER leaves `subconninfo` as it is. */
const SERVER = "row_to_json(pg_subscription)->>'subserver'";

const subscriptionsOf = (database: number): string => `
    select oid, false, json_build_object('conninfo', subconninfo, 'slot', subslotname, 'enabled', subenabled,
      'server', ${SERVER})
    from pg_subscription where subdbid = ${database}
      and (subconninfo is distinct from '${NOWHERE}' or subslotname is not null and ${SERVER} <> '0')`;

const CLOSING = `select ${CLOSED}::oid, false, '{}'::json`;

const SERVERS = `
    select s.oid, true, json_build_object('logins', logins, 'options',
      array(select one from unnest(srvoptions) one where not ${IS_LIBPQ} or one ~ '${ADDRESS}'))
    from pg_foreign_server s join pg_foreign_data_wrapper w on w.oid = srvfdw,
      lateral (select json_agg(json_build_object('id', m.oid, 'options', umoptions)) as logins
        from pg_user_mapping m where umserver = s.oid and umoptions is not null) l
    where fdwname <> 'file_fdw' and case when ${IS_LIBPQ} then '${NOWHERE}' <> all (coalesce(srvoptions, '{}'))
      else srvoptions is not null or logins is not null end`;

const STORE = `
  insert into ${FORMER_LINKS}
  select database, object, is_server, decode(former, 'hex')
  from json_to_recordset($1::json) as link(database oid, object oid, is_server bool, former text)
  on conflict (database, object, is_server) do update set former = excluded.former`;

/** The SQLSTATEs with which a database refuses every session: damage, or a missing locale or library. */
const CANNOT_OPEN = /^(?:0A|22|3D|58|XX)/;

/** A database that can't be opened must not keep the others from use. */
const opens = (sql: Sql): Promise<boolean> =>
  sql.query('select', [], PATIENT).then(
    () => true,
    (error: unknown) => {
      if (error instanceof DatabaseError && CANNOT_OPEN.test(error.code ?? '')) return false;
      throw error;
    },
  );

/** It can be repeated after an interruption. */
export function disconnect(connect: Connect): Promise<Links> {
  return inSession(connect('postgres'), async (own) => {
    const cut: Links = { subscriptions: [], servers: [] };
    const store = async (sql: Sql, query: string): Promise<void> => {
      const former = await sql.query(query, [], PATIENT);
      if (former.length === 0) return;
      if (!(await hasFormerLinks(own))) await own.query(withoutTriggers(CREATE), [], PATIENT);
      await own.query(STORE, [JSON.stringify(former)], PATIENT);
    };
    // Its foreign servers are out of reach, and would work after a repair.
    const close = async (name: string, { oid, open }: Database): Promise<void> => {
      await store(own, read(oid, subscriptionsOf(oid), ...(open ? [CLOSING] : [])));
      await own.query('update pg_database set datallowconn = false where oid = $1', [oid], PATIENT);
      cut.subscriptions.push(...(await cutSubscriptions(own, name, oid)));
      (cut.unreached ??= []).push(name);
    };
    await inEachDatabase({ connect }, async (sql, name, database) => {
      if (!(await opens(sql))) return close(name, database);
      await store(sql, read(database.oid, subscriptionsOf(database.oid), SERVERS));
      await cutLinks(sql, name, database.oid, cut);
    });
    return cut;
  });
}

/** What a person has pointed elsewhere since stays as it is, and does not get the former passwords. */
const PUT_BACK = `
  with stored as (
    select object, is_server, convert_from(decode(former, 'hex'), getdatabaseencoding())::json as former
    from json_to_recordset($1::json) as link(database oid, object oid, is_server bool, former text)
    where database = ${THIS_DATABASE}
  ), servers as (
    update pg_foreign_server s set srvoptions = nullif(
      array_remove(srvoptions, '${NOWHERE}') || array(select json_array_elements_text(former->'options')), '{}')
    from stored, pg_foreign_data_wrapper w
    where is_server and s.oid = object and w.oid = srvfdw and case when ${IS_LIBPQ}
      then array(select one from unnest(srvoptions) one where one ~ '${ADDRESS}') = array['${NOWHERE}']
      else srvoptions is null end
    returning s.oid, srvname, nullif((former->'logins')::text, 'null')::json as logins
  ), subscriptions as (
    update pg_subscription set subconninfo = former->>'conninfo', subslotname = former->>'slot'
    from stored where not is_server and oid = object and subconninfo = '${NOWHERE}'
      and ${SERVER} is not distinct from former->>'server'
      and not exists (select from stored one where one.is_server
        and one.object::text = stored.former->>'server' and one.object not in (select oid from servers))
    returning subname, (former->>'enabled')::bool as enabled
  ), logins as (
    update pg_user_mapping m set umoptions = array(select json_array_elements_text(login->'options'))
    from servers, json_array_elements(logins) login
    where m.oid = (login->>'id')::oid and umserver = servers.oid and umoptions is null
  )
  select subname as name, false as "isServer", enabled from subscriptions
  union all select srvname, true, true from servers order by 1`;

const STORED = `
  select json_agg(json_build_object('database', database, 'object', object, 'is_server', is_server,
    'former', encode(former, 'hex')))::text as links from ${FORMER_LINKS}`;

const REOPEN = `
  with closed as (delete from ${FORMER_LINKS} where object = ${CLOSED} returning database)
  update pg_database set datallowconn = true where oid in (table closed)`;

export interface Reconnected extends Links {
  /** Those of the subscriptions that were not enabled when they were cut off, and still are not. */
  disabled: string[];
}

/** Undoes disconnect(). It can be repeated after an interruption. */
export function reconnect(connect: Connect): Promise<Reconnected> {
  return inSession(connect('postgres'), async (own) => {
    const done: Reconnected = { subscriptions: [], servers: [], disabled: [] };
    if (!(await hasFormerLinks(own))) return done;
    const [stored] = await own.query<{ links: string | null }>(STORED, [], PATIENT);
    await own.query(REOPEN, [], PATIENT);
    await inEachDatabase({ connect }, async (sql, database) => {
      if (!(await opens(sql))) return void (done.unreached ??= []).push(database);
      type Row = { name: string; isServer: boolean; enabled: boolean };
      await sql.query('begin');
      const rows = await sql.query<Row>(PUT_BACK, [stored!.links ?? '[]'], PATIENT);
      for (const { name, isServer, enabled } of rows) {
        done[isServer ? 'servers' : 'subscriptions'].push(`${database}.${name}`);
        if (!enabled) done.disabled.push(`${database}.${name}`);
        // Unlike a change of the catalog, this wakes the launcher.
        else if (!isServer)
          await sql.query(
            withoutTriggers(`alter subscription ${quoteIdent(name)} enable`),
            [],
            PATIENT,
          );
      }
      await sql.query('commit', [], PATIENT);
    });
    if (done.unreached === undefined) await dropFormerLinks(own);
    return done;
  });
}
