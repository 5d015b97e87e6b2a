create table users (id int primary key, name text, seen timestamptz default now());
create table orders (id int primary key, buyer int references users, total numeric, note json);
create table lines (order_id int references orders, n int, price numeric, primary key (order_id, n));
create table jobs (state text, rank int);
create view revenue as select buyer, sum(total) from orders group by buyer;
create view large as select * from orders where total > 100;
create function rounded(numeric) returns numeric immutable language sql return round($1);

select pgxc_distribute(name::regclass, method::"char", attribute::int2, '{dn1,dn2,dn3}')
from (values ('users', 'R', 0), ('orders', 'H', 1), ('lines', 'H', 1), ('jobs', 'N', 0)) as t(name, method, attribute);
