/** The SQL for the views and for the objects that they need. */
import { STATUS_FILE } from './file.ts';
import { VERSIONS } from '../../../contract/versions.ts';

/** The comment on the schema. Increase the version in it when the objects below change. */
export const MARK = `pgorbit views ${VERSIONS.views}`;
export const SCHEMA = 'pgorbit';
export const READER = 'status_file';
/**
 * The role that may read the views. Other roles may not, because the views show how the cluster is
 * set up.
 */
const GRANTEE = 'pg_monitor';

/** The views read at most this many bytes of the status file. A complete file is far smaller. */
const LIMIT = 4 * 1024 * 1024;

/**
 * The function that returns the status file as json, or null if the file is missing or incomplete.
 * A complete file ends with "}" and a line feed.
 * - pg_read_binary_file() with four arguments exists in PostgreSQL 15 to 18.
 * - The body is parsed when the function is created, so a reader's search_path can't change its
 *   meaning.
 * - The file contains only ASCII, so it can be converted from SQL_ASCII in every encoding. A
 *   database whose encoding is not UTF8 shows "?" for characters that the encoding may lack.
 */
const READER_SQL = `create or replace function ${SCHEMA}.${READER}() returns json
language sql volatile parallel safe security definer
set search_path = pg_catalog, pg_temp
begin atomic
  select case when getdatabaseencoding() = 'UTF8' then t.text else regexp_replace(t.text, $re$\\\\u(?!00[0-7])[0-9a-f]{4}$re$, '?', 'g') end::json
  from (
    select case when substring(f.bytes from length(f.bytes) - 1) = decode('7d0a', 'hex') then convert_from(f.bytes, 'SQL_ASCII') end as text
    from (select pg_read_binary_file('${STATUS_FILE}', 0, ${LIMIT}, true) as bytes) f
  ) t;
end`;

/** The function with which routers check clients' passwords, and the role that may call it. */
export const PASSWORD_READER = 'password_verifier';
const ROUTER = 'pgorbit_monitor';

const VERIFIER = `select rolpassword from pg_authid
  where rolname = $1 and coalesce(rolvaliduntil > now(), true)`;

/**
 * The function returns a user's stored password verifier; null if there is no valid password. It is
 * called for each login. Before PostgreSQL 18, only PL/pgSQL keeps the plan between the calls.
 */
export const passwordSql = (plpgsql: boolean): string =>
  `create or replace function ${SCHEMA}.${PASSWORD_READER}(name) returns text
stable security definer
set search_path = pg_catalog, pg_temp
language ${plpgsql ? `plpgsql as 'begin return (${VERIFIER}); end'` : `sql return (${VERIFIER})`}`;

export interface View {
  schema: typeof SCHEMA | 'pg_catalog';
  name: string;
  /** The query of the view. Its names are resolved with the search_path `pg_catalog`. */
  sql: string;
}

interface Column {
  /** The name of the view's column; `type` is its type. */
  name: string;
  type: string;
  /** The expression for the column. Omitted if the column is the file's value of the same name. */
  from?: string;
  /** The name and type of the file's value that `from` uses. */
  file?: string;
}

const NULL = 'null';
const column = (name: string, type: string): Column => ({ name, type });
const without = (name: string, type: string): Column => ({ name, type, from: NULL });

/** @param list the name of the list in the status file that contains the rows */
function viewSql(list: string, columns: Column[]): string {
  const shown = columns.map(({ name, type, from }) =>
    from === undefined ? `r."${name}"` : `${from}::${type} as "${name}"`,
  );
  const read = columns.flatMap(({ name, type, from, file }) =>
    from === NULL ? [] : [file ?? `"${name}" ${type}`],
  );
  return `select ${shown.join(', ')}, (f.doc ->> 'as_of')::timestamptz as as_of
from (select ${SCHEMA}.${READER}() as doc) f, json_to_recordset(f.doc -> '${list}') as r(${read.join(', ')})`;
}

// The columns and types of the polar views are those in
// contrib/polar_monitor/polar_monitor--1.1.sql, including the misspelled `appened_lsn`.
export const VIEWS: View[] = [
  {
    schema: SCHEMA,
    name: 'members',
    sql: viewSql('members', [
      column('group', 'text'),
      column('member', 'text'),
      column('role', 'text'),
      column('host', 'text'),
      column('address', 'text'),
      column('port', 'integer'),
      column('state', 'text'),
      column('timeline', 'integer'),
      column('lsn', 'pg_lsn'),
      column('received', 'pg_lsn'),
      column('lag_bytes', 'bigint'),
      {
        name: 'lag',
        type: 'interval',
        from: "(r.lag_ms * interval '1 millisecond')",
        file: 'lag_ms double precision',
      },
      column('synchronous', 'boolean'),
      column('voter', 'boolean'),
      column('is_self', 'boolean'),
    ]),
  },
  {
    schema: SCHEMA,
    name: 'events',
    sql: viewSql('events', [
      column('time', 'timestamptz'),
      column('host', 'text'),
      column('sequence', 'bigint'),
      column('group', 'text'),
      column('member', 'text'),
      column('level', 'text'),
      column('kind', 'text'),
      column('message', 'text'),
      column('operation', 'text'),
    ]),
  },
  {
    schema: 'pg_catalog',
    name: 'polar_dma_cluster_status',
    sql: viewSql('polar_cluster', [
      column('server_id', 'bigint'),
      column('ip_port', 'text'),
      column('match_index', 'bigint'),
      without('next_index', 'bigint'),
      column('role', 'integer'),
      without('has_voted', 'boolean'),
      without('force_sync', 'boolean'),
      without('election_weight', 'integer'),
      without('learner_source', 'bigint'),
      without('pipelining', 'boolean'),
    ]),
  },
  {
    schema: 'pg_catalog',
    name: 'polar_dma_consensus_status',
    sql: viewSql('polar_consensus', [
      column('state', 'integer'),
      column('term', 'bigint'),
      without('log_term', 'bigint'),
      without('xlog_term', 'bigint'),
      column('leader_id', 'bigint'),
      without('sync_rqst_lsn', 'pg_lsn'),
      column('synced_tli', 'integer'),
      column('synced_lsn', 'pg_lsn'),
      without('purge_lsn', 'pg_lsn'),
      column('commit_index', 'bigint'),
      column('flushed_lsn', 'pg_lsn'),
      column('flushed_tli', 'integer'),
      without('appened_lsn', 'pg_lsn'),
      without('commit_queue_length', 'bigint'),
      without('stats_queue_length', 'bigint'),
    ]),
  },
  {
    schema: 'pg_catalog',
    name: 'polar_dma_member_status',
    sql: viewSql('polar_member', [
      column('server_id', 'bigint'),
      column('current_term', 'bigint'),
      column('current_leader', 'bigint'),
      column('commit_index', 'bigint'),
      without('last_log_term', 'bigint'),
      column('last_log_index', 'bigint'),
      column('paxos_role', 'integer'),
      without('vote_for', 'bigint'),
    ]),
  },
];

/** The objects that a database already has. */
export interface Present {
  /** Whether the extension plpgsql exists. initdb installs it in every database. */
  plpgsql: boolean;
  /** The objects by identity, which is SCHEMA, READER_ID or a result of identityOf(). */
  objects: Map<string, { trusted: boolean; member: boolean; comment: string | null }>;
}

/**
 * Marks the privileges of the objects as set by initdb. The objects are listed individually, so
 * that no others are changed.
 */
const LIKE_INITDB = `update pg_init_privs set privtype = 'i' where privtype = 'e' and (
  (classoid = 'pg_namespace'::regclass and objoid = '${SCHEMA}'::regnamespace)
  or (classoid = 'pg_proc'::regclass and objoid = any (array['${SCHEMA}.${READER}()', '${SCHEMA}.${PASSWORD_READER}(name)']::regprocedure[]))
  or (classoid = 'pg_class'::regclass and objoid = any (array[${VIEWS.map((view) => `'${view.schema}.${view.name}'`).join(', ')}]::regclass[])))`;

export const identityOf = (view: View): string => `${view.schema}.${view.name}`;
export const READER_ID = `${SCHEMA}.${READER}`;
export const PASSWORD_READER_ID = `${SCHEMA}.${PASSWORD_READER}`;

/**
 * The statements that install or update the objects in a database, to be run as one transaction.
 * They can be repeated. Existing objects are replaced in place, so that users' views that depend on
 * them remain.
 *
 * The polar views are in pg_catalog. There, PolarDB's users find them under their plain names with
 * any search_path, and only a superuser can replace them. A view can't be created in pg_catalog,
 * but it can be moved there.
 *
 * pg_dump and pg_upgrade must leave out all of these objects. Otherwise a dump could not be
 * restored into another database of a cluster, which already has them. Therefore they are made to
 * look like objects of initdb:
 * - Members of an extension are not dumped (checkExtensionMembership() in pg_dump.c), so the
 *   objects are added to plpgsql, which always exists.
 * - Their privileges are dumped if they differ from pg_init_privs, which has those that an object
 *   had when it was added. So all privileges are granted first, and existing members are removed
 *   and added again.
 * - pg_upgrade dumps privileges even if they do not differ, unless they are marked as set by initdb
 *   (dumpACL()). So the privileges are marked last.
 */
export function installSql(present: Present): string[] {
  const has = (identity: string): boolean => present.objects.has(identity);
  const add = (identity: string, what: string): string[] =>
    present.plpgsql
      ? [
          ...(present.objects.get(identity)?.member === true
            ? [`alter extension plpgsql drop ${what}`]
            : []),
          `alter extension plpgsql add ${what}`,
        ]
      : [];
  return [
    // These undo what the database's owner may have set for all sessions (ALTER DATABASE ... SET).
    'set transaction read write',
    'set local session authorization default',
    'set local role none',
    'set local search_path = pg_catalog, pg_temp',
    // The installation can be repeated if a failover loses it, so it need not wait for the voters.
    'set local synchronous_commit = local',
    ...(has(SCHEMA) ? [] : [`create schema ${SCHEMA}`]),
    `grant usage on schema ${SCHEMA} to ${GRANTEE}, ${ROUTER}`,
    ...add(SCHEMA, `schema ${SCHEMA}`),
    READER_SQL,
    `revoke all on function ${READER_ID}() from public`,
    `grant execute on function ${READER_ID}() to ${GRANTEE}`,
    ...add(READER_ID, `function ${READER_ID}()`),
    passwordSql(present.plpgsql),
    `revoke all on function ${PASSWORD_READER_ID}(name) from public`,
    `grant execute on function ${PASSWORD_READER_ID}(name) to ${ROUTER}`,
    ...add(PASSWORD_READER_ID, `function ${PASSWORD_READER_ID}(name)`),
    ...VIEWS.flatMap((view) => {
      const identity = identityOf(view);
      const made = has(identity) ? identity : `${SCHEMA}.${view.name}`;
      return [
        `create or replace view ${made} as ${view.sql}`,
        `grant select on ${made} to ${GRANTEE}`,
        ...(made === identity ? [] : [`alter view ${made} set schema ${view.schema}`]),
        ...add(identity, `view ${identity}`),
      ];
    }),
    ...(present.plpgsql ? ['set local allow_system_table_mods = on', LIKE_INITDB] : []),
    `comment on schema ${SCHEMA} is '${MARK}'`,
  ];
}
