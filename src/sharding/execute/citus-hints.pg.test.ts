/** The default engine refuses these statements with a hint to Citus, and Citus executes them. */
import type { Client, DatabaseError } from 'pg';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { describeEngines } from '../testing/engines.ts';
import { TestShards } from '../testing/test-shards.ts';

const trigger = (action: string): string =>
  `create function fire() returns trigger language plpgsql as $$ begin ${action}; return new; end $$;
  create trigger fire before insert on plain for each row execute function fire(); insert into plain values (9)`;

/** With Citus, `spread` is distributed, and `plain` is not. */
const STATEMENTS = [
  "create function f() returns int8 language sql as 'select count(*) from spread'; select f()",
  'do $$ begin update spread set n = 1; end $$',
  'create materialized view m as table spread',
  'merge into spread s using spread o on s.id = o.id when matched then delete',
  'explain (format json) table spread',
  'create publication p for table spread',
  'select * from spread tablesample system (50)',
  trigger('notify changed'),
  trigger('new.id := 1'),
  trigger("new.n := length('--'); new./* key */id := 9"),
  'create rule r as on insert to plain do instead nothing; insert into plain values (9)',
  'create view v as table plain; delete from v',
  'alter table plain add number serial',
  "create sequence s; update plain set n = nextval('s')",
  'with gone as (delete from plain returning id) select count(*) from plain',
  'select from plain a join plain b on a.n = b.id for update',
  'insert into plain values (8), (9) returning (select count(*) from plain)',
];

describeEngines([18], (engine, version) => {
  let shards: TestShards;
  let client: Client;
  beforeAll(async () => {
    shards = await TestShards.start(version, { engine, datanodes: ['dn1', 'dn2'] });
    client = await shards.connect();
    await client.query('create table spread (id int, n int) distribute by hash (id)');
    await client.query('create table plain (id int, n int); insert into plain values (1, 1)');
  });
  afterAll(() => shards?.stop());

  it('refuses a login trigger with either engine', async () => {
    await client.query(
      "create function greet() returns event_trigger language plpgsql as 'begin end'",
    );
    await expect(
      client.query('create event trigger greet on login execute function greet()'),
    ).rejects.toMatchObject({ code: '0A000', message: expect.stringContaining('login triggers') });
  });

  it.each(STATEMENTS)('%s', async (sql) => {
    const error = await client.query(`begin; ${sql}`).then(
      () => null,
      ({ code, message, hint }: DatabaseError) => ({ code, message, hint }),
    );
    await client.query('rollback');
    const hint = /\bplain\b/.test(sql) ? /Citus .* not distributed\.$/ : /Citus supports this\.$/;
    const refusal = {
      code: '0A000',
      message: expect.any(String),
      hint: expect.stringMatching(hint),
    };
    expect(error).toEqual(engine === 'citus' ? null : refusal);
  });
});
