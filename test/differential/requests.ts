/** Generates the requests of a session. They mean the same for each of its three copies. */
import {
  bind,
  call,
  close,
  describePortal,
  describeStatement,
  execute,
  FLUSH,
  parse,
  SYNC,
} from '../../src/router/testing/raw-session.ts';
import { message } from '../../src/wire/buffer.ts';

export type Random = (below: number) => number;
export const pick = <T>(random: Random, choices: readonly T[]): T =>
  choices[random(choices.length)]!;

/** What a difference in the answer to a statement would show. */
export type Rule =
  | 'lost transaction'
  | 'prepared statement'
  | 'login'
  | 'state'
  | 'split'
  | 'migration';

/** `WHO` in a text stands for the rows of a copy, and `KEY` for a lock of its endpoint. */
export interface Statement {
  text: string;
  rule?: Rule;
  /** `sets`: a setting. `ties`: what ties the session to its server, or may be lost with it. */
  effect?: 'sets' | 'ties';
  /** A read-only transaction on a replica refuses it. */
  needsPrimary?: true;
}

export interface Turn {
  statements: Statement[];
  /** The messages for a copy. */
  messages(fill: (text: string) => Buffer): Buffer[];
  /** Whether the server is lost during the turn. */
  dies?: true;
}

export const SCHEMA = `
  create table log (who int, n int); create index on log (who);
  create table shape (who int, a bigint);
  create procedure add(who int) language sql as 'insert into log values (who, 3)';
  create procedure add_twice(who int) language plpgsql as
    'begin insert into log values (who, 4); commit; insert into log values (who, 5); end';
  create function become(who text) returns text language sql as $$ select set_config('app.c', who, false) $$;
  create function take(key int) returns bool language sql as 'select pg_try_advisory_xact_lock(key)';
  create function die() returns void language plpgsql security definer as $$ begin
    if current_setting('application_name') = 'direct' then raise using errcode = 'LOST0'; end if;
    perform pg_terminate_backend(pg_backend_pid()), pg_sleep(10); end $$;
  create extension pg_trgm;
  create function put(k text, v text) returns void language plpgsql as
    $$ begin execute concat_ws(' ', 'SET', 'app.' || k, '=', quote_literal(v)); end $$;
  create function run(sql text) returns void language plpgsql as 'begin execute sql; end';
  create function quoted(v text) returns void language plpgsql as
    $$ begin execute format('set app.c = %L', v); end $$;
  create table switch (v text, is_local bool);
  create function flip() returns trigger language plpgsql as
    $$ begin perform set_config('app.c', new.v, new.is_local); return null; end $$;
  create trigger flip before insert on switch for each row execute function flip();
  create view lowered as select set_limit(0.25);
  create table jobs as select generate_series(0, 2) as id;
  create function claimed(jobs) returns bool language sql as 'select take($1.id)';
  create view claims as select j.id, j.claimed from jobs j;
  create operator ! (function = take, rightarg = int);
  create domain lock as int check (take(value));
  create type ticket as (id int);
  create function valid(ticket) returns bool language sql stable as 'select take($1.id)';
  create cast (ticket as bool) with function valid as implicit;
  create function scratch() returns void language plpgsql as
    'begin create temp table w as select 1; drop table w; end';
  grant all on log, shape, switch, lowered, jobs, claims to public`;

/** What a sharded cluster refuses or does differently, as its reference says. */
export const NOT_SHARDED = /\b(?:die|add|add_twice|put|run|quoted|scratch)\(|plpgsql\.mine/;

const all = (texts: string[], more: Omit<Statement, 'text'> = {}): Statement[] =>
  texts.map((text) => ({ text, ...more }));

const custom = (name: string): string => `md5(nullif(current_setting('app.${name}', true), ''))`;
export const SHOW_STATE: Statement = {
  text: `select current_user, current_setting('work_mem'), current_setting('lock_timeout'),
    timestamptz '2000-01-01 00:00Z', show_limit(), current_setting('temp_buffers'), ${['a', 'b', 'c'].map(custom).join(', ')}`,
  rule: 'state',
};
export const WRITE: Statement = { text: 'insert into log values (WHO, 1)' };
const READS = [
  SHOW_STATE,
  SHOW_STATE,
  ...all(['select count(*), sum(n) from log where who = WHO', 'select 1', 'select 1/0']),
  ...all(
    [
      "select current_setting('transaction_read_only')",
      'select a from shape where who = WHO order by 1',
    ],
    { rule: 'split' },
  ),
  ...all(['select txid_current() > 0'], { rule: 'split', needsPrimary: true }),
];
const WRITES = [
  WRITE,
  ...all([
    'call add(WHO)',
    'with w as (insert into log values (WHO, 2) returning n) select n from w',
  ]),
];
const CONTROL = all([
  'begin',
  'begin read only',
  'begin read only',
  'start transaction isolation level repeatable read, read only',
  'commit',
  'commit',
  'rollback',
  'commit and chain',
  'savepoint a',
  'rollback to a',
  'release a',
]);
/** These are sent alone. */
const ALONE = all(['call add_twice(WHO)']).concat(all(['discard all'], { effect: 'sets' }));
const UUIDS = Array.from({ length: 600 }, (_, i) => `0-0-0-0-${i}`).join();
const SETTINGS = [
  ...all(
    [
      "set work_mem = '5MB'",
      "set time zone 'Asia/Tokyo'",
      "set local lock_timeout = '9s'",
      'reset work_mem',
      'reset all',
      'set role other',
      'set role none',
      "set app.a = 'José'",
      String.raw`SET "App".A TO E'a\\b'`,
    ],
    { effect: 'sets' },
  ),
  ...all(
    [
      `select length(set_config('app.b', '${UUIDS}', false))`,
      `set app.b = 'long' /* ${'-'.repeat(70_000)} */`,
      "do 'begin set app.b = ''do''; end'",
      "select quoted('q')",
      "insert into switch values ('trigger', false)",
      "insert into switch values ('local', true)",
      'select set_limit(0.5)',
      'table lowered',
      "update pg_settings set setting = '6MB' where name = 'work_mem'",
    ],
    { effect: 'ties' },
  ),
];
const TIES = [
  ...all(
    [
      "select become('x')",
      "select put('c', 'dynamic')",
      "select run('set app.b = given')",
      'select scratch()',
      "select set_config('app' || '.c', 'computed', false)",
      'create temp table if not exists mine as select 1',
      'declare held cursor with hold for select generate_series(1, 3)',
      'prepare made as select 7',
      'listen news',
    ],
    { effect: 'ties', needsPrimary: true },
  ),
  ...all(
    [
      'select pg_try_advisory_lock(KEY)',
      'select take(KEY)',
      'select j.claimed from jobs j where id = KEY',
      'select (KEY::int8).pg_try_advisory_lock',
      'select claimed from claims where id = KEY',
      'select ! KEY',
      'select lock(KEY) >= 0',
      'select 1 where row(KEY)::ticket',
    ],
    {
      effect: 'ties',
      needsPrimary: true,
      rule: 'split',
    },
  ),
  ...all(['table mine', 'fetch held', 'execute made', 'select pg_listening_channels()'], {
    rule: 'state',
  }),
];
/** A new server process accepts these, but not one that has used temporary tables or PL/pgSQL. */
export const FIRST = all(["set temp_buffers = '9MB'", "set plpgsql.mine = 'x'"], {
  effect: 'sets',
  rule: 'state',
});
const PREPARED = all(
  [
    'insert into shape values (WHO, $1) returning a',
    'insert into shape values (WHO, $1)',
    'select a from shape where who = WHO and a <> $1 order by 1',
  ],
  { rule: 'prepared statement' },
);
export const BINARY_250 = Buffer.from('00000000000000fa', 'hex');

type Piece = (fill: (text: string) => Buffer) => Buffer[];
const parsed = (name: string, text: Buffer): Buffer =>
  message('P', Buffer.from(`${name}\0`), text, Buffer.alloc(3));

export const simple = (...statements: Statement[]): Turn => ({
  statements,
  messages: (fill) => [
    message('Q', fill(statements.map(({ text }) => text).join('; ')), Buffer.alloc(1)),
  ],
});

const run =
  ({ text }: Statement): Piece =>
  (fill) => [parsed('', fill(text)), bind(''), describePortal(), execute()];

export const extended = (...statements: Statement[]): Turn => ({
  statements,
  messages: (fill) => [...statements.flatMap((one) => run(one)(fill)), SYNC],
});

/** Several requests that are sent together. */
const together = (turns: Turn[]): Turn => ({
  statements: turns.flatMap(({ statements }) => statements),
  messages: (fill) => turns.flatMap((turn) => turn.messages(fill)),
});

/**
 * @param mayTie whether the session may use what ties it to its server
 * @param calm see RunOptions
 */
export function drawTurn(random: Random, mayTie: boolean, isInBlock: boolean, calm: number): Turn {
  const some = <T>(make: () => T): T[] => Array.from({ length: pick(random, [1, 1, 2, 3]) }, make);
  const form = (statements: Statement[]): Turn => pick(random, [simple, extended])(...statements);
  const kinds = [
    READS,
    READS,
    READS,
    WRITES,
    CONTROL,
    CONTROL,
    SETTINGS,
    ...(mayTie ? [TIES, TIES] : []),
  ];
  const request = (): Turn =>
    random(5) === 0 ? drawPrepared(random) : form(some(() => pick(random, pick(random, kinds))));
  const chance = random(100);
  if (chance < 2 && random(calm) === 0) {
    const [before, after] = [0, 1].map(() => some(() => pick(random, [WRITE, READS[2]!])));
    return {
      ...form([...before!.slice(1), { text: 'select die()' }, ...after!.slice(1)]),
      dies: true,
    };
  }
  if (chance < 6) return form([pick(random, ALONE)]);
  if (chance < 8 && !isInBlock) {
    const [set, reset] = all(
      ["set default_transaction_isolation = 'serializable'", 'reset default_transaction_isolation'],
      { effect: 'sets' },
    );
    return together(
      [set!, { text: 'select 1', rule: 'split' } as const, reset!].map((one) => simple(one)),
    );
  }
  return chance < 25 ? together([request(), ...some(request)]) : request();
}

function drawPrepared(random: Random): Turn {
  const name = pick(random, ['s', 's', 'u']);
  const statement = pick(random, PREPARED);
  const define: Piece = (fill) => [parsed(name, fill(statement.text)), describeStatement(name)];
  const value = pick(random, ['7', BINARY_250]);
  const use: Piece = () => [call(name, [value])];
  const pieces = pick<Piece[]>(random, [
    [define],
    [define, use],
    [define, () => [FLUSH], use],
    [() => [close(name)], define, use],
    [use],
    [use],
    [() => [bind(name, [value], 'p'), describePortal('p'), execute('p')]],
    [() => [describeStatement(name)]],
    [() => [parse(name, 'select $1 from nowhere')]],
  ]);
  return {
    statements: [statement],
    messages: (fill) => [...pieces.flatMap((one) => one(fill)), SYNC],
  };
}
