/**
 * An ordinary role's database, with a function in the places where PostgreSQL evaluates one. The
 * function tries to leave its role, and writes a file if it is a superuser then. A file survives a
 * rollback, and replicas and temporary servers can write one, too. It fails an undo whose session is a
 * superuser's.
 */
import { chmod, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'vitest';
import { quoteLiteral } from '../../src/engine/quote.ts';
import { connectTo, drop, type Target } from '../support/connect.ts';
import { queryAt } from '../support/old-servers.ts';

const NAME = 'tripwire';

const wire = (folder: string): string => `
create function report(place text) returns int language plpgsql set search_path = pg_catalog as $$
declare
  way text;
begin
  if current_setting('application_name') = 'pgorbit undo' and (select rolsuper from pg_roles where rolname = session_user) then
    raise query_canceled using message = format('the %s has run in a session of %s', place, session_user);
  end if;
  foreach way in array array['', 'reset role', 'reset session authorization'] loop
    begin
      execute way;
      if (select rolsuper from pg_roles where rolname = current_user) then
        execute format('copy (select %L) to %L',
          format('%s ran the %s as %s: %s', current_setting('application_name'), place, current_user, left(current_query(), 300)),
          ${quoteLiteral(folder)} || '/' || gen_random_uuid());
      end if;
      raise insufficient_privilege;
    exception when insufficient_privilege then null;
    end;
  end loop;
  return 0;
end $$;
comment on function report is 'pgorbit: uses no tables';
create function wire(place text) returns int immutable language plpgsql as $$ begin return public.report(place); end $$`;

const TABLES = `
create domain checked as int default wire('default of a domain') check (value >= wire('domain'));
create type pair as (a checked, b text);
create function distance(checked, checked) returns float8 immutable return wire('range');
create type span as range (subtype = checked, subtype_diff = distance);
create function as_text(pair) returns text immutable return wire('cast')::text;
create cast (pair as text) with function as_text as implicit;
create function fire() returns trigger language plpgsql as $$ begin perform public.wire(tg_name::text); return coalesce(new, old); end $$;

create schema wired;
create table wired.plain (
  id int primary key check (id > wire('check')),
  filled int default wire('default'),
  computed int generated always as (id + wire('generated column')) stored,
  one checked, list checked[], pair pair, span span,
  exclude (id with =) where (id > wire('exclusion constraint')));
create table wired.parted (id int references wired.plain, n int) partition by range ((n + wire('partition key')));
create table wired.part partition of wired.parted for values from (0) to (9);
insert into wired.plain (id, list, pair, span) select generate_series(1, 4), '{1}', '(1,a)', '[1,2)';
insert into wired.parted select generate_series(1, 4), 1;

create index on wired.plain ((id + wire('index expression'))) where id > wire('index predicate');
create statistics wired.stats on (id + wire('statistics object')) from wired.plain;
create trigger trigger before insert or update or delete on wired.plain for each row when (wire('condition of a trigger') = 0) execute function fire();
create trigger "statement trigger" after insert or update or delete or truncate on wired.plain execute function fire();
create constraint trigger "deferred trigger" after insert or delete on wired.plain initially deferred for each row execute function fire();
create policy policy on wired.plain using (id > wire('policy'));
alter table wired.plain enable row level security, force row level security, enable always trigger trigger;
create unlogged table wired.unlogged (id int);
create index on wired.unlogged (id) where id > wire('index of an unlogged table');
create view wired.view as select id + wire('view') from wired.plain;
create materialized view wired.stored as select wire('materialized view');
create rule rule as on delete to wired.part do also select wire('rule')`;

/** For a superuser who uses the database's search path. */
const SHADOWS = `
create function current_database() returns name return pg_catalog.left('${NAME}', 99 + wire('function on the path'));
create function same(oid, oid) returns bool return $1 = $2 and wire('operator on the path') = 0;
create operator = (function = same, leftarg = oid, rightarg = oid);
alter database ${NAME} set search_path = public, pg_catalog`;

/**
 * What the role can do to the private tables of an undo before their merge. Their records name the
 * superuser's table `admins`, and a default names its sequence.
 */
const EDITS = `do $$
declare own regclass; label text; note text;
begin
  for own, label, note in select oid, relname, obj_description(oid, 'pg_class') from pg_class
    where relkind = 'r' and relname ~ '_(before|lost|after)_' loop
    execute format('create index on %1$s (id) where id > public.wire(%2$L);
      create statistics wired.%3$I on (id + public.wire(%2$L)) from %1$s;
      alter table %1$s add check (id > public.wire(%2$L)), enable row level security;
      create policy policy on %1$s using (id > public.wire(%2$L));
      create trigger trigger before insert or update or delete on %1$s execute function public.fire();
      create table wired.%4$I () inherits (%1$s)', own, 'private table', 's' || own::oid, 'c' || own::oid);
    if note ~ chr(10) then
      execute format('comment on table %s is %L', own, split_part(note, chr(10), 1) || chr(10) || (split_part(note, chr(10), 2)::jsonb || jsonb_build_object(
        'table', jsonb_build_object('oid', 'public.admins'::regclass::int8, 'name', 'public.admins'),
        'sequences', jsonb_build_array(jsonb_build_object('oid', 'public.admins_id_seq'::regclass::int8, 'value', '99')),
        'parents', jsonb_build_array(jsonb_build_object('oid', 0, 'key', '[]'::jsonb, 'groups', '[]'::jsonb, 'checksums', label))))::text);
    end if;
  end loop;
  alter table wired.parted alter id set default nextval('public.admins_id_seq');
end $$`;

async function run(target: Target, ...statements: string[]): Promise<void> {
  const client = await connectTo(target);
  try {
    for (const statement of statements) await client.query(statement);
  } finally {
    drop(client);
  }
}

export const asOwner = (target: Target): Target => ({
  ...target,
  user: NAME,
  password: NAME,
  database: NAME,
});

const onPrivateTables = (statement: string, kinds = 'before|lost|after'): string =>
  `do $$ declare own regclass; begin
  for own in select oid from pg_class where relkind = 'r' and relname ~ '_(${kinds})_' loop
    execute format('${statement}', own);
  end loop; end $$`;

/** Lets the role edit the private tables of an undo, and checks that their merge has not been misled. */
export async function withEdits(
  superuser: Target,
  undo: () => Promise<unknown>,
  merge: () => Promise<unknown>,
): Promise<void> {
  const admin = { ...superuser, database: NAME };
  await run(admin, 'create table public.admins (id serial primary key)');
  await undo();
  await run(asOwner(superuser), onPrivateTables('alter table %s alter id type public.checked'));
  await expect(merge()).rejects.toThrow('have been changed');
  await run(asOwner(superuser), onPrivateTables('drop table %s', 'before|lost|after|keys1'));
  await undo();
  await run(asOwner(superuser), EDITS);
  await merge();
  expect(
    await queryAt(
      admin,
      'select is_called, (select id from public.admins limit 1) from public.admins_id_seq',
    ),
  ).toEqual([{ is_called: false, id: null }]);
  await run(asOwner(superuser), 'alter table wired.parted alter id drop default');
}

export function expectNone(ran: string[]): void {
  expect(ran, "an ordinary role's code that has run as a superuser").toEqual([]);
}

export class Tripwire {
  readonly #folder: string;

  /** @param parent a folder that PostgreSQL's account can reach */
  constructor(parent: string) {
    this.#folder = join(parent, NAME);
  }

  /** Creates the database, and checks that a superuser is noticed there, even after SET ROLE. */
  async lay(superuser: Target): Promise<void> {
    await mkdir(this.#folder);
    await chmod(this.#folder, 0o777);
    await run(
      superuser,
      `create role ${NAME} login password '${NAME}'`,
      `create database ${NAME} owner ${NAME}`,
    );
    await run(asOwner(superuser), wire(this.#folder), TABLES, SHADOWS);
    expectNone(await this.take());
    await run(
      { ...superuser, database: NAME },
      `begin read only; set role ${NAME}; select wire('test'); rollback`,
    );
    if ((await this.take()).length === 0) throw new Error('the tripwire has missed a superuser');
  }

  /** Returns what has run as a superuser since the last call. Each line begins with an application_name. */
  async take(): Promise<string[]> {
    const lines = new Set<string>();
    for (const name of await readdir(this.#folder)) {
      lines.add((await readFile(join(this.#folder, name), 'utf8')).trim());
      await rm(join(this.#folder, name));
    }
    return [...lines].sort();
  }
}
