/** Watches the primary for the supervisor of a PgBouncer, and reads the roles that may log in. */
import type { PgBouncerConfig } from '../../contract/router.ts';
import { UNDO_ROLES_SQL } from '../../model/top.ts';
import { isUnreachable, ROOM_SQL } from '../../router/index.ts';
import { toReport, type ErrorReport } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import { ClientConnection } from '../../wire/client.ts';
import { LateLogins } from '../../wire/late-logins.ts';
import { numbered, ownOptions } from '../../wire/own-settings.ts';
import { queryWithin } from '../../wire/rows.ts';
import type { Room, Sighting } from './decisions.ts';
import { Detour } from './detour.ts';
import { PROBE_APPLICATION, type Target } from './files.ts';
import { VERIFIER_BYTES, type Role } from './users.ts';

const LOOK_MS = 1_000;
const RETRY_MS = 50;
const ANSWER_MS = 5_000;
/** With thousands of roles, reading them takes no more than this share of the time. */
const ROLES_SHARE = 0.05;
const ROLES_MS = 10_000;

const STATE = `pg_is_in_recovery() as recovers, (${ROOM_SQL}) as free, current_setting('max_connections') as slots`;
const ALIVE = `select ${STATE}`;
/**
 * `print` changes with what a server process looks up only when it starts. CONNECT can come from a
 * membership, or from owning the database. The roles of `undo` come and go without changing it. Any role can
 * make its own settings and verifier huge, so neither is read whole. The room comes last, to be fresh.
 */
const ROLES = `with undo as (${UNDO_ROLES_SQL}) select (
    select json_agg(json_build_object('oid', oid::text, 'name', rolname, 'verifier', left(coalesce(verifier, ''), ${VERIFIER_BYTES + 1}),
      'monitors', pg_has_role(oid, 'pg_monitor', 'usage')) order by oid)
    from pg_roles, pgorbit.password_verifier(rolname) verifier
    where rolcanlogin and (rolconnlimit <> 0 or rolsuper) and oid not in (table undo)
  ) as roles, hashtextextended(concat(
    array(select (oid, rolname, rolcanlogin, rolsuper, rolinherit, rolconnlimit)::text from pg_roles
      where oid not in (table undo) order by oid),
    array(select membership::text from pg_auth_members membership
      where member not in (table undo) and roleid not in (table undo) order by roleid, member, grantor),
    array(select (oid, datname, datdba, datallowconn, datconnlimit, array(
        select distinct grantee from aclexplode(coalesce(datacl, acldefault('d', datdba)))
        where privilege_type = 'CONNECT' and grantee not in (table undo) order by grantee))::text
      from pg_database order by oid),
    array(select (setrole, setdatabase, xmin)::text from pg_db_role_setting
      where setrole not in (table undo) order by setrole, setdatabase)), 0) as print,
  (select count(*) from pg_database where datallowconn) as databases, ${STATE}`;

export interface Catalog {
  roles: Role[];
  /** The roles that may log in, but have no valid password. */
  passwordless: Role[];
  print: string;
  /** How many accept connections. */
  databases: number;
}

export class Probe {
  readonly target: Target;
  /** Null until it has been read. */
  catalog: Catalog | null = null;
  room: Room | null = null;
  /** Why the last look has failed. */
  error: ErrorReport | null = null;
  #state: Sighting['state'] = 'unknown';
  #answeredAt: number;
  #rolesDueAt = 0;
  #connection: ClientConnection | null = null;
  readonly #config: PgBouncerConfig;
  readonly #address: string;
  readonly #lateLogins = new LateLogins();
  readonly #detour = new Detour();
  readonly #closed = new AbortController();

  /**
   * @param address the name that the server's certificate has
   * @param silentMs for how long the server has not been heard
   */
  constructor(
    config: PgBouncerConfig,
    { address, ...target }: Target & { address: string },
    silentMs: number,
    onLook: () => void,
  ) {
    this.#config = config;
    this.target = target;
    this.#address = target.isResolved ? address : target.host;
    this.#answeredAt = performance.now() - silentMs;
    void this.#watch(onLook);
  }

  get sighting(): Sighting {
    const silentMs = performance.now() - this.#answeredAt;
    return {
      state: this.#state === 'answers' && silentMs > 2 * LOOK_MS ? 'silent' : this.#state,
      silentMs,
    };
  }

  close(): void {
    this.#closed.abort();
    this.#disconnect();
  }

  #disconnect(): void {
    this.#connection?.destroy();
    this.#connection = null;
  }

  async #watch(onLook: () => void): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      const began = performance.now();
      try {
        const isPrimary = await this.#detour.isPrimary(
          () =>
            this.#look().catch((error: unknown) => {
              this.#disconnect();
              throw error;
            }),
          () => this.#connect('template1'),
          ANSWER_MS,
        );
        this.#state = isPrimary ? 'answers' : 'down';
        this.error = null;
      } catch (error) {
        this.error = toReport(error);
        const isLate = performance.now() - began > LOOK_MS;
        // A server that is full, for example, answers too.
        this.#state = !isUnreachable(error) ? 'answers' : isLate ? 'silent' : 'down';
      }
      if (this.#state === 'answers') this.#answeredAt = performance.now();
      onLook();
      // An idle connection hears only of its end, which is the first sign of a crash.
      const pause = sleep(
        this.#state === 'answers' && (this.catalog || !this.error) ? LOOK_MS : RETRY_MS,
        signal,
      );
      const ended = this.#connection?.next().catch(() => undefined);
      if ((await Promise.race([pause, ended?.then(() => 'ended') ?? pause])) === 'ended')
        this.#disconnect();
    }
    this.#disconnect();
  }

  #connect(database: string): Promise<ClientConnection> {
    const { account, remoteTls } = this.#config;
    return ClientConnection.connect(
      {
        host: this.#address,
        port: this.target.port,
        ...account,
        applicationName: PROBE_APPLICATION,
        parameters: {
          database,
          options: ownOptions({ ...account, settings: ['jit=off'] }),
          // A login compares the bytes of a name, and a conversion fails for some names.
          client_encoding: 'SQL_ASCII',
        },
        remoteTls: remoteTls ?? undefined,
        timeoutMs: ANSWER_MS,
        lateLogins: this.#lateLogins,
      },
      this.#closed.signal,
    );
  }

  /** @returns whether it is a primary */
  async #look(): Promise<boolean> {
    const connection = (this.#connection ??= await this.#connect('postgres'));
    const began = performance.now();
    const sql = numbered(connection, began < this.#rolesDueAt ? ALIVE : ROLES);
    const [row = {}] = await queryWithin(connection, sql, ANSWER_MS);
    const { recovers, free, slots, roles, print, databases } = row;
    if (recovers !== 'f') return false;
    this.room = { free: Number(free), all: Number(slots) };
    if (print == null) return true;
    const all = JSON.parse(roles ?? '[]') as Role[];
    this.catalog = {
      roles: all.filter(({ verifier }) => verifier !== ''),
      passwordless: all.filter(({ verifier }) => verifier === ''),
      print,
      databases: Number(databases),
    };
    this.#rolesDueAt = began + Math.min((performance.now() - began) / ROLES_SHARE, ROLES_MS);
    return true;
  }
}
