/**
 * Keeps a mark (mark.ts) from having a commit on one node without an earlier commit on another. While
 * there are marks, a commit on a single node first passes a lock there, which the marker holds on all
 * nodes while it reads their positions. A commit that follows one after a position thus comes after all
 * positions. The lock is not kept, so a mark does not wait for the commits that are under way.
 */
import type { Backend } from '../../router/servers/backend.ts';

/** It is a view, so that the privilege for the lock allows nothing else, and no publication includes it. */
export const GATE = 'pgxc_commit_gate';

/** For each database of the gtm and of the datanodes. */
export const SET_UP_GATE = `
do $$ begin
  if to_regclass('pg_catalog.${GATE}') is null then
    create view pg_catalog.${GATE} as select;
    grant insert on pg_catalog.${GATE} to public;
  end if;
end $$;`;

const ENTER = `set local lock_timeout = 0; set local statement_timeout = 0;
lock pg_catalog.${GATE} in row exclusive mode;`;
const PASS = `savepoint pgorbit_gate; ${ENTER} rollback to pgorbit_gate;`;

const withGate = new WeakSet<Backend>();

/**
 * Returns the statements that precede COMMIT. The node's agent may not have set the database up yet.
 * @param keepsLock whether the lock stays until the transaction ends, which needs no savepoint
 */
export async function passingGate(backend: Backend, keepsLock = false): Promise<string> {
  const statements = keepsLock ? ENTER : PASS;
  if (withGate.has(backend)) return statements;
  const [[found] = []] = await backend.run(`select pg_catalog.to_regclass('pg_catalog.${GATE}')`);
  if (found === null) return '';
  withGate.add(backend);
  return statements;
}
