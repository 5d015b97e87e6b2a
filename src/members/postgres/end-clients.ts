/** Ends the sessions of clients on a server whose pg_hba.conf admits no new ones. */
import type { SecretsDocument } from '../../model/spec.ts';
import type { Clock } from '../../system/clock.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { PostgresClient } from './client.ts';
import { ownUsers } from './own-files.ts';

/** Allows for the reload, and for logins that have begun under the former rules. */
const PAUSE_MS = 250;
const ROUNDS = 20;

/** The session of a dropped role has no name. */
const END = `select pg_terminate_backend(pid) from pg_stat_activity
  where backend_type in ('client backend', 'walsender') and usesysid is not null
    and coalesce(usename, '') <> all ($1::name[])`;

/** Returns when two looks in a row have found none. */
export async function endClients(
  sql: PostgresClient,
  secrets: SecretsDocument,
  clock: Clock,
): Promise<void> {
  const own = [...ownUsers(secrets), secrets.replication.user];
  for (let round = 0, calm = 0; calm < 2; round++) {
    if (round === ROUNDS)
      throw new PgorbitError('timed-out', 'sessions of clients do not end', {
        hint: '`pgorbit top` lists them',
      });
    await sleep(PAUSE_MS, undefined, clock);
    calm = (await sql.query(END, [own])).length === 0 ? calm + 1 : 0;
  }
}
