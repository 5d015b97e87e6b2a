/** Data with everything that a copy of a primary may get wrong. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { installViews } from '../../../members/postgres/views/install.ts';
import { giveTo } from '../../../system/os-user.ts';
import type { TestPrimary } from './primary.ts';

/** @param outside whether the second tablespace is outside the data directory */
export async function fill(primary: TestPrimary, outside: boolean): Promise<void> {
  const location = outside ? join(primary.top, 'far') : '';
  if (outside) await mkdir(location).then(() => giveTo(location, primary.instance.account.user));
  await installViews((database) => primary.connect(database));
  await primary.sql(
    "create tablespace near location ''",
    `create tablespace far location '${location}'`,
    'create table orders (id serial primary key using index tablespace far, note text) tablespace near',
    'create unlogged table cache (id serial primary key, note text) tablespace far',
    'create role reader',
    'grant usage on schema pgorbit to reader',
    'grant select on pgorbit.members to reader',
    'create view terms as select current_term from polar_dma_member_status',
    "alter system set work_mem = '7MB'",
    'select pg_reload_conf()',
  );
  await write(primary);
}

export const write = (primary: TestPrimary): Promise<unknown> =>
  primary.sql(
    'insert into orders (note) select md5(n::text) from generate_series(1, 1000) n',
    'insert into cache (note) select md5(n::text) from generate_series(1, 100) n',
    "select nextval('orders_id_seq')",
  );

export const contentsOf = (primary: TestPrimary): Promise<unknown> =>
  primary.sql(
    'set enable_seqscan = off',
    `select (select md5(string_agg(id || note, '' order by id)) from orders where id > 0) as orders,
       (select md5(string_agg(id || note, '' order by id)) from cache where id > 0) as cache,
       (select json_agg(last_value order by sequencename) from pg_sequences) as sequences,
       (select count(*) from terms) as terms,
       has_table_privilege('reader', 'pgorbit.members', 'select') as reads,
       current_setting('work_mem') as altered`,
  );
