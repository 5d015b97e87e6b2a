/**
 * Keeps a serializable transaction to the tables of one node. Each server finds only the conflicts among
 * its own rows, which are all conflicts as long as no such transaction uses a second node. That includes
 * writing the other copies of a replicated table, whose readers would not meet what the writer has read.
 * Reading one of several copies therefore conflicts with no serializable transaction, and need not count.
 */
import type { Backend } from '../../router/servers/backend.ts';
import { ClientError } from '../../wire/server.ts';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import { GTM } from '../nodes.ts';

export const secondNode = (first: string, second: string): ClientError =>
  new ClientError('0A000', 'a serializable transaction cannot use tables on more than one node', {
    detail: `It needs "${first}" and "${second}", and neither would notice a conflict on the other.`,
    hint: 'Use REPEATABLE READ with explicit locks, such as SELECT FOR UPDATE or LOCK TABLE.',
  });

/**
 * Finds the tables whose rows are on the gtm, such as those of extensions, that the transaction has used.
 * Its predicate locks outlast a rollback to a savepoint. Those of earlier transactions have the same pid.
 */
const USED_ON_GTM = `
with locks as (select * from pg_catalog.pg_lock_status() where pid operator(pg_catalog.=) pg_catalog.pg_backend_pid())
select from locks left join pg_catalog.pg_index on indexrelid operator(pg_catalog.=) relation
  join pg_catalog.pg_class c on c.oid operator(pg_catalog.=) coalesce(indrelid, relation)
  join pg_catalog.pg_namespace n on n.oid operator(pg_catalog.=) relnamespace
where virtualtransaction operator(pg_catalog.=) any (select virtualxid from locks)
  and c.oid operator(pg_catalog.>=) ${FIRST_USER_OID} and relkind operator(pg_catalog.=) any ('{r,m}')
  and relpersistence operator(pg_catalog.<>) 't' and nspname operator(pg_catalog.<>) all ('{pg_catalog,pgorbit}')
  and not exists (select from pg_catalog.pgxc_class where pcrelid operator(pg_catalog.=) c.oid)
limit 1`;

/**
 * Most statements use the gtm for something else, and its functions can reach any table, so only the
 * server can tell.
 * @throws ClientError 0A000 if a transaction has used tables on the gtm beside those on `datanode`
 */
export async function refuseTablesOnGtm(gtm: Backend, datanode: string): Promise<void> {
  if ((await gtm.run(USED_ON_GTM)).length > 0) throw secondNode(datanode, GTM);
}
