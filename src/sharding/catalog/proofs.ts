/**
 * Proves to a datanode that a connection is a coordinator's. The connection belongs to the client's
 * role, but some of the coordinator's work needs more rights than that role has. A proof is valid for
 * one server process, so it is of no use to a role that logs in to the datanode directly. The process
 * is named by its ID and its start, because such a role can reconnect until it gets the same ID.
 */
import { hash } from 'node:crypto';
import type { Backend } from '../../router/servers/backend.ts';
import { UpstreamError } from '../../wire/client.ts';
import { BARE_PID, IS_IN_TABLE, REPLACE_SECRET, SECRETS } from './compat.ts';

export { OWN_STATEMENT } from '../../engine/own-statement.ts';

/** Matches the English error context of a function if stored code has called the statement. */
export const CALLER = String.raw`E'\n(?!(unnamed )?portal)'`;
const CHECK = 'select pg_catalog.pgxc_is_coordinator()';
const LACKS_IDS = "select where pg_catalog.to_regproc('pg_catalog.pgxc_connection_id') is null";
const SETTING = 'pgorbit.proof';

/** Backups leave this folder out. */
const FILE = 'pg_stat_tmp/pgorbit_secret';
const READ_FILE = `pg_read_file('${FILE}', 0, 72, true)`;

/**
 * The secret is in a file, because pg_read_all_data can read every table. Each server draws its own.
 * The lock on a shared catalog keeps two databases from doing so at once, and the error releases it.
 */
const SECRET = `
create or replace function pg_catalog.pgxc_read_secret() returns text security definer
language plpgsql set search_path = pg_catalog, pg_temp as $$
declare
  secret text := ${READ_FILE};
begin
  if length(secret) = 72 then
    return secret;
  end if;
  begin
    lock pg_shseclabel in share update exclusive mode;
    if length(${READ_FILE}) is distinct from 72 then
      execute format('copy (select gen_random_uuid()::text || gen_random_uuid()) to %L', current_setting('data_directory') || '/${FILE}');
    end if;
    raise 'written';
  exception when raise_exception then
    return ${READ_FILE};
  end;
end $$;
revoke all on function pg_catalog.pgxc_read_secret from public;`;

/** For each database of a datanode. It is the first part of a superuser's transaction. */
export const SET_UP_PROOFS = `
set local allow_system_table_mods = on;
set local client_min_messages = warning;
set local search_path = pg_catalog, pg_temp;
${SECRET}
${REPLACE_SECRET}
select pgxc_read_secret() is null;

do $$ begin
  if not has_database_privilege('pgorbit_monitor', current_database(), 'connect') then
    execute format('grant connect on database %I to pgorbit_monitor', current_database());
  end if;
  grant execute on function pg_catalog.pgxc_read_secret to pgorbit_monitor;
exception when undefined_object then null; end $$;

create or replace function pg_catalog.pgxc_connection_id() returns text stable security definer
language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  return (select pid || '@' || extract(epoch from backend_start) from pg_stat_get_activity(pg_backend_pid()));
end $$;
grant execute on function pg_catalog.pgxc_connection_id to public;

-- A proof that has lost its validity is an error, because triggers would otherwise silently stop
-- reporting rows.
create or replace function pg_catalog.pgxc_is_coordinator() returns bool stable security definer
language plpgsql set search_path = pg_catalog, pg_temp as $$
declare
  proof text := current_setting('${SETTING}', true);
begin
  perform from (${SECRETS}) as valid,
    unnest(array[pgxc_connection_id(), ${BARE_PID}]) as id
  where encode(sha256(convert_to(id || ' ' || secret, 'UTF8')), 'hex') = proof;
  if not found and proof <> '' and current_query() <> format('set local ${SETTING} = %L; ${CHECK}', proof) then
    raise serialization_failure using message = 'the secret of the coordinators has been replaced', hint = 'Run the transaction again.';
  end if;
  return found;
end $$;`;

interface Secret {
  value: string;
  /** False for a secret in a table (IS_IN_TABLE). */
  hasConnectionIds: boolean;
}

export class Proofs {
  readonly #connect: (node: string) => Promise<Backend>;
  readonly #secrets = new Map<string, Promise<Secret | null>>();
  readonly #proofs = new WeakMap<Backend, string>();

  /** @param connect opens a connection to a node in the database, for pgorbit's own account */
  constructor(connect: (node: string) => Promise<Backend>) {
    this.#connect = connect;
  }

  /**
   * Returns the statement that presents the proof for the rest of a transaction. It is null if the
   * datanode has no secret, or does not accept the proof.
   * @param backend a session's connection, in a transaction
   */
  async for(node: string, backend: Backend): Promise<string | null> {
    const known = this.#proofs.get(backend);
    if (known !== undefined) return known;
    // A new datanode of a former one's name may not be set up yet. An error would end the transaction.
    if (this.#secrets.has(node) && (await backend.run(LACKS_IDS)).length > 0)
      this.#secrets.delete(node);
    // After a failover, a datanode may have another secret.
    for (let attempts = this.#secrets.has(node) ? 2 : 1; attempts > 0; attempts -= 1) {
      if (!this.#secrets.has(node)) this.#secrets.set(node, this.#read(node));
      const secret = await this.#secrets.get(node)!.catch((error: unknown) => {
        this.#secrets.delete(node);
        throw error;
      });
      if (secret !== null) {
        const id = secret.hasConnectionIds
          ? (await backend.run('select pg_catalog.pgxc_connection_id()'))[0]![0]
          : backend.connection.pid;
        const proof = `set local ${SETTING} = '${hash('sha256', `${id} ${secret.value}`)}'`;
        const [[isValid] = []] = await backend.run(`${proof}; ${CHECK}`);
        if (isValid === 't') {
          // A secret in a table is about to be replaced.
          if (secret.hasConnectionIds) this.#proofs.set(backend, proof);
          return proof;
        }
      }
      this.#secrets.delete(node);
    }
    return null;
  }

  /** The result of an earlier call of for(). */
  known(backend: Backend): string | undefined {
    return this.#proofs.get(backend);
  }

  async #read(node: string): Promise<Secret | null> {
    let backend: Backend | undefined;
    try {
      backend = await this.#connect(node);
      const hasConnectionIds =
        (await backend.run(`set search_path = pg_catalog, pg_temp; select where ${IS_IN_TABLE}`))
          .length === 0;
      const [[value] = []] = await backend.run(
        hasConnectionIds ? 'select pgxc_read_secret()' : 'table pgxc_secret',
      );
      return { value: value!, hasConnectionIds };
    } catch (error) {
      // undefined_function, or insufficient_privilege after REVOKE CONNECT, which the agent undoes.
      if (error instanceof UpstreamError && error.state.startsWith('42')) return null;
      throw error;
    } finally {
      // An idle connection would keep DROP DATABASE waiting.
      backend?.terminate();
    }
  }
}
