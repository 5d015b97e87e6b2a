/**
 * The router's own connection to a server, used to read the server's WAL position and the users'
 * password verifiers. Concurrent requests for the position share one query.
 */
import { PgorbitError } from '../system/errors.ts';
import { parseLsn, type Lsn } from '../system/lsn.ts';
import type { Backend } from './backend.ts';
import { quoteLiteral } from '../engine/quote.ts';

/** A server that does not answer within this time is not used for reads. */
const ANSWER_MS = 1_000;

/**
 * On the primary, the end of the WAL that exists; on a replica, of the WAL that is visible to
 * queries ("Recovery Information Functions").
 */
const POSITION = `select case when pg_catalog.pg_is_in_recovery() then pg_catalog.pg_last_wal_replay_lsn()
  else pg_catalog.pg_current_wal_insert_lsn() end`;

/**
 * If the last record ends at a page boundary, the primary reports the position after the next page
 * header (24 or 40 bytes), which no replica reaches until more WAL is written. Rounding down is
 * safe: a record has at least 24 bytes, so at most one ends at offsets 0 to 40 of a page.
 */
const withoutPageHeader = (lsn: Lsn): Lsn => {
  const offset = lsn % 8192n;
  return offset <= 40n ? lsn - offset : lsn;
};

export interface KnownUser {
  /**
   * What PostgreSQL stores of the password; null if the user does not exist, may not log in, or has
   * no valid password.
   */
  verifier: string | null;
  isSuperuser: boolean;
}

export class Probe {
  readonly #connect: (signal: AbortSignal) => Promise<Backend>;
  #backend: Promise<Backend> | null = null;
  #asked: Promise<Lsn> | null = null;
  #next: Promise<Lsn> | null = null;
  #closed = false;

  constructor(connect: (signal: AbortSignal) => Promise<Backend>) {
    this.#connect = connect;
  }

  /**
   * Returns a position that was read after this call.
   * @throws PgorbitError if the server does not answer in time
   */
  position(): Promise<Lsn> {
    if (this.#asked === null) {
      this.#asked = this.#run(POSITION)
        .then((rows) => withoutPageHeader(parseLsn(rows[0]?.[0] ?? '0/0')))
        .finally(() => (this.#asked = null));
      return this.#asked;
    }
    // The query in progress may have read its position before this call, so another one is needed.
    this.#next ??= this.#asked
      .catch(() => undefined)
      .then(() => {
        this.#next = null;
        return this.position();
      });
    return this.#next;
  }

  async user(name: string): Promise<KnownUser> {
    const [[verifier = null, isSuperuser] = []] = await this.#run(
      `select pgorbit.password_verifier(rolname), rolsuper from pg_catalog.pg_roles
       where rolname operator(pg_catalog.=) ${quoteLiteral(name)}`,
    );
    return { verifier, isSuperuser: isSuperuser === 't' };
  }

  /** Unlike pg_has_role(), this does not make superusers members of all roles. */
  async isMember(user: string, role: string): Promise<boolean> {
    const [[found] = []] = await this.#run(
      `with recursive roles(oid) as (
         select oid from pg_catalog.pg_roles where rolname operator(pg_catalog.=) ${quoteLiteral(user)}
         union select m.roleid from pg_catalog.pg_auth_members m, roles r where m.member operator(pg_catalog.=) r.oid)
       select exists (select from roles r, pg_catalog.pg_roles p
         where p.oid operator(pg_catalog.=) r.oid and p.rolname operator(pg_catalog.=) ${quoteLiteral(role)})`,
    );
    return found === 't';
  }

  async builtInFunctions(): Promise<Set<string>> {
    const rows = await this.#run(
      `select distinct proname from pg_catalog.pg_proc
       where pronamespace operator(pg_catalog.=) 'pg_catalog'::pg_catalog.regnamespace`,
    );
    return new Set(rows.map(([name]) => name ?? ''));
  }

  close(): void {
    this.#closed = true;
    this.#end();
  }

  #end(): void {
    void this.#backend?.then(
      (backend) => backend.close(),
      () => undefined,
    );
    this.#backend = null;
  }

  async #run(sql: string): Promise<(string | null)[][]> {
    if (this.#closed) throw new PgorbitError('host-unreachable', 'the server is not used any more');
    const deadline = AbortSignal.timeout(ANSWER_MS);
    const late = new Promise<never>((_, reject) => {
      deadline.addEventListener('abort', () => reject(deadline.reason as Error), { once: true });
    });
    this.#backend ??= this.#connect(deadline);
    try {
      return await Promise.race([this.#backend.then((backend) => backend.run(sql)), late]);
    } catch (error) {
      this.#end();
      throw error;
    }
  }
}
