/**
 * Scripts whose statements have to give the same results on a sharded cluster as on one server.
 * Each line is one request. A line that begins with `!` has to fail on both, and one that begins
 * with `?` is run only on the cluster, which has to refuse it. `<<` is followed by parameters.
 * A comment at the end of a line says where Citus differs from the default engine. Some lines
 * are skipped there: with Citus, the reader of a view needs privileges on its tables, and a permanent
 * object that depends on a temporary one is left to Citus.
 */
import type { ShardingSettings } from '../../model/spec.ts';

/** Returns the lines of a script, with the marks that apply to an engine. */
export const linesFor = (engine: ShardingSettings['engine'], script: string): string[] =>
  script
    .trim()
    .split('\n')
    .flatMap((whole) => {
      const [line = '', citus] = whole.split(' -- Citus ');
      if (engine !== 'citus' || citus === undefined) return line;
      if (citus === 'skips') return [];
      return `${{ refuses: '? ', fails: '! ', accepts: '' }[citus]}${line.replace(/^[!?] /, '')}`;
    });

const TABLES = `
create table t (id int primary key, v int, name text) distribute by hash (id)
insert into t select i, i % 7, 'n' || i from generate_series(1, 40) i
create table r (id int primary key, label char(5), at timestamptz default now()) distribute by replication
insert into r values (1, 'one'), (2, 'tw' || 'o')`;

export const SCRIPTS: Record<string, string> = {
  transactions: `${TABLES}
begin; delete from t
rollback
select count(*) from t
! delete from t where id < 5; commit; delete from t; select 1 / 0
select count(*) from t
begin
set transaction isolation level repeatable read, read only
select count(*), current_setting('transaction_isolation') from t where id = 7
with b as materialized (table t) select a.id from t a join b on a.v = b.id
commit and chain
! delete from t where id = 7
! select 1
commit
begin; savepoint a; delete from t where id = 8; savepoint b; delete from t where id = 9; release b
! insert into t values (10), (100), (101)
rollback to a; delete from t where id = 11; commit
set default_transaction_isolation = 'repeatable read'
update t set v = 9 where id = 12 returning current_setting('transaction_isolation') -- Citus refuses
table t`,

  'settings and privileges': `${TABLES}
create role tenant login; grant usage on schema script to tenant; grant select, insert on t to tenant
alter table t enable row level security; create policy own on t using (v = current_setting('app.v')::int)
create view labels as select label from r; create view odd as select id from t where id % 2 = 1; grant select on labels, odd to tenant
create table g (id int generated always as identity, v int); grant insert on g to tenant
begin; select count(*) from t; set local role tenant
select set_config($1, $2, true) << ["app.v", "3"]
select id from t
savepoint bulk
insert into t select i, 3 from generate_series(100, 1200) i -- Citus refuses
rollback to bulk; insert into t values (100, 3), (101, 3)
savepoint a; set local app.v = 4; select count(*) from t; rollback to a; select count(*) from t
select count(*) from labels, odd -- Citus skips
insert into g (v) values (1), (2)
commit
select count(*) from t
set session authorization tenant
! select * from r
! delete from t
reset session authorization
table g
! insert into g values (5, 5)`,

  queries: `${TABLES}
select a.*, count(*) from t a join t b on b.v = a.id group by a.id -- Citus refuses
select v::text, id from t order by v desc, id limit 3 offset 2
select id::float(10) from t where id = 0
select id from t where id = - -5 or false
select id from t where id = - -5
select id from t where id = 1e1
select name from t where name = $1 or v = $2 << ["n1", 3]
select id, rank() over (partition by v order by id) from only t
select count(*) from t a cross join t b left join t c on c.id = a.id and c.id = b.id -- Citus refuses
select b.id, count(*) from t a left join t b on b.id = a.id and b.v = 1 group by 1 -- Citus refuses
select b.id, count(*) from t a left join t b on b.id = a.id and b.v = 1 where b.id is not null group by 1
with j as materialized (select b.id from t a left join t b on b.id = a.id and b.v = 1) select id, count(*) from j group by 1
select a.id, b.id, count(*) from t a left join t b on b.id = a.id and b.v = 1 group by 1, 2
select id from t where v = 3 for update of t -- Citus refuses
select row_to_json(a) from t a join t b on a.v = b.id -- Citus refuses
create table big as select i, repeat(E'"x\\\\\\t\\n\\r', 20) || i as pad, array[i, null] as list from generate_series(1, 4000) i
select count(distinct pad), md5(string_agg(pad || list::text, '' order by i)) from big
begin read only; select md5(string_agg(pad || list::text, '' order by i)) from big; commit
prepare p(numeric) as select id / $1 from t where id < 3
execute p(2)
declare c cursor with hold for select id from t order by 1
fetch 2 from c
! select nothing from t
create table times as select id, to_timestamp(id * 5000) as at from t distribute by hash (id)
set timezone = 'America/Lima'
select extract(hour from at), count(*) from times group by 1
select at::text from times where id = 3
begin; savepoint a; set timezone = 'Asia/Tokyo'; select max(at::text) from times; rollback to a; select max(at::text) from times; commit
set datestyle = sql; set timezone = 'Asia/Shanghai'; set extra_float_digits = -3
create table exact as select id, 1 / 3::float8 as f, timestamptz '2026-01-01' as at from t -- Citus refuses
select max(f) = 1 / 3::float8, extract(epoch from max(at)) from exact; select max(at::text) from exact -- Citus refuses`,

  changes: `${TABLES}
create table s (id serial primary key, code varchar(3), n numeric(4,1) default 1.25)
insert into s (code) values ('a'), ('b'), ('c'), ('d'), ('e') returning id, code /* in order */
insert into s default values returning *
! insert into s (code) values ('a'), ('toolong')
with q as (select id + 30 as id from t) insert into t (id) select id from q on conflict (id) do update set id = excluded.id, v = -1 returning id, v
with gone as (delete from t where v = 2 returning id) insert into s (id) select id + 100 from gone
with new as (insert into s (id) values (500), (501) returning id) select sum(id) from new
update t set name = s.code from s where s.id = t.v
update r set at = now(), label = (select max(name) from t) where id = 1
create table k (code varchar(2) primary key); insert into k values ('ab   '), ('cd  '), ('ef '), (007)
select (select code from k where code = 'ab'); select * from k where code = 'cd'; select * from k where code = '7'
table t; table s; select id, label from r
? insert into t values (1) on conflict (id) do update set id = 1000
update r set label = left(random()::text, 4) -- Citus refuses
? with gone as (delete from t returning id) select count(*) from t
? alter table t add n serial
alter table r add drawn float8 default random() -- Citus refuses
create table words (w text) distribute by hash (w)
? create unique index on words (w bpchar_ops)
create unique index on words (w text_pattern_ops)`,

  'temporary objects': `${TABLES}
create temp table x as select id, v from t where v < 2
create index on x (id); alter table x add w int; analyze x
insert into x select id, v from t where v = 3
update x set w = t.id from t where t.id = x.v
delete from t using x where x.id = t.id and x.v = 3
create view mixed as select w, name from x join t using (id)
table mixed
select * into kept from x
? create function lasting() returns int8 language sql return (select count(*) from x) -- Citus skips
? create policy lasting on t using (id in (select id from x)) -- Citus skips
drop table x, r cascade
table kept`,

  'functions and triggers': `${TABLES}
create function twice(t int) returns int language plpgsql as 'begin return t * 2; end'
select twice(id) from t
create function total() returns bigint language sql as 'select count(*) from t'
create function login() returns text language sql as $$ select set_config('app.who', max(name), false) from t $$; set app.who = 'n1'
? select login() -- Citus accepts
select id from t where name = current_setting('app.who')
create view hidden as select total()
? table hidden -- Citus accepts
? do $$ begin delete from t; end $$ -- Citus accepts
create function dynamic() returns int language plpgsql as $$ declare n int; begin execute 'select 1' into n; return n; end $$
? select dynamic() -- Citus accepts
comment on function dynamic is 'pgorbit: uses no tables'
select dynamic()
create function stamp() returns trigger language plpgsql as $$ begin new.name := 'changed'; return new; end $$
create trigger stamp before update on t for each row execute function stamp() -- Citus refuses
update t set v = 1 where v = 2 returning *
create or replace function stamp() returns trigger language plpgsql as $$ begin new.id := -new.id; return new; end $$
? update t set v = 1 -- Citus accepts
create or replace function stamp() returns trigger language plpgsql as $$ begin delete from r; return new; end $$
? update t set v = 1 where id = 1 -- Citus accepts
truncate t; create trigger emptied after truncate on t execute function stamp() -- Citus refuses
? truncate t -- Citus accepts`,

  'the order and the count of inserted rows': `
create table numbered (id serial primary key, name text, note json) distribute by hash (id)
insert into numbered (name) values ('a'), ('b'), ('c'), ('d'), ('e'), ('f') returning * /* in order */
insert into numbered (name) values ($1), ($2), ($3), ($4) returning name, name /* in order */ << ["g", "h", "i", "j"]
insert into numbered values (26, 'k'), (25, 'l'), (24, 'm'), (23, 'n'), (22, 'o') returning name /* in order */
insert into numbered values (4, 'p'), (30, 'q'), (2, 'r'), (1, 's') on conflict (id) do update set name = excluded.name returning id /* in order */
! insert into numbered values (40, 't'), (41, 'u'), (1, 'v') returning id
create table pairs (tenant int, n int) /* (1), (2) returning */ distribute by hash (tenant)
! insert into pairs values (1, 1), (2, 2) returning n n n
insert into pairs values (1, 3), (1, 1), (1, 2) returning n /* in order */
insert into numbered select generate_series(1, 10) on conflict do nothing
insert into numbered select generate_series(1, 10) on conflict do nothing
insert into numbered (id) select id + 1 from numbered on conflict do nothing
select id, name from numbered`,

  migrations: `
create table users (name text, id int not null, email text); create table posts (id int primary key, author int)
insert into users select 'u' || i, i, 'e' || i from generate_series(1, 20) i
insert into posts select i, 1 + i % 20 from generate_series(1, 50) i
alter table users add primary key (id)
do $$ begin alter table posts add foreign key (author) references users on delete cascade; exception when duplicate_object then null; end $$
create unique index on users (email)
! insert into users values ('x', 21, 'e1')
! insert into posts values (51, 21)
do $$ begin create type mood as enum ('sad', 'glad'); end $$
begin; alter table posts add mood mood default 'glad'; alter table posts rename author to writer; select max(mood), max(writer) from posts; commit
alter table posts alter id type text using 'p' || id
select * from posts where id = 'p1'; select * from posts where id = 'p2'; select * from posts where id = 'p3'
delete from users where id < 10
create index concurrently on posts (writer)
! create unique index concurrently on posts (writer)
create table log (id int, day int) partition by range (day); create table log1 (day int, id int)
insert into log1 select i, i * 3 from generate_series(1, 9) i
alter table log attach partition log1 for values from (0) to (10)
select * from log where id = 3; select * from log where id = 6; select * from log where id = 9
create table tree (id int primary key, parent int references tree); insert into tree values (1, null), (2, 1), (3, 2)
table posts; table tree`,
};
