/**
 * A crash of the gtm would reset an unlogged sequence, such as that of an unlogged table's `serial`
 * column, while the datanodes keep the rows with its values. So the gtm logs all sequences.
 */
import type { Node } from 'libpg-query';
import { inBackground } from '../../engine/event-triggers.ts';
import { asOwn } from '../../engine/own-transaction.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { databasesOf, within, type Connect } from '../catalog/servers.ts';

/**
 * SET LOGGED keeps the number of values that need no WAL record, although the new one covers none, and
 * setval() resets it. If a schema is renamed meanwhile, the name may lead to a view with its owner's code,
 * or to another sequence. So the query uses the OID, and only if ALTER SEQUENCE has locked that sequence.
 */
const UNLOGGED = `
select pg_catalog.format('alter sequence %s set logged;
    select pg_catalog.setval(oid, drawn) from pg_catalog.pg_class, pg_catalog.pg_sequence_last_value(oid) as drawn
    where oid operator(pg_catalog.=) %L and relpersistence operator(pg_catalog.=) ''p'' and drawn is not null',
  seqrelid::pg_catalog.regclass, seqrelid) as command
from pg_catalog.pg_sequence join pg_catalog.pg_class as c on c.oid operator(pg_catalog.=) seqrelid
where relpersistence operator(pg_catalog.=) 'u'`;
const OF_TRANSACTION = `${UNLOGGED}
  and pg_catalog.age(c.xmin) operator(pg_catalog.<=) 0 and pg_catalog.pg_has_role(relowner, 'USAGE')`;
/** Clients that draw a value queue behind the wait for the lock. Each node of Citus does this for itself. */
const BRIEFLY = "set local lock_timeout = '50ms'; set local citus.enable_ddl_propagation = off";

/** To be called after a DDL statement, in its transaction. */
export async function logSequences(gtm: Backend, statement: Node, sql: string): Promise<void> {
  const words = 'AlterTableStmt' in statement ? /unlogged|serial|identity/i : /unlogged/i;
  if (!words.test(sql)) return;
  for (const [command] of await gtm.run(OF_TRANSACTION)) await gtm.run(command!);
}

/**
 * For an agent: logs the sequences that have escaped logSequences(), in all databases of a server.
 * @throws the first error, such as that of a sequence that is locked, after it has tried all others
 */
export async function logAllSequences(server: Connect): Promise<void> {
  const errors: unknown[] = [];
  const note = (error: unknown): void => void errors.push(error);
  // A session in template1 would keep CREATE DATABASE from copying it.
  for (const name of (await databasesOf(server)).filter((one) => one !== 'template1'))
    await within(server(name), async (sql) => {
      await sql.query('set search_path = pg_catalog, pg_temp');
      for (const { command } of await sql.query<{ command: string }>(UNLOGGED))
        await sql.query(asOwn(inBackground(`${BRIEFLY}; ${command}`))).catch(note);
    }).catch(note);
  if (errors.length > 0) throw errors[0];
}
