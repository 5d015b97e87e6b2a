/**
 * Reads and restores a session's state, so that the session can move to another server process.
 * Settings can move. Other state, such as a temporary table, ties the session to its process.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { Backend } from '../servers/backend.ts';

export interface SessionState {
  /** Settings that differ from those that the session began with, by name. */
  settings: Record<string, string>;
  /** What ties the session to its server process, worded for an error message; null if nothing. */
  tie: string | null;
}

/** Matches the custom settings that a function body changes. */
const SETS_CUSTOM = String.raw`(?:set\s+(?:session\s+)?"?|set_config\s*\(\s*'+)(\w+(?:\.\w+)+)`;

/** A text as an SQL expression that means the same in every client encoding. */
const textOf = (text: string): string =>
  /^[ -~]*$/.test(text)
    ? quoteLiteral(text)
    : `pg_catalog.convert_from(pg_catalog.decode('${Buffer.from(text).toString('hex')}', 'hex'), 'UTF8')`;

export const NO_STATE: SessionState = { settings: {}, tie: null };

/**
 * Reads the state of a session that is outside a transaction, where pg_cursors lists only cursors
 * WITH HOLD. pg_settings omits the role and custom settings, so these are read by name.
 * @param functions the names of functions whose bodies may name further custom settings
 * @throws PgorbitError if the server does not answer
 */
export async function readState(
  backend: Backend,
  customSettings: ReadonlySet<string>,
  functions: Iterable<string> = [],
): Promise<SessionState> {
  const named = ['role', ...customSettings].map(
    (name) => `(${textOf(name)}, pg_catalog.current_setting(${textOf(name)}, true), false)`,
  );
  const believed = [...backend.prepared];
  const [[settings, tie, prepared] = []] = await backend.runPlainly(
    `with changed(name, setting, is_privileged) as (
        select name, setting, context operator(pg_catalog.<>) 'user'
          from pg_catalog.pg_settings where source operator(pg_catalog.=) 'session'
          and name operator(pg_catalog.<>) all ('{transaction_isolation,transaction_read_only,transaction_deferrable}')
        union all values ${named.join(', ')}
        union all select found[1], pg_catalog.current_setting(found[1], true), false
          from pg_catalog.pg_proc, pg_catalog.regexp_matches(prosrc, ${quoteLiteral(SETS_CUSTOM)}, 'gi') as found
          where proname operator(pg_catalog.=) any (array[${[...functions].map(textOf).join(', ')}]::pg_catalog.name[]))
      select (select pg_catalog.encode(pg_catalog.convert_to(
          pg_catalog.json_object_agg(name, setting)::pg_catalog.text, 'UTF8'), 'hex')
        from changed where setting is not null),
      case when exists (select from pg_catalog.pg_depend
          where refclassid operator(pg_catalog.=) 'pg_catalog.pg_namespace'::pg_catalog.regclass
            and refobjid operator(pg_catalog.=) pg_catalog.pg_my_temp_schema()) then 'temporary objects'
        when exists (select from pg_catalog.pg_locks where locktype operator(pg_catalog.=) 'advisory'
          and pid operator(pg_catalog.=) pg_catalog.pg_backend_pid()) then 'advisory locks'
        when exists (select from pg_catalog.pg_listening_channels()) then 'LISTEN'
        when exists (select from pg_catalog.pg_cursors) then 'cursors WITH HOLD'
        when exists (select from pg_catalog.pg_prepared_statements where from_sql) then 'PREPARE'
        when session_user operator(pg_catalog.<>) ${textOf(backend.login)} then 'SET SESSION AUTHORIZATION'
        when exists (select from changed where is_privileged
          and not pg_catalog.has_parameter_privilege(session_user, name, 'set')) then 'a setting that it may not change itself'
      end,
      (select pg_catalog.json_agg(pg_catalog.encode(pg_catalog.convert_to(name, pg_catalog.pg_client_encoding()), 'hex'))
        from pg_catalog.pg_prepared_statements where not from_sql)`,
  );
  // Code that the router does not read, such as a DO block, may have run DEALLOCATE.
  const present = new Set(JSON.parse(prepared ?? '[]') as string[]);
  for (const [name, statement] of believed) {
    const isGone = !present.has(Buffer.from(name, 'latin1').toString('hex'));
    if (isGone && backend.prepared.get(name) === statement) backend.prepared.delete(name);
  }
  const { role, ...others } = JSON.parse(
    settings == null ? '{}' : Buffer.from(settings, 'hex').toString(),
  ) as Record<string, string>;
  // A session may have begun with a role, and have given it up.
  const hasRole = role !== undefined && (role !== 'none' || customSettings.has('role'));
  if (!hasRole && tie === null && Object.keys(others).length === 0) return NO_STATE;
  return {
    // The role is restored last, because the other settings may need the login user's privileges.
    settings: hasRole ? { ...others, role } : others,
    tie: tie ?? null,
  };
}

/**
 * Does what DISCARD ALL does, but keeps prepared statements and their plans. The next request can
 * follow without waiting for the answer.
 */
export function removeTraces(backend: Backend): void {
  backend.traces = null;
  backend.state = NO_STATE;
  backend
    .run(
      'reset all; reset session authorization; reset role; close all; unlisten *; select pg_catalog.pg_advisory_unlock_all(); discard temp; discard sequences',
    )
    .catch(() => backend.cut());
}

/** Applies a session's settings to the server process to which the session moves. */
export async function restoreState(backend: Backend, { settings }: SessionState): Promise<void> {
  const changed = Object.entries(settings);
  if (changed.length === 0) return;
  // Under these settings, the text of a statement that is already there may mean something else.
  for (const statement of backend.prepared.values()) statement.isShareable = false;
  // One statement, so that a restored time limit does not apply to the rest.
  const calls = changed.map(
    ([name, value]) => `pg_catalog.set_config(${textOf(name)}, ${textOf(value)}, false) is null`,
  );
  const sql = `select ${calls.join(', ')}`;
  await (backend.isReplica ? backend.runPlainly(sql) : backend.run(sql));
}
