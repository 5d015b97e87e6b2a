/**
 * Keeps a coordinator that can't hear the gtm from relying on former definitions. DDL waits some time for
 * each coordinator (database.ts), so one that has had an answer from the gtm within that time has missed
 * none. Any other goes on only with the datanodes on which no DDL has committed since its last answer.
 * To tell that, DDL leaves the gtm's WAL position on the datanodes.
 *
 * DDL can't see a coordinator whose connection has ended on the gtm, perhaps unnoticed at the other end.
 * But the gtm counts each such end before the process disappears, so DDL waits while the count is new.
 */
import { OWN_STATEMENT } from '../../engine/own-statement.ts';
import type { Backend } from '../../router/servers/backend.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM, isConnectionLost } from '../nodes.ts';
import type { Proofs } from './proofs.ts';

/** How long DDL waits for a coordinator that does not answer. */
export const PATIENCE_MS = 2_000;
/** How long a coordinator relies on an answer. DDL waits a little longer, since clocks differ in speed. */
const VALID_MS = 250;
const EXPIRED_MS = 260;
/** A busy coordinator asks again this early, so that no statement has to wait. */
const RENEW_MS = 100;
/** If the gtm takes longer to answer, the datanodes are asked. */
const SLOW_MS = 100;

/** It includes the timeline, because a failover may use the end of the WAL again. */
const position = (lsn: string): string => `
select ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::int8 * 18446744073709551616 + (lsn - '0/0'),
  (select concat_ws(' ', sessions_abandoned, sessions_fatal, sessions_killed, stats_reset)
    from pg_stat_database where datname = current_database())
from ${lsn}() as lsn`;
/** For DDL whose coordinator has notified the others. */
const ANNOUNCED = position('pg_current_wal_insert_lsn');
/** No crash takes it back. */
const HEARD = position('pg_current_wal_flush_lsn');

const NOTE = `${OWN_STATEMENT}defined */`;

/** For each database of a datanode. */
export const SET_UP_CONTACT = `
do $$ begin
  create table if not exists pg_catalog.pgxc_defined (announced numeric not null);
  -- A publication FOR ALL TABLES includes this table, and would not allow DELETE without an identity.
  if (select relreplident <> 'f' from pg_class where oid = 'pg_catalog.pgxc_defined'::regclass) then
    alter table pg_catalog.pgxc_defined replica identity full;
  end if;
end $$;

create or replace function pg_catalog.pgxc_note_definitions(latest numeric) returns void security definer
language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  if not (starts_with(current_query(), '${NOTE}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can note a change of definitions';
  end if;
  insert into pgxc_defined values (latest);
  -- With an older snapshot, this could conflict with other DDL.
  if current_setting('transaction_isolation') = 'read committed' then
    delete from pgxc_defined where ctid = any (array(select ctid from pgxc_defined where announced < latest for update skip locked));
  end if;
end $$;
grant execute on function pg_catalog.pgxc_note_definitions to public;`;

const withSetUp = new WeakSet<Backend>();

/** The agent of a datanode may not have set the database up yet. */
async function isSetUp(datanode: Backend): Promise<boolean> {
  if (withSetUp.has(datanode)) return true;
  const [[found] = []] = await datanode.run(
    "select pg_catalog.to_regclass('pg_catalog.pgxc_defined')",
  );
  if (found !== null) withSetUp.add(datanode);
  return found !== null;
}

/** @param datanode the connection of a transaction that is about to commit DDL */
export async function noteDefinitions(
  node: string,
  datanode: Backend,
  announced: string,
  proofs: Proofs,
): Promise<void> {
  if (!(await isSetUp(datanode))) return;
  const proof = await proofs.for(node, datanode);
  if (proof === null)
    throw new ClientError('40001', `datanode "${node}" does not recognize the coordinator yet`, {
      hint: 'Run the transaction again.',
    });
  await datanode.run(`${NOTE} ${proof}; select pg_catalog.pgxc_note_definitions('${announced}')`);
}

export class Contact {
  readonly #control: () => Promise<Backend>;
  readonly #connect: (node: string) => Promise<Backend>;
  /** The last question that the gtm has answered: where and when it was asked, and the answer. */
  #last: { gtm: Backend; at: number; heard: bigint } | null = null;
  /** The gtm's count of the connections that have ended abnormally, and when it was first seen. */
  #ended: { gtm: Backend; count: string; at: number } | null = null;
  #renewal: { done: Promise<void>; doneOrSlow: Promise<unknown> } | null = null;
  /** The connections to datanodes, which exist only while the gtm does not answer. */
  readonly #datanodes = new Map<string, Promise<Backend>>();

  /** @param control returns the connection that listens for DDL, once it has read the definitions */
  constructor(control: () => Promise<Backend>, connect: (node: string) => Promise<Backend>) {
    this.#control = control;
    this.#connect = connect;
  }

  /** The notifications of all earlier DDL arrive before the answer. */
  async ask(gtm: Backend): Promise<void> {
    const at = performance.now();
    const heard = await this.#read(gtm, HEARD);
    this.#last = { gtm, at, heard: BigInt(heard) };
    this.close();
  }

  /**
   * For DDL that the connected coordinators have heard of. Waits until no other one relies on an answer.
   * @returns the position for noteDefinitions()
   */
  async outlast(gtm: Backend): Promise<string> {
    const announced = await this.#read(gtm, ANNOUNCED);
    const left = this.#ended!.at + EXPIRED_MS - performance.now();
    if (left > 0) await sleep(left);
    return announced;
  }

  /** A new connection may lead to a new run of the server, which knows nothing of earlier ones. */
  async #read(gtm: Backend, query: string): Promise<string> {
    const [[lsn, count] = []] = await gtm.runPlainly(query);
    if (this.#ended?.gtm !== gtm || this.#ended.count !== count)
      this.#ended = { gtm, count: count!, at: performance.now() };
    return lsn!;
  }

  /**
   * Waits until the coordinator has heard of all DDL that a statement can have met.
   * @param used returns the nodes on which the statement has its locks
   * @returns undefined if there is nothing to wait for
   * @throws the errors of connecting to the gtm
   */
  confirm(used: () => readonly string[]): Promise<void> | undefined {
    const now = performance.now();
    if (this.#hasAskedSince(now - RENEW_MS)) return undefined;
    const { doneOrSlow } = this.#renew();
    const isValid = (): boolean => this.#hasAskedSince(now - VALID_MS);
    if (isValid()) return undefined;
    const nodes = used();
    if (nodes.length === 0) return undefined;
    return doneOrSlow.then(async () => {
      if (isValid()) return;
      if (!nodes.includes(GTM)) {
        const unchanged = await Promise.all(nodes.map((node) => this.#isUnchanged(node)));
        if (!unchanged.includes(false)) return;
      }
      while (!isValid())
        await this.#renew().done.catch((error: unknown) => {
          if (!isConnectionLost(error)) throw error;
          return sleep(SLOW_MS);
        });
    });
  }

  #hasAskedSince(time: number): boolean {
    return this.#last !== null && this.#last.at > time && !this.#last.gtm.closed;
  }

  #renew(): { done: Promise<void>; doneOrSlow: Promise<unknown> } {
    if (this.#renewal === null) {
      const done = this.#control()
        .then((gtm) => this.ask(gtm))
        .finally(() => (this.#renewal = null));
      const doneOrSlow = Promise.race([done.catch(() => undefined), sleep(SLOW_MS)]);
      this.#renewal = { done, doneOrSlow };
    }
    return this.#renewal;
  }

  /** False if the datanode can't tell. A session's own snapshot could be older than the DDL. */
  async #isUnchanged(node: string): Promise<boolean> {
    const opening = this.#datanodes.getOrInsertComputed(node, this.#connect);
    try {
      const datanode = await opening;
      if (!(await isSetUp(datanode))) return true;
      const [[last] = []] = await datanode.runPlainly(
        'select pg_catalog.max(announced) from pg_catalog.pgxc_defined',
      );
      return last === null || BigInt(last!) < this.#last!.heard;
    } catch {
      if (this.#datanodes.get(node) === opening) this.#drop(node);
      return false;
    }
  }

  #drop(node: string): void {
    this.#datanodes.get(node)!.then(
      (datanode) => datanode.close(),
      () => undefined,
    );
    this.#datanodes.delete(node);
  }

  /** Closes the connections to the datanodes. A statement that was using one then asks the gtm. */
  close(): void {
    for (const node of this.#datanodes.keys()) this.#drop(node);
  }
}
