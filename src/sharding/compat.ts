/** What coordinators and datanodes do for earlier releases. catalog/compat.ts has further objects. */
import { lacking, type HostRelease } from '../contract/release.ts';
import { inBackground } from '../engine/event-triggers.ts';
import { untrustedPlanningCode } from '../engine/privileged.ts';
import { quoteIdent, quoteLiteral } from '../engine/quote.ts';
import type { Sql } from '../engine/sql.ts';
import type { Backend } from '../router/servers/backend.ts';
import { SECRETS, SERVES_EARLIER } from './catalog/compat.ts';
import { MAP_SETTING, SET_UP_DATANODE } from './catalog/datanode.sql.ts';
import { guardGtmRows } from './catalog/gtm-rows.sql.ts';
import { guardOldTables } from './catalog/guards.sql.ts';
import { OWN_STATEMENT, type Proofs } from './catalog/proofs.ts';
import { isReplicated, lookUp, type Relation, type Tables } from './catalog/tables.ts';
import type { Part } from './plan/planner.ts';

/** Needed for coordinators and datanodes up to 0.3.0: the beginning of a statement that calls pgxc_read_all(). */
export const READ_ALL = `${OWN_STATEMENT}read */`;

/** Being volatile, this check sees what was committed while it waited for its lock. */
const CHECK_PLANNING = `
create or replace function pg_catalog.pgxc_check_planning(relation regclass) returns void
language plpgsql set search_path = pg_catalog, pg_temp set jit = off as $$
declare
  culprit regprocedure;
begin
  execute format('lock %s in access share mode', relation);
  culprit := ${untrustedPlanningCode('relation')};
  if culprit is not null then
    raise feature_not_supported using
      message = format('a view cannot read table %s with the rights of its owner', relation),
      detail = format('An index, a statistics object or a partition key uses function %s, which would run as a superuser.', culprit),
      hint = 'Make a superuser the owner of the function, or let the role read the table itself.';
  end if;
end $$;`;

const NAME = '(?:"[^"]*")+';
/** The form of `Part.through.all`. It captures the columns with their casts, ONLY, and the table. */
const REQUEST = `^select ((?:[^"]|"[^"]*")*) from (only )?(${NAME}[.]${NAME})$`;

/**
 * Returns the query for a request, of which it takes only the names of a table and of its columns. A
 * domain that is NOT VALID is read as its base type, as in pgxc_type_of_copy().
 */
const QUERY_FOR = `
create or replace function pg_catalog.pgxc_query_for(request text) returns text
language plpgsql set search_path = pg_catalog, pg_temp set jit = off as $$
declare
  parts text[] := regexp_match(request, '${REQUEST}');
  relation regclass := parts[3];
  list text;
begin
  perform from pg_identify_object('pg_class'::regclass, relation, 0) where type = 'table' and not starts_with(schema, 'pg_');
  if not found then
    raise insufficient_privilege using message = 'only columns of a distributed table can be read for a view';
  end if;
  perform pgxc_check_planning(relation);
  select string_agg(concat(token[1], (
    with recursive types(id, modifier, is_lost) as (
      select atttypid, atttypmod, false from pg_attribute where attrelid = relation and attname = (parse_ident(token[1]))[1]::name
      union all
      select typbasetype, typtypmod, is_lost or exists (select from pg_constraint where contypid = id and not convalidated)
      from types join pg_type on oid = id and typtype = 'd')
    select '::' || format_type(id, modifier) from types join pg_type on oid = id
    where is_lost and typtype <> 'd' and typnamespace = 'pg_catalog'::regnamespace)), ', ' order by place)
  into list from regexp_matches(parts[1], '(${NAME})(::)?', 'g') with ordinality as tokens(token, place) where token[2] is not null;
  return format('select %s from %s%s', coalesce(list, 'null::text'), parts[2], relation);
end $$;
revoke all on function pg_catalog.pgxc_query_for from public;`;

/** Being stable, it uses the snapshot of the calling statement. */
const READER = `${CHECK_PLANNING}
${QUERY_FOR}

create or replace function pg_catalog.pgxc_read_all(query text) returns setof record stable security definer
language plpgsql set search_path = pg_catalog, pg_temp set constraint_exclusion = off as $$
begin
  if not (starts_with(current_query(), '${READ_ALL}') and pgxc_is_coordinator()) then
    raise insufficient_privilege using message = 'only coordinators can read the tables of a view';
  end if;
  return query execute '${READ_ALL} ' || pgxc_query_for(query);
end $$;`;

/** Follows SET_UP_DATANODE in its transaction. Reading the view needs the privilege on its function. */
const SERVE_EARLIER = `${READER}
do $$ begin
  if not ${SERVES_EARLIER} then
    create view pg_catalog.pgxc_secret as ${SECRETS};
  end if;
  if to_regrole('pgorbit_monitor') is not null then
    grant select on pg_catalog.pgxc_secret to pgorbit_monitor;
  end if;
end $$;`;

/** Replaces the objects that an earlier release has installed. */
const MEND_EARLIER = `
do $mend$ begin
  if to_regproc('pgxc_read_all') is not null or exists (table pgxc_former_secret) then
    ${SERVE_EARLIER}
  end if;
end $mend$;`;

/** For a superuser, after guardOldTables(). */
const DROP_EARLIER = `
set local client_min_messages = warning;
drop view if exists pg_catalog.pgxc_secret;
drop function if exists pg_catalog.pgxc_read_all, pg_catalog.pgxc_query_for, pg_catalog.pgxc_check_planning;
delete from pg_catalog.pgxc_former_secret;`;

/** An upgraded agent has yet to replace its coordinators, whose transactions get 10 s. */
const GRACE_MS = 60_000;

/**
 * Needed for coordinators up to 0.3.0, which read the secret from pgxc_secret, and the tables of a
 * view with pgxc_read_all(). This class sets a datanode's databases up, with those objects while such
 * coordinators run. pgxc_read_all() plans as a superuser, and concurrent DDL can escape its check, so
 * the objects are dropped when the upgrade is over.
 */
export class DatanodeSetUp {
  /** Whether coordinators of earlier releases run. While that is unknown, their objects neither come nor go. */
  #hasEarlier: boolean | null = null;
  #upgradedAt: number | null = null;
  /** Whether each database has these objects. */
  readonly #servesEarlier = new Map<number, boolean>();

  /** @param agents all of the cluster, or none if they are not known yet */
  observe(agents: readonly HostRelease[], now: number): void {
    const others = lacking(agents, 'full-views');
    if (agents.length > 0 && others.length === 0) {
      this.#upgradedAt ??= now;
      this.#hasEarlier = now - this.#upgradedAt < GRACE_MS ? null : false;
    } else {
      this.#upgradedAt = null;
      this.#hasEarlier = others.some(({ release }) => release !== null) || null;
    }
  }

  /** Whether a database was set up for other releases than those that run now. */
  isOutdated(database: number): boolean {
    return this.#hasEarlier !== null && this.#servesEarlier.get(database) === !this.#hasEarlier;
  }

  /**
   * @param sql a superuser's session in the database with this OID
   * @throws if a table or function stays locked. The next call continues.
   */
  async run(sql: Sql, database: number): Promise<void> {
    await sql.query(
      inBackground(SET_UP_DATANODE + (this.#hasEarlier ? SERVE_EARLIER : MEND_EARLIER)),
    );
    await guardOldTables(sql);
    await guardGtmRows(sql);
    if (this.#hasEarlier === false) await sql.query(inBackground(DROP_EARLIER));
    this.#servesEarlier.set(
      database,
      (await sql.query(`select where ${SERVES_EARLIER}`)).length > 0,
    );
  }
}

/** Needed for datanodes up to 0.3.0, which have no full views: the query for the rows of a part. */
export function fromReadAll({ columns, through }: Part): string | null {
  // The cast to a domain's base type would run the constraints of that type, if it is a domain too.
  const mayCheck = through!.table.columns.some(
    ({ name, lostDomain, type }) =>
      lostDomain && type.includes('.') && columns.some((one) => one.name === name),
  );
  if (mayCheck) return null;
  const list = columns.map(({ name, type }) => `${quoteIdent(name)} ${type}`);
  return `${READ_ALL} select ${list.length > 0 ? '*' : ''} from pg_catalog.pgxc_read_all(${quoteLiteral(through!.all)})
    as part(${list.join(', ') || 'nothing pg_catalog.text'})`;
}

const RETRY_MS = 10_000;

/**
 * Needed for the replicated tables that releases up to 0.2.0 have created: lets stored code read them
 * (pgxc_open_copy()). Only the gtm knows which tables these are, so a datanode's agent can't do this.
 */
export class ReadableCopies {
  readonly #connect: (node: string) => Promise<Backend>;
  readonly #proofs: Proofs;
  /** For each datanode, the last attempt, and performance.now() at which another is due. */
  readonly #attempts = new Map<string, { done: Promise<void>; next: number }>();

  /** @param connect opens a connection to a node in the database, for pgorbit's own account */
  constructor(connect: (node: string) => Promise<Backend>, proofs: Proofs) {
    this.#connect = connect;
    this.#proofs = proofs;
  }

  /** It never fails: while a table is locked or a datanode is not upgraded, the guards go on refusing. */
  async open(tables: Tables, nodes: readonly string[]): Promise<void> {
    for (const node of nodes) {
      if ((this.#attempts.get(node)?.next ?? 0) <= performance.now()) {
        const own = tables.relations.filter(
          (one) => isReplicated(one) && one.distribution!.nodes.includes(node),
        );
        const attempt = { done: Promise.resolve(), next: Infinity };
        attempt.done = this.#openOn(node, own, tables.map).catch(
          () => void (attempt.next = performance.now() + RETRY_MS),
        );
        this.#attempts.set(node, attempt);
      }
      await this.#attempts.get(node)!.done;
    }
  }

  async #openOn(node: string, tables: readonly Relation[], map: number): Promise<void> {
    if (tables.length === 0) return;
    const backend = await this.#connect(node);
    try {
      const proof = (await this.#proofs.for(node, backend)) ?? '';
      await backend.run(
        `set lock_timeout = '500ms'; set ${MAP_SETTING} = '${map}'; set search_path = pg_catalog, pg_temp`,
      );
      // The last query fails if the table has got another distribution meanwhile (datanode.sql.ts).
      for (const oid of tables.map(lookUp))
        await backend.run(
          `${proof}; select pgxc_open_copy(oid) from ${oid} as c;
          select pgxc_guard(substring(pg_get_expr(indpred, indrelid) from '[0-9]+')::int8) from pg_index
          where indexrelid in (select pgxc_guards(array[${oid}::regclass]))`,
        );
    } finally {
      backend.terminate();
    }
  }
}
