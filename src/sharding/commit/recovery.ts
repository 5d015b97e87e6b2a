/**
 * Finishes distributed transactions whose coordinator has stopped between the two phases of the
 * commit. Those whose commit is recorded on the gtm are committed. All others are rolled back. The
 * rollback is first recorded on the gtm, so that no coordinator can commit them any more.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import { GID_PREFIX } from './commits.ts';
import { databasesOf, within, type Connect } from '../catalog/servers.ts';

/**
 * A transaction that has been prepared for more than this many seconds counts as abandoned. A silence
 * of 3 s must not cost a commit.
 */
const PATIENCE_S = 5;
/** The gtm keeps the outcome of a transaction at least for this time. */
const KEPT = '10 minutes';

interface Prepared {
  gid: string;
  owner: string;
  database: string;
  /** How long it has been prepared. */
  seconds: number;
}

const PREPARED = `
select gid, owner::text, database::text, extract(epoch from now() - prepared)::float8 as seconds
from pg_catalog.pg_prepared_xacts where starts_with(gid, $1)`;

/** Records a rollback if no outcome is recorded, and returns whether to commit. */
const DECIDE = `
insert into pg_catalog.pgxc_transaction (gid, owner, commits, recovered) values ($1, $2, false, now())
on conflict (gid) do update set recovered = now() returning commits`;

/**
 * A datanode or a transaction that fails does not keep the others from being finished. The first
 * error is thrown at the end.
 * @returns the number of transactions that were finished
 */
export async function finishTransactions(
  gtm: Connect,
  datanodes: readonly Connect[],
): Promise<number> {
  let finished = 0;
  const errors: unknown[] = [];
  const note = (error: unknown): void => void errors.push(error);
  const finish = async (datanode: Connect, { gid, owner, database }: Prepared): Promise<void> => {
    const [found] = await within(gtm(database), async (sql) => {
      await sql.query('set synchronous_commit = on');
      return sql.query<{ commits: boolean }>(DECIDE, [gid, owner]);
    });
    await within(datanode(database), (sql) =>
      sql.query(`${found!.commits ? 'commit' : 'rollback'} prepared ${quoteLiteral(gid)}`),
    );
    finished += 1;
  };
  await Promise.all(
    datanodes.map(async (datanode) => {
      for (const one of (await preparedOn(datanode).catch(note)) ?? [])
        if (one.seconds > PATIENCE_S) await finish(datanode, one).catch(note);
    }),
  );
  if (errors.length > 0) throw errors[0];
  return finished;
}

/** Returns the distributed transactions that are prepared on a datanode. */
export const preparedOn = async (datanode: Connect, prefix = GID_PREFIX): Promise<Prepared[]> =>
  within(datanode('postgres'), (sql) => sql.query<Prepared>(PREPARED, [prefix]));

/** Deletes old outcomes that no datanode needs any more. Throws if a datanode does not answer. */
export async function forgetOutcomes(gtm: Connect, datanodes: readonly Connect[]): Promise<void> {
  const waiting = (await Promise.all(datanodes.map((one) => preparedOn(one))))
    .flat()
    .map(({ gid }) => gid);
  // A session in template1 would keep CREATE DATABASE from copying it.
  for (const name of (await databasesOf(gtm)).filter((one) => one !== 'template1'))
    await within(gtm(name), (sql) =>
      sql.query(
        `delete from pg_catalog.pgxc_transaction where coalesce(recovered, decided) < now() - interval '${KEPT}' and gid <> all ($1)`,
        [waiting],
      ),
    );
}
