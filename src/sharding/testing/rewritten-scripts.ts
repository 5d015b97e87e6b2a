/**
 * Scripts whose statements a coordinator rewrites, one on each line. A statement that has to fail ends
 * with its SQLSTATE as a comment. The replicated tables are called r, r2 and so on.
 */
const TABLES = `
  create table r (k int primary key, v text) distribute by replication
  create table t (id int primary key, k int references r, v text) distribute by modulo (id)
  insert into r values (1, 'one'), (2, 'two'), (3, 'three')
  insert into t select i, i % 2 + 1, 'a' from generate_series(1, 6) i`;

const marked = (head: string, body: string, language = 'plpgsql'): string =>
  `create ${head} language ${language} as $$ ${body} $$; comment on ${head.split('(')[0]} is 'pgorbit: uses no tables'`;

const trigger = (table: string, action: string): string =>
  `create or replace function fill() returns trigger language plpgsql as $$ begin ${action}; return new; end $$
  create or replace trigger fill before insert or update on ${table} for each row execute function fill()`;

const withColumnGrants = (distribution: string): string => `
  create table t (id int primary key, v text, made timestamptz default now(), n int generated always as identity, who text default current_user, rest int) distribute by ${distribution}
  grant insert (id, v), select (id, v, n), update (v) on t to reader; set role reader
  begin
  insert into t (id, v) values (1, 'a'), (2, default), (3, 'c'), (4, 'd'), (5, 'e') returning id, t.n
  insert into t values (6)
  insert into t select i, 'x' from generate_series(7, 12) i returning n
  insert into t select generate_series(100, 1200)
  insert into t as mine values (1, 'z'), (13, 'y') on conflict (id) do update set v = mine.v || excluded.v returning v
  reset role
  select count(*), sum(n * id), who from t where made = now() group by who
  commit
  set role reader
  insert into t (id, made) values (20, now()), (21, now()) -- 42501
  insert into t values (20, 'a', default), (21, 'b', default) -- 42501
  insert into t (id, rest) select 20, 1 where false -- 42501
  insert into t values (20), (21) returning made -- 42501
  reset role; alter table t enable row level security; create policy small on t using (id < 30 and who = current_user); set role reader
  insert into t values (22), (23) returning id
  insert into t values (24), (31) -- 42501`;

const NAMESAKES = `
  set client_min_messages = warning; drop schema if exists live, gone, kept cascade; create schema live; create schema gone; create schema kept
  create table live.p (id int primary key, mail text) distribute by modulo (id)
  create table gone.p (n int primary key, mail text) distribute by modulo (n)
  create table kept.p (k int primary key, mail text) distribute by replication
  insert into live.p select i, 'm' || i from generate_series(1, 10) i
  insert into gone.p select i - 7, 'm' || i from generate_series(8, 14) i
  insert into kept.p values (1, 'm2'), (2, 'm9'), (3, 'none')`;
const IS_GONE = 'exists (select from gone.p where gone.p.mail = live.p.mail)';

export const REWRITTEN: Record<string, string> = {
  'queries of tables that have the same name': `${NAMESAKES}
    select p.id, live.p.*, row_to_json(p), p::text from live.p where ${IS_GONE}
    select * from only (live.p) join gone.p * on gone.p.mail = live.p.mail
    select * from live.p, gone.p where id = 1
    select * from live.p join gone.p on id = n
    select * from live.p join gone.p on id = n order by id limit 2 for update of p
    select count(*) as p from live.p, kept.p order by p
    select j.* from (live.p join gone.p using (mail)) j
    select live.p.mail, count(*) from live.p, gone.p group by live.p.id
    select id from live.p where ${IS_GONE} union all select gone.p.n from gone.p
    select id, x.* from live.p, lateral (select p.n from gone.p where p.mail = live.p.mail) x
    select id, (select count(*) from live.p where live.p.id < 3) from live.p
    create view v as select id from live.p where ${IS_GONE}
    select public.v.id from v
    create table made as select id from live.p where ${IS_GONE}
    table made
    select p.mail from live.p, gone.p -- 42P09
    select live.p.id from live.p, gone.p p -- 42712
    delete from live.p where other.live.p.id > 0 and ${IS_GONE} -- 0A000
    select p from live.p, (select 1) x where ${IS_GONE} -- 0A000`,
  'aliases that hide a table': `${NAMESAKES}
    select id from live.p where exists (select from gone.p p where p.mail = live.p.mail)
    select id from live.p where exists (select from live.p p where p.id = live.p.id + 7)
    select id from live.p where exists (select from (select 3 as id) p where p.id = live.p.id)
    select id from live.p where exists (select from generate_series(1, 2) p(id) where p.id = live.p.id)
    with p as (select 4 as id) select id from live.p where exists (select from p where p.id = live.p.id)
    select id, (select count(*) from live.p, gone.p a join gone.p b on p.id = 1) from live.p
    select id, (select max(x.mail) from gone.p, (select p.mail, live.p.id) x where gone.p.mail > live.p.mail) from live.p
    delete from live.p where exists (select from live.p p where p.id = live.p.id + 7) returning id
    set search_path = live
    with p as (select 4 as id) delete from p where exists (select from p where p.id = live.p.id) returning id
    with p as (select 5 as id) update p set mail = 'x' where id in (table p) returning id
    with p as (select 50 as id) insert into p table p
    table p`,
  'changes of tables that have the same name': `${NAMESAKES}
    update live.p set mail = p.mail where ${IS_GONE} returning live.p.id, p.*
    update live.p set mail = gone.p.mail from gone.p where gone.p.n = live.p.id + 6 returning *
    update kept.p set mail = 'x' where exists (select from gone.p where gone.p.mail = kept.p.mail) returning k
    delete from live.p where gone.p.mail > '' -- 42P01
    delete from live.p where ${IS_GONE} returning id
    delete from live.p where exists (select from kept.p where kept.p.mail = live.p.mail) returning id
    insert into live.p select n + 20, mail from gone.p where not exists (select from live.p where live.p.mail = gone.p.mail)
    insert into live.p values (3, 'a'), (4, 'b') on conflict (id) do update set mail = (select max(mail) from kept.p where kept.p.mail < live.p.mail)
    delete from gone.p using live.p where id = 21 and gone.p.mail = live.p.mail returning n
    with old as (delete from live.p where id > 24 and ${IS_GONE} returning id) table old
    table live.p
    table kept.p`,
  'INSERT with privileges on columns of a distributed table': withColumnGrants('hash (id)'),
  'INSERT with privileges on columns of a replicated table': withColumnGrants('replication'),
  'INSERT with privileges on columns, and a serial key or clauses that need the table': `
    create table t (id int primary key, made date default current_date) distribute by hash (id)
    create table u (id serial primary key, v text, tags text[] default array[null, now()::date::text]) distribute by hash (id)
    grant insert (id), select on t to reader; grant insert (v) on u to reader; grant usage on u_id_seq to reader; set role reader
    insert into t values (1), (2), (3) on conflict on constraint t_pkey do nothing returning xmax = 0
    insert into u (v) values ('a'), ('b'), ('c'), ('d')
    insert into u default values
    reset role; select id, v, tags[1], cardinality(tags) from u`,
  'INSERT with privileges on columns of a table that is partitioned by a default': `
    create table t (id int, gone int, at timestamptz default now(), twice int generated always as (id * 2) stored, who text) partition by range (at) distribute by hash (id)
    create table rest partition of t default; alter table t drop gone
    ${trigger('t', 'new.who := current_user')}
    grant insert (id), select (twice, who) on t to reader; set role reader
    insert into public.t values (1), (2), (3) returning twice, who
    with added as (insert into t (id) select twice from t returning twice) select sum(twice) from added
    prepare one(int) as insert into t values ($1)
    begin isolation level repeatable read; execute one(7); execute one(8); commit`,
  'queries with privileges on columns': `${TABLES}
    grant select (k), update (v) on t to reader; grant select on r to reader; set role reader
    select r.v, rank() over (order by t.k) from t join r on r.k = t.k
    select t.v, rank() over (order by t.k) from t -- 42501
    select k from t order by k limit 4 for update
    select k from t order by k desc limit 2 offset 2 for update skip locked
    reset role; revoke all on t from reader; grant select on t to reader; set role reader
    select from t where k > 9 limit 1 for update -- 42501`,
  'changes of a replicated table under row security': `${TABLES}
    alter table r enable row level security; grant all on r to reader
    create policy s on r for select using (v = 'one'); create policy u on r for update using (k < 3) with check (v <> 'no'); create policy d on r for delete using (k > 2)
    create policy i on r for insert with check (k < 9); set role reader
    update r set v = 'no' -- 42501
    update r set v = 'z' where k = 1 -- 42501
    update r set v = 'z'
    insert into r values (4, 'hidden'), (5, 'hidden')
    insert into r values (9) -- 42501
    delete from r`,
  'changes of replicated tables by a role that cannot read them': `
    create type mood as enum ('a', 'b')
    create table r (k mood primary key, v text, who text) distribute by replication
    create table r2 (v text, who text) distribute by replication
    ${trigger('r', 'new.v := lower(new.v); new.who := current_user')}
    create trigger fill before update on r2 for each row execute function fill()
    insert into r values ('a'); insert into r2 values ('x'), ('x')
    grant update (v), insert (k), delete on r to reader; grant update (v), delete on r2 to reader; set role reader
    insert into r values ('b')
    update r set v = 'B'; update r2 set v = 'C'
    update r set v = v -- 42501
    update r set who = 'x' -- 42501
    reset role; table r2; set role reader; delete from r2`,
  'changes that reach tables on which the role has no rights': `
    create table r (k int primary key, v text) distribute by replication
    create schema closed; create table closed.child () inherits (r)
    create table r2 (id int primary key, k int references r on update cascade, v text) distribute by replication
    ${trigger('r2', "new.v := 'to ' || new.k")}
    insert into r values (1); insert into closed.child values (1); insert into r2 values (1, 1)
    grant all on r to reader; set role reader
    update r set k = 2
    reset role; table r; drop schema closed cascade`,
  'a foreign key that fires the trigger of a replicated table without a key': `${TABLES}
    create table r2 (k int references r on update cascade on delete set null, v text) distribute by replication
    ${trigger('r2', "new.v := 'to ' || new.k")}
    insert into r2 values (3), (3)
    grant all on r to reader; set role reader; update r set k = 4 where k = 3; reset role
    ${trigger('r2', 'new.v := random()')}
    update r set v = 'other'
    delete from r where k = 4 -- 0A000`,
  ...Object.fromEntries(
    ['primary key', 'unique'].map((key) => [
      `a referenced row that changes its partition (${key})`,
      `create table r (id int, k int, ${key} (id, k)) partition by list (k) distribute by replication
      create table one partition of r for values in (1, 3)
      create table two (k int not null, id int not null); alter table r attach partition two for values in (2)
      create table r2 (id int, k int, foreign key (id, k) references r (id, k) on update cascade) distribute by replication
      create table t (n int, id int, k int, foreign key (id, k) references r (id, k) on update cascade on delete cascade) distribute by modulo (n)
      insert into r values (1, 1), (2, 1), (3, 2); insert into r2 table r; insert into t select n, r.* from r, generate_series(1, 3) n
      update r set k = 2 where id = 1
      grant update on r to reader; set role reader; update r set k = 3; reset role
      update r set k = id
      table t`,
    ]),
  ),
  'functions that use replicated tables': `${TABLES}
    ${marked('function name_of(a int) returns text stable', 'begin return (select v from r where k = a); end')}
    ${marked('function names() returns setof text stable', 'select v from r', 'sql')}
    ${marked('function changes() returns text', "update r set v = 'x' returning v", 'sql')}
    ${marked('function locks() returns text', 'select v from r for update', 'sql')}
    ${marked('function fill() returns trigger', 'begin select v into new.v from r where k = new.k; return new; end')}
    update t set v = name_of(k) returning v
    select name_of(k), n from t, names() n where t.id = 2
    create trigger fill before insert on t for each row execute function fill()
    insert into t values (7, 3), (8, 3) returning v
    create table r2 (k int primary key, v text check (name_of(k) is not null), at timestamptz default now()) partition by range (k) distribute by replication
    create table rest partition of r2 default; create trigger fill before insert on r2 for each row execute function fill()
    insert into r2 values (1, null, null), (2, null, null)
    create table twin (like r including all) distribute by hash (k)
    alter table t add at timestamptz default now()
    begin; insert into t values (9, 1, name_of(2)) returning v; commit
    select changes() from t where id = 1 -- 0A000
    select locks() from t where id = 1 -- 0A000
    select name_of(1) -- 0A000`,
  'procedures and DO blocks that end transactions': `${TABLES}
    create temp table log (n int)
    create procedure p(inout total int) language plpgsql as $$ begin for i in 1..4 loop insert into log values (i); if i % 2 = 0 then commit; else rollback; end if; end loop; total := sum(n) from log; end $$
    call p(0)
    do $$ declare n int; begin call p(n); end $$
    do $$ begin insert into log values (7); commit and chain; insert into log values (8); perform 1 / 0; end $$ -- 22012
    do $$ begin set timezone = 'Asia/Tokyo'; commit; end $$
    select current_setting('timezone') from t where id = 1
    select 1; call p(0) -- 2D000
    ${marked('procedure reads()', 'begin insert into log select count(*) from t; commit; end')}
    call reads() -- 0A000
    ${marked('procedure runs(code text)', 'begin execute code; commit; end')}
    call runs('insert into log values (9)')
    call runs('insert into r values (9)') -- 0A000
    table log`,
  'deferred triggers of temporary tables': `${TABLES}
    create temp table mine (n int)
    ${marked('function f() returns trigger', "begin if new.n = 9 then perform from t; end if; if sum(n) <> 0 from mine then raise 'unbalanced'; end if; return null; end")}
    create constraint trigger f after insert on mine initially deferred for each row execute function f()
    begin; insert into mine values (1); delete from t where id = 1; insert into mine values (-1); commit
    insert into mine values (1); delete from t -- P0001
    insert into mine values (9), (-9) -- 0A000
    insert into mine values (9), (-9); set constraints all immediate -- 0A000
    insert into mine values (2), (-2); set constraints all immediate
    table mine; table t`,
  'the type of a copied row': `${TABLES}
    create function kind(t) returns text return 'row'; create function kind(anyelement) returns text language sql as $$ select 'any' $$
    select kind(t), pg_typeof(t) from t where id = 1
    select to_json(t), kind(id), pg_typeof(t.id), rank() over (order by id) from t
    select pg_typeof(t), rank() over (order by id) from t -- 0A000
    select kind(x.*), rank() over (order by id) from t x -- 0A000`,
  'a domain with a constraint that is NOT VALID': `${TABLES}
    create domain d as int; create table u (id int, x d); insert into u values (1, 1), (2, 2), (3, -1)
    create function kind(d) returns text return 'domain'; create function kind(int) returns text return 'integer'
    alter domain d add check (value > 0) not valid
    select t.k::d, x::d, pg_typeof(x), kind(x) from t join u on x = k where u.id < 3
    select count(distinct x) from u
    select kind(x), rank() over (order by id) from u -- 0A000
    select x::d, rank() over (order by id) from u -- 0A000`,
  'subqueries that lock rows': `${TABLES}
    update t set v = 'b' where exists (select from r where r.k = t.k and r.v = 'one' for share) returning id
    update t set v = (select v from r where r.k = t.k for update nowait) where id = 1 returning v
    begin; select nextval(null)
    delete from t using r where r.k = t.k and id > 5 and r.k in (select k from r for key share)
    select (select v from r where k = t.k for update skip locked) from t where id = 2
    select * from r a where exists (select from r where k = a.k + 1 for no key update of r)
    select * from r, (select k from t where id = 1 for update) s
    with one as (select 1 as k) select * from (select r.* from r join one using (k) for update of r) s
    insert into t values (9, (select k from r where v = 'three' for share)) returning k
    with held as (select k from r for share), gone as (delete from t where id = 9 and k in (table held) returning ctid) select count(*) from gone, r where false -- 0A000
    rollback
    with gone as (delete from t where id > 4 returning ctid) select count(*) from gone`,
  'joins and limits that lock rows': `${TABLES}
    create view open as select id, k from t where v = 'a'; create view named as select id, r.v from t join r on r.k = t.k
    select id from t join r on r.k = t.k order by id limit 1 for update skip locked
    select * from t join r on r.k = t.k for update nowait
    select * from t join r using (k) where t.id = 2 for share of r skip locked for update of t
    select id, now()::date is null from t, r where r.k = t.k order by 1 limit 2 offset 1 for update
    select id from open order by id limit 2 for update skip locked
    select * from named order by id limit 2 for update skip locked
    select id from t order by id limit least(1 + 1, 5) for update skip locked
    select id from t order by id limit all for update skip locked
    select * from (table r) s order by k limit 1 for update skip locked`,
  'locks with LIMIT on a table with children': `
    create table t (id int primary key, v int); create table child () inherits (t)
    insert into t select i, i from generate_series(1, 6) i; insert into child select i / 2, i + 100 from generate_series(1, 12) i
    select * from t order by v limit 3 for update
    select * from t order by v desc limit 4 for update skip locked
    delete from t where (id, v) in (select id, v from t order by v limit 3 for update skip locked) returning v`,
  'the names of now() and its relatives': `${TABLES}
    begin
    select count(*) from t, now() where now.now > '2020-01-01'
    select count(n), count("current_date"), max(ordinality) from t, pg_catalog.now() n, current_date with ordinality
    select * from rows from (generate_series(1, 2), now(), cast(localtimestamp(0) as date)) where false
    update t set v = 'b' from now() where now = now()
    delete from t using transaction_timestamp() where id = 1 and transaction_timestamp = now()
    select distinct now()::date, (now()), case when k > 0 then null else now() end, now()::time with time zone from t where k > 5 order by now()::date
    select now()::date, 1 current_date from t where k > 5 for update
    do 'begin alter table t add at timestamptz default now(); end'
    select count(*) from t where at = now()
    commit`,
  'grouping sets beside a primary key': `
    create table c (id int primary key, name text, born date); create table s (id int primary key, c int, yr int, name text)
    insert into c values (1, 'a', '2000-01-01'), (2, 'b', '2001-01-01'); insert into s select i, i % 2 + 1, i / 4, 'x' from generate_series(1, 6) i
    select c.id, c.name, born, yr, count(*) from c join s on s.c = c.id group by c.id, rollup (c.name, yr)
    select c.id, count(*) from c join s on s.c = c.id group by c.id, rollup (c.name) having grouping(c.name) = 1
    select c.*, count(*) from c join s on s.c = c.id group by c.id, cube (2, 3)
    select c.name, born from c join s on s.c = c.id group by c.id, rollup (c.name::text, date(born))
    select (c).name, c.name from c join s on s.c = c.id group by c.id, rollup ((c).name)
    select c::text, c.name from c join s on s.c = c.id group by c.id, rollup (c)
    begin read only
    select c.name as n, born, yr from c join s on s.c = c.id group by c.id, grouping sets ((n, yr), rollup (2), ())
    select c.name, s.name, upper(c.name) from c join s on s.c = c.id group by c.id, rollup (s.name, upper(c.name))
    commit
    create table child () inherits (c); insert into child values (1, 'z')
    select c.id, count(*), max(c.name) from c join s on s.c = c.id group by c.id
    select c.name, count(*) from only c join s on s.c = c.id group by c.id
    update child set name = 'a', born = '2000-01-01'
    select c.*, upper(c.name), count(born) from c join s on s.c = c.id group by c.id having born is not null order by born
    select name, born from (values ('a'), ('none')) x(name) left join c using (name) group by c.id, x.name
    select c.id, c.name from c join s on s.c = c.id group by 1, 2`,
  'grouping sets beside a key whose table has a column that is only joined': `
    create table a (id int primary key, k int); create table b (id int primary key, k int, v int)
    insert into a select i, i % 3 from generate_series(1, 12) i; insert into b select i + 3, 9 - i, i from generate_series(1, 12) i
    select a.id, rank() over (order by a.k), count(*) from a join b on a.k = b.k group by b.id, rollup (a.id, a.k)
    select a.id, rank() over (order by a.k), sum(b.k), v from a join b on a.k = b.k group by b.id, rollup (a.id, a.k)
    begin read only
    select b.*, sum(v) over (), a.id from a join b on a.k = b.k group by b.id, rollup (a.id)
    select to_json(b), a.id from a join b on a.k = b.k group by b.id, rollup (a.id)
    select (select sum(b.k + n) from generate_series(1, 2) n), sum(v) over () from a join b on a.k = b.k group by b.id, rollup (a.id)
    commit`,
  'GROUP BY a key beside columns that have no equality': `
    create domain doc as json; create table u (id int primary key, prefs json, body doc, route jsonpath, spots point[]); create table p (n int primary key, owner int, v text)
    insert into u values (1, '{"a":  1}', '[]', '$.a', '{"(1,2)"}'), (2, null, '{}', '$', null); insert into p select i, i % 2 + 1 from generate_series(1, 5) i
    select u.*, count(*) from u join p on owner = u.id group by u.id
    select to_json(u), (select prefs) from u join p on owner = u.id group by u.id
    select prefs ->> 'a', count(*) from u join p on owner = u.id group by u.id, rollup (prefs ->> 'a')
    begin read only
    select u.*, count(*) from u join p on owner = u.id group by u.id order by 1
    select * from u join p on owner = u.id group by u.id, n
    select prefs::text, json_build_object('b', u.body), json_agg(prefs), spots[1] from u join p on owner = id group by id having route is not null order by prefs ->> 'a'
    select distinct prefs ->> 'a' as a, body::text from u join p on owner = id group by id, a
    commit
    update p set v = s.prefs from (select id, prefs, count(*) from u join p on owner = id group by id) s where s.id = owner returning n, v`,
  'comparisons of system columns': `${TABLES}
    delete from t where ctid = '(0,1)' -- 0A000
    update t set v = 'b' where id < 5 and ctid::text in ('(0,1)', '(0,2)') -- 0A000
    update t o set v = case o.ctid when '(0,1)' then 'b' end -- 0A000
    delete from t where (ctid, k) = ('(0,1)', 1) or id = 1 -- 0A000
    delete from t using (values ('(0,1)'::tid)) x(place) where ctid = place -- 0A000
    delete from t where xmin = '750' -- 0A000
    with gone as (delete from t where ctid = any ('{"(0,1)"}') returning id) table gone -- 0A000
    select id from t where ctid > '(0,1)' order by ctid limit 2 -- 0A000
    select id from t where ctid = '(0,1)' for update -- 0A000
    select t.id from t join t o on o.id = t.id where t.ctid = '(0,1)' -- 0A000
    insert into t select id + 10 from t where ctid = '(0,1)' -- 0A000
    declare c cursor with hold for select id from t where ctid = '(0,1)' -- 0A000
    update t set v = 'c' where id = 1 and ctid = '(0,1)' returning id
    with one as (update t set v = 'd' where id = 2 and xmin <> '5' returning id) table one
    update t set v = 'e' from (values (3, '5'::xid), (4, '5')) x(id, seen) where t.id = x.id and t.xmin <> x.seen
    delete from t where (id, ctid) in ((1, '(9,9)'), (2, '(9,9)')) or id = 3 and ctid = '(9,9)'
    delete from t a using t b where a.id = b.id and a.ctid < b.ctid
    select id from t where ctid between '(0,0)' and '(4294967295,0)' and ctid is not null
    update t set k = k where tableoid = 't'::regclass and tableoid::regclass::text = 't'
    select count(distinct ctid) from t -- 0A000
    select count(*) from t group by xmin -- 0A000
    select distinct ctid::text as place from t -- 0A000
    select tableoid::regclass, count(*) from t group by tableoid -- 0A000
    select max(tableoid)::regclass from t -- 0A000
    delete from t where ctid::text like '%,1)' -- 0A000
    with x as (update t set k = k returning ctid as place) select count(distinct place) from x -- 0A000
    select tableoid::regclass::text, count(ctid) from t group by 1
    select id, count(*) from t group by id, ctid
    create view placed as select id, ctid as place, tableoid as source from t
    create view firsts as select id from t where ctid = '(0,1)'
    select id from placed where place = '(0,1)' -- 0A000
    select count(*) from placed a join placed b on a.place = b.place -- 0A000
    select count(*) from placed a join placed b using (place) -- 0A000
    select count(distinct p) from (table placed) s (i, p) -- 0A000
    select source::regclass, rank() over (order by id) from placed -- 0A000
    table firsts -- 0A000
    select count(*) from (select distinct * from placed) s
    select count(*) from placed group by rollup ((id, place))
    select count(*) from placed group by rollup (place, id) -- 0A000
    select count(*) from placed a join placed b using (id, place)
    select id, source::regclass from placed where place is not null order by id
    select id from placed where id = 1 and place <> '(9,9)'
    create view box as select id, k as xmin from t
    select t.id from box join t on t.id = box.id where xmin > 1
    insert into t values (1), (20) on conflict (id) do update set v = 'f' where t.xmin <> '5' returning id, xmax = 0`,
  'system columns as fields, in functions and beside replicated rows': `${TABLES}
    delete from t where (t).ctid = '(0,1)' -- 0A000
    select id from t o where (o.*).ctid = '(0,1)' -- 0A000
    delete from t where ctid(t) = '(0,1)' -- 0A000
    select count(distinct (t).ctid) from t -- 0A000
    delete from t where array_position('{"(0,1)"}'::tid[], ctid) is not null -- 0A000
    delete from t where strpos(ctid::text, ',1)') > 0 -- 0A000
    delete from t where '{"(0,1)": 1}'::jsonb -> ctid::text is not null -- 0A000
    select id from (select id, strpos(ctid::text, ',1)') as n from t) s where n > 0 -- 0A000
    delete from t using r where t.ctid = r.ctid -- 0A000
    update t set k = k where id in (1, 2) and (t).tableoid = 't'::regclass and (t).ctid is not null
    select id from t where id = 1 and strpos((t).ctid::text, ',') > 0
    select id, length(ctid::text || 'x') is null from t where id = 1
    select count(ctid::text) from t where xmin::text::bigint > 0
    create type extent as (xmin int, xmax int); create table shape (id int, shape extent, bounds extent)
    insert into shape select i, (i, 9)::extent, (i, 9)::extent from generate_series(1, 6) i
    select id from shape where (shape).xmin > 2 and (bounds).xmin < 6`,
  'EXECUTE after a change of definitions': `${TABLES}
    prepare one (int, text) as select $1, $2, * from t where id = $1; prepare many (int) as select $1, * from t
    prepare put (int) as insert into t (id) values ($1), ($1 + 1) returning *
    execute one (1, null)
    execute many (1)
    alter table t add z int
    execute one (1, 'a') -- 0A000
    execute many (1) -- 0A000
    execute put (20) -- 0A000
    create table made as execute many (1) -- 0A000
    alter table t drop z
    execute put (20)
    deallocate all`,
  'SET with a list of columns': `${TABLES}
    update t set (k, v) = (select max(k), count(*) from t o where o.k = t.k) returning *
    update t set (v, k) = row((select min(id) from t), default) where id > 4 returning *
    update t set (k, v) = (select k, v from r where k = 3) where id = 1 returning *
    update r set (v, k) = (select count(*), r.k from public.t where public.t.k = r.k and now() is not null)
    insert into t values (1), (2) on conflict (id) do update set (k, v) = (select * from r where k = 2) returning *`,
  'a comment like those of coordinators, and array_nulls': `${TABLES}
    /* pgorbit apply */ update r set v = 'x'
    /* pgorbit test */ select v from t where id = 1
    set array_nulls = off
    select '{NULL}'::text[] from t where id = 1
    select null from t order by id -- 0A000`,
};
