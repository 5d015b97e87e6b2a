/** Changes the parts of a restored database system that must differ from the original. */
import type { SqlSession } from '../../engine/sql.ts';
import { setUpAccounts } from '../../engine/accounts.ts';
import { withoutTriggers } from '../../engine/event-triggers.ts';
import { quoteIdent } from '../../engine/quote.ts';
import type { SecretsDocument } from '../../model/spec.ts';

/**
 * Sets the passwords of pgorbit's accounts to those of the new cluster. Disables subscriptions,
 * because the publisher would mistake the copy for the original subscriber. Returns the names of
 * the disabled subscriptions.
 */
export async function settleCopy(
  connect: (database: string) => SqlSession,
  secrets: SecretsDocument,
): Promise<string[]> {
  const sql = connect('postgres');
  try {
    await setUpAccounts(sql, secrets);
    await sql.query(`alter role ${quoteIdent(secrets.agent.user)} with superuser login`);
    const rows = await sql.query<{ database: string; name: string }>(
      'select d.datname as database, s.subname as name from pg_subscription s join pg_database d on d.oid = s.subdbid where s.subenabled order by 1, 2',
    );
    for (const { database, name } of rows) {
      const session = connect(database);
      try {
        await session.query(withoutTriggers(`alter subscription ${quoteIdent(name)} disable`));
      } finally {
        await session.close();
      }
    }
    return rows.map(({ database, name }) => `${database}.${name}`);
  } finally {
    await sql.close();
  }
}
