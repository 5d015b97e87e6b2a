/**
 * Reads and restores a session's state, so that the session can move to another server process.
 * Settings can move. Other state, such as a temporary table, ties the session to its process.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import { query } from '../../wire/frontend.ts';
import type { Backend } from '../servers/backend.ts';
import { ADVISORY_LOCKS, PRIVILEGED, TEMPORARY } from '../sql/changes.ts';
import type { Run } from '../sql/stored-code.ts';
import { STAMPS_NAME } from './stamps.ts';

export interface SessionState {
  /** Settings that differ from those that the session began with, by name. */
  settings: Record<string, string>;
  /** Further custom settings that it has named, and that therefore exist. */
  defined?: readonly string[];
  /** What ties the session to its server process, worded for an error message; null if nothing. */
  tie: string | null;
}

/** A text as an SQL expression that means the same in every client encoding. */
const textOf = (text: string): string =>
  /^[ -~]*$/.test(text)
    ? quoteLiteral(text)
    : `pg_catalog.convert_from(pg_catalog.decode('${Buffer.from(text).toString('hex')}', 'hex'), 'UTF8')`;

const OF_SQL = `(from_sql and name operator(pg_catalog.<>) '${STAMPS_NAME}')`;

export const NO_STATE: SessionState = { settings: {}, tie: null };

/**
 * The WITH clause by which routers and coordinators learn a session's settings, for SETTINGS. pg_settings
 * omits the role, custom settings, and those of a library that is not loaded, so these are read by name.
 * @param also a condition on pg_settings for settings to include although they are unchanged
 */
export const withSettings = (names: Iterable<string>, also = 'false'): string => `
  with changed(name, setting, is_privileged) as (
    select name, setting, context operator(pg_catalog.<>) 'user'
      from pg_catalog.pg_settings where (source operator(pg_catalog.=) 'session' or ${also})
      and name operator(pg_catalog.<>) all ('{transaction_isolation,transaction_read_only,transaction_deferrable}')
    union all select name, pg_catalog.current_setting(name, true), null
      from pg_catalog.unnest(array[${[...names]
        .filter((name) => name !== 'role')
        .concat('role')
        .map(textOf)
        .join(', ')}]) as name
      where 'NO_SHOW_ALL' operator(pg_catalog.=) any (pg_catalog.pg_settings_get_flags(name)))`;

/** The column that settingsIn() reads. */
export const SETTINGS = `(select pg_catalog.encode(pg_catalog.convert_to(
  pg_catalog.json_build_array(pg_catalog.json_object_agg(name, setting),
    pg_catalog.json_agg(name) filter (where is_privileged is not null),
    pg_catalog.json_agg(name) filter (where is_privileged))::pg_catalog.text, 'UTF8'), 'hex') from changed where setting is not null)`;

/** The settings that a library has been seen to define. */
const ofLibraries = new Set<string>();

/** The settings, in lower case, that a session has been seen to have, and that need no privilege. */
const ordinary = new Set<string>();
const MOST_ORDINARY = 10_000;

/** Whether any login can restore the setting, and reading it would tell nothing new. */
export const isOrdinary = (name: string): boolean => ordinary.has(name);

/** @param names gets those of extensions, which the next server process may not list */
export function settingsIn(column: string, names: Set<string>): Record<string, string> {
  const [settings, listed, privileged] = JSON.parse(Buffer.from(column, 'hex').toString()) as [
    Record<string, string>,
    string[] | null,
    string[] | null,
  ];
  if (ordinary.size > MOST_ORDINARY) ordinary.clear();
  for (const name of Object.keys(settings)) ordinary.add(name.toLowerCase());
  for (const name of privileged ?? []) ordinary.delete(name.toLowerCase());
  for (const name of listed?.filter((one) => one.includes('.')) ?? []) {
    names.add(name);
    ofLibraries.add(name);
  }
  return settings;
}

/**
 * Finds out whether the process has used temporary tables. No reset undoes that, and another session
 * could not set temp_buffers there. After a rollback, only an attempt reveals it. It never fails.
 */
export async function checkSpent(backend: Backend): Promise<void> {
  if (backend.isSpent || backend.isReplica) return;
  try {
    const [row] = await backend.runPlainly(
      `select case when pg_catalog.pg_my_temp_schema() operator(pg_catalog.=) 0::pg_catalog.oid
        then pg_catalog.set_config('temp_buffers', '101', true) end`,
    );
    backend.isSpent = row![0] === null;
  } catch {
    backend.isSpent = true;
  }
}

/** ts_stat() runs its query only when it is called, so other sessions wait for no lock on pg_depend. */
const HAS_TEMPORARY = `pg_catalog.pg_my_temp_schema() operator(pg_catalog.<>) 0::pg_catalog.oid
  and exists (select from pg_catalog.ts_stat($$select 'found'::pg_catalog.tsvector from pg_catalog.pg_depend
    where refclassid operator(pg_catalog.=) 'pg_catalog.pg_namespace'::pg_catalog.regclass
      and refobjid operator(pg_catalog.=) pg_catalog.pg_my_temp_schema() limit 1$$))`;

/**
 * Reads the state of a session that is outside a transaction, where pg_cursors lists only cursors
 * WITH HOLD.
 * @throws PgorbitError if the server does not answer
 */
export async function readState(
  backend: Backend,
  customSettings: Set<string>,
): Promise<SessionState> {
  const believed = [...backend.prepared];
  const { borrowedName } = backend;
  // Their answers come first.
  void checkSpent(backend);
  if (borrowedName !== null) undoReset(backend, borrowedName);
  const [[settings, tie, prepared] = []] = await backend.runPlainly(
    `${withSettings(customSettings)} select ${SETTINGS},
      case when ${HAS_TEMPORARY} then '${TEMPORARY}'
        when exists (select from pg_catalog.pg_locks where locktype operator(pg_catalog.=) 'advisory'
          and pid operator(pg_catalog.=) pg_catalog.pg_backend_pid()) then '${ADVISORY_LOCKS}'
        when exists (select from pg_catalog.pg_listening_channels()) then 'LISTEN'
        when exists (select from pg_catalog.pg_cursors) then 'cursors WITH HOLD'
        when exists (select from pg_catalog.pg_prepared_statements where ${OF_SQL}) then 'PREPARE'
        when session_user operator(pg_catalog.<>) ${textOf(backend.login)} then 'SET SESSION AUTHORIZATION'
        when exists (select from changed where is_privileged
          and not pg_catalog.has_parameter_privilege(session_user, name, 'set')) then '${PRIVILEGED}'
      end,
      (select pg_catalog.json_agg(pg_catalog.encode(pg_catalog.convert_to(name, pg_catalog.pg_client_encoding()), 'hex'))
        from pg_catalog.pg_prepared_statements where not ${OF_SQL})`,
  );
  // Code that the router does not read, such as a DO block, may have run DEALLOCATE.
  const present = new Set(JSON.parse(prepared ?? '[]') as string[]);
  for (const [name, statement] of believed) {
    const isGone = !present.has(Buffer.from(name, 'latin1').toString('hex'));
    if (isGone && backend.prepared.get(name) === statement) backend.prepared.delete(name);
  }
  const { role, ...others } = settingsIn(settings!, customSettings);
  if (others['application_name'] === borrowedName) delete others['application_name'];
  // A session may have begun with a role, and have given it up.
  const hasRole = role !== undefined && (role !== 'none' || customSettings.has('role'));
  if (!hasRole && tie === null && Object.keys(others).length === 0) return NO_STATE;
  return {
    // The role is restored last, because the other settings may need the login user's privileges.
    settings: hasRole ? { ...others, role } : others,
    tie: tie ?? null,
  };
}

/** RESET gives the session the name with which the server process has begun, and tells the client. */
function undoReset(backend: Backend, name: string): void {
  const sql = `set transaction isolation level read committed;
    ${assigning([['application_name', name]], false)} from pg_catalog.pg_settings
    where name operator(pg_catalog.=) 'application_name' and source operator(pg_catalog.<>) 'session'`;
  void runReporting(backend, sql);
}

/** Like undoReset(), if the name is known to have been reset. */
export const restoreName = (backend: Backend): Promise<void> =>
  runReporting(backend, setting(backend.borrowedName!));

/** Tells the client of the parameters that the statement changes. It never fails. */
function runReporting(backend: Backend, sql: string): Promise<void> {
  // A simple query destroys the unnamed prepared statement.
  backend.prepared.delete('');
  return backend
    .exchange(query(sql), (type, message) => type === 'S' && backend.user?.reply(message))
    .catch(() => undefined);
}

/**
 * Gives a connection the application_name of its next session, unless it has that session's state.
 * @returns null if there is nothing to do
 */
export function lendName(backend: Backend, name: string | undefined): Promise<unknown> | null {
  if (name === undefined || name === (backend.borrowedName ?? backend.initialName)) return null;
  backend.borrowedName = name === backend.initialName ? null : name;
  return backend.run(backend.borrowedName === null ? 'reset application_name' : setting(name));
}

const setting = (name: string): string => `set application_name = ${quoteLiteral(name)}`;

/** DISCARD ALL does not undo setseed(). The server draws the new seed, so that no log shows it. */
export const NEW_SEED = `pg_catalog.setseed(pg_catalog.float8div(
  pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(), 0), '${2n ** 63n}'))`;

const RESET = `reset all; reset session authorization; reset role; close all; unlisten *; discard temp; discard sequences;
  select pg_catalog.pg_advisory_unlock_all(), ${NEW_SEED}, exists (select from pg_catalog.pg_prepared_statement() where ${OF_SQL})`;

/**
 * Does what DISCARD ALL does, but keeps prepared statements and their plans, unless one comes from
 * PREPARE. Code may have run that, or setseed(), and have been dropped before anybody looked it up.
 * Nothing may be sent until this resolves. If the reset fails, the connection is closed.
 */
export async function removeTraces(backend: Backend): Promise<void> {
  backend.traces = null;
  backend.state = NO_STATE;
  const { borrowedName } = backend;
  try {
    const [row] = await backend.runPlainly(
      borrowedName === null ? RESET : `${RESET}; ${setting(borrowedName)}`,
    );
    if (row!.at(-1) === 't') {
      backend.prepared.clear();
      backend.statements.clear();
      await backend.run('deallocate all');
    }
    backend.hasRequests = false;
  } catch {
    backend.cut();
  }
}

/**
 * One statement, so that a time limit among the settings does not apply to the rest.
 * @param changes null resets a setting
 */
export function assigning(changes: Iterable<[string, string | null]>, isLocal: boolean): string {
  const calls = [...changes].map(
    ([name, value]) =>
      `pg_catalog.set_config(${textOf(name)}, ${valueOf(name, value)}, ${isLocal}) is null`,
  );
  return `select ${calls.join(', ')}`;
}

function valueOf(name: string, value: string | null): string {
  if (value === null) return 'null';
  if (value !== '' || !name.includes('.')) return textOf(value);
  // The setting of an extension also reads as '' if it was reset before its library was loaded.
  return `case when pg_catalog.current_setting(${textOf(name)}, true) operator(pg_catalog.<>) ''
    and not exists (select from pg_catalog.pg_settings where name operator(pg_catalog.=) ${textOf(name)}
      and vartype operator(pg_catalog.<>) 'string') then '' end`;
}

/** Whether restoreState() replaces all of the former state, so that no reset has to precede it. */
export const replaces = ({ settings, defined }: SessionState, former: SessionState): boolean =>
  Object.keys(former.settings).every(
    (name) => name !== 'role' && (name in settings || defined?.includes(name) === true),
  );

/** Applies a session's settings to the server process to which the session moves. */
export async function restoreState(
  backend: Backend,
  { settings, defined = [] }: SessionState,
): Promise<void> {
  const changed = [
    ...defined.map((name): [string, null] => [name, null]),
    ...Object.entries(settings),
  ];
  if (changed.length === 0) return;
  // Under these settings, the text of a statement that is already there may mean something else.
  for (const statement of backend.prepared.values()) statement.isShareable = false;
  const run: Run = (sql) => (backend.isReplica ? backend.runPlainly(sql) : backend.run(sql));
  const libraries = changed.flatMap(([name]) => (ofLibraries.has(name) ? name : []));
  await run(assigning(changed, false));
  if (libraries.length > 0) await loadLibraries(libraries, run);
}

/**
 * PostgreSQL ignores a RESET if the setting's library is loaded later in the same transaction. LOAD
 * needs a superuser, but a query loads the library of a function even if it never calls it.
 */
async function loadLibraries(settings: readonly string[], run: Run): Promise<void> {
  const EQ = 'operator(pg_catalog.=)';
  const queries =
    await run(`select distinct on (probin) pg_catalog.format('select %I.%I(%s) limit 0', nspname, proname,
      (select pg_catalog.string_agg(pg_catalog.format('(select null::%s)', type::pg_catalog.regtype), ', ')
        from pg_catalog.unnest(proargtypes) as type))
    from pg_catalog.unnest(array[${settings.map(textOf).join(', ')}]) as name, pg_catalog.pg_proc p, pg_catalog.pg_namespace n
    where coalesce('NO_SHOW_ALL' ${EQ} any (pg_catalog.pg_settings_get_flags(name)), true)
      and p.oid operator(pg_catalog.>=) 16384::pg_catalog.oid and n.oid ${EQ} pronamespace
      and probin ${EQ} pg_catalog.concat('$libdir/', pg_catalog.split_part(name, '.', 1))
      and prokind ${EQ} 'f' and nspname operator(pg_catalog.~) '^[ -~]+$'
      and pg_catalog.array_append(proargtypes::pg_catalog.oid[], prorettype)
        operator(pg_catalog.<@) '{bool,int4,int8,float4,float8,text,void}'::pg_catalog.regtype[]::pg_catalog.oid[]
      and pg_catalog.has_function_privilege(p.oid, 'execute') and pg_catalog.has_schema_privilege(n.oid, 'usage')`);
  if (queries.length > 0) await run(queries.join('; '));
}
