/**
 * A migration from another session, while statements are prepared, waiting or running. Each statement
 * has rows of its own, so only its order with the migration decides what it answers and stores.
 */
import {
  bind,
  describePortal,
  execute,
  parse,
  SYNC,
  type RawSession,
} from '../../src/router/testing/raw-session.ts';
import { FIRST_USER_OID } from '../../src/sharding/catalog/definitions.sql.ts';
import { query } from '../../src/wire/frontend.ts';
import { Difference, withoutPrelude } from './copies.ts';
import { BINARY_250, pick, type Random } from './requests.ts';
import type { Stage } from './stage.ts';

const COLUMNS = 'id int, k int, a bigint, e mood, n bigint, at timestamptz default now()';
const setUp = (method: string, view: string): string[] => [
  'drop table if exists gate, m, copied, spread, former cascade',
  'drop type if exists mood, feeling; drop sequence if exists numbers',
  "create type mood as enum ('sad', 'glad'); create type feeling as enum ('glad', 'sad'); create sequence numbers start 1000",
  'create table gate (open bool) distribute by replication',
  `create table m (${COLUMNS}) distribute by ${method}`,
  `create table copied (${COLUMNS}) distribute by replication`,
  `create table spread (${COLUMNS}) distribute by hash (k)`,
  'insert into gate values (true)',
  ...['m', 'copied', 'spread'].map(
    (table, i) => `insert into ${table} select i, i + 1, ${i}, 'sad' from generate_series(1, 9) i`,
  ),
  `create view v as ${view}`,
];
const VIEWS = [
  'select id from copied where id < 9',
  'select id from spread where id < 8',
  'select k as id from spread where id < 7',
  'select max(id) as id from spread where id < 6',
];
const MIGRATIONS = [
  'alter table m alter a type float8',
  'alter table m alter a type numeric(9, 2)',
  'alter table m alter e type feeling using e::text::feeling',
  'alter table m alter e type text',
  "alter table m alter n set default nextval('numbers')",
  "alter table m alter at set default '2001-01-01Z'",
  'alter table m alter at drop default',
  'alter table m add extra int default 7',
  'alter table m drop a',
  'alter table m drop a; alter table m add a text',
  'alter table m rename a to x; alter table m rename n to a; alter table m rename x to n',
  'alter table m rename to former; alter table copied rename to m',
  'alter table m rename to former; alter table spread rename to m',
  ...VIEWS.map((view) => `create or replace view v as ${view}`),
];
/** `#` stands for the first digits of the statement's own keys. */
const STATEMENTS: [text: string, value?: string | Buffer][] = [
  ['insert into m (id, k, a) values (#0, #1, $1)', BINARY_250],
  ['insert into m (id, k, a) values (#0, #1, $1), (#2, #3, 5), (#4, #5, 5) ', BINARY_250],
  ['insert into m (id, k, e) values (#0, #1, $1)', 'glad'],
  ['insert into m values (#0, #1, 5) returning a'],
  ['insert into m (id, k) values (#0, #1), (#2, #3), (#4, #5)'],
  ['insert into m (id, k) select #0 + i, i from generate_series(1, 4) i'],
  ['update m set n = n where id = $1 returning a', '3'],
  ['select a from m where id = $1', '2'],
  ['select k from m where id = 4 and e < $1', 'glad'],
  ['select a, n from m where id < 4 order by id'],
  ['select sum(a) from m where id < 10'],
  ['select * from m where id < 0'],
  [
    "with y as materialized (select id from m where id = 5) select to_jsonb(x) - 'at' from m x join y on x.k = y.id and x.id < 10",
  ],
  ['select count(*), sum(id) from gate, v'],
  ['select id from gate, v where id = $1', '5'],
];
const SESSIONS = 4;

/** When the statements run: `waiting` for the migration's locks, or `racing` with it. */
type Timing = 'before' | 'after' | 'waiting' | 'racing';

interface Actor {
  text: string;
  prepare: Buffer[];
  run: Buffer[];
}

function drawActor(random: Random, index: number): Actor {
  const [template, value] = pick(random, STATEMENTS);
  const text = template.replaceAll('#', String(10 + index));
  const form = pick(random, ['prepared', 'unnamed', value === undefined ? 'simple' : 'prepared']);
  const values =
    value === undefined ? [] : [form === 'unnamed' && value === BINARY_250 ? '250' : value];
  const name = form === 'prepared' ? 's' : '';
  const use = [bind(name, values), ...pick(random, [[], [describePortal()]]), execute(), SYNC];
  const isInBlock = random(4) === 0;
  const run = form === 'simple' ? [query(text)] : name === '' ? [parse(name, text), ...use] : use;
  // A statement that has run is known to a datanode, too.
  const trial = pick(random, [[], [query('begin'), ...run, query('rollback')]]);
  return {
    text: `${form}${trial.length > 0 ? ', tried' : ''}${isInBlock ? ', in a block' : ''}: ${text}`,
    prepare: [...(name === '' ? [] : [parse(name, text), SYNC]), ...trial],
    run: isInBlock ? [query('begin'), ...run, query('commit')] : run,
  };
}

interface Scene {
  schema: string[];
  migration: string;
  actors: Actor[];
}

/** Returns for each actor its answer and its rows, and then what has to hold for the whole table. */
async function play(
  stage: Stage,
  isDirect: boolean,
  { schema, migration, actors }: Scene,
  timing: Timing,
): Promise<string[]> {
  const sessions: RawSession[] = [];
  try {
    for (let i = 0; i <= actors.length; i += 1) {
      sessions.push(await stage.logIn(stage.endpoints[isDirect ? 0 : 1 + (i % 2)]!));
      await sessions[i]!.ask(query('set search_path = moving; set client_min_messages = error'));
    }
    const ask = async (sql: string): Promise<string> => {
      const answer = await sessions
        .at(-1)!
        .ask(query(isDirect ? sql.replace(/ distribute by .*/, '') : sql));
      if (answer.endsWith('40P01 [I]')) return ask(sql);
      if (/(?<!\S)\d\w{4} \[.]$/.test(answer)) throw new Difference('migration', [sql, answer]);
      return answer;
    };
    const act = async (i: number): Promise<string> => {
      const answer = await sessions[i]!.ask(...actors[i]!.run);
      // Exception: DDL can deadlock with a statement for several datanodes.
      return timing === 'racing' && answer.includes('40P01') ? act(i) : answer;
    };
    for (const sql of schema) await ask(sql);
    for (const [i, { prepare }] of actors.entries()) await sessions[i]!.ask(...prepare);
    if (timing === 'after') await ask(migration);
    if (timing === 'waiting') await ask('begin; lock gate, m');
    const racing = timing === 'racing' ? ask(migration) : null;
    const running: Promise<string>[] = [];
    for (const i of actors.keys()) {
      const waiting = await stage.waiting();
      const state = { hasEnded: false };
      running.push(act(i).finally(() => (state.hasEnded = true)));
      if (timing === 'waiting') while (!state.hasEnded && (await stage.waiting()) <= waiting);
    }
    if (timing === 'waiting') await ask(`${migration}; commit`);
    const [answers] = await Promise.all([Promise.all(running), racing]);
    if (timing === 'before') await ask(migration);
    const results: string[] = [];
    for (const [i, answer] of answers.entries()) {
      const first = (10 + i) * 10;
      const rows =
        await ask(`select to_jsonb(m) - 'at' - 'n', least(n, 1000), n is null, at > '2002-01-01' from m where id between ${first} and ${first + 9} order by id;
        select id from m where id = ${first}; select id from m where k = ${first + 1}`);
      results.push(
        `${withoutPrelude(answer)} ${rows.replaceAll(/T:\S* /g, '')}`.replaceAll(
          /(?<==)\d+/g,
          (oid) => String(Math.min(Number(oid), FIRST_USER_OID)),
        ),
      );
    }
    await ask('insert into m (id, k) values (0, 0)');
    return [...results, await ask('select count(n) - count(distinct n) from m where n >= 1000')];
  } finally {
    for (const session of sessions) await stage.logOut(session, 'nothing');
  }
}

/** @throws Difference */
export async function migrate(stage: Stage, random: Random): Promise<void> {
  const [method, view] = [
    pick(random, ['hash (id)', 'hash (id)', 'replication']),
    pick(random, VIEWS),
  ];
  const migration = pick(random, MIGRATIONS);
  const actors = Array.from({ length: SESSIONS }, (_, i) => drawActor(random, i));
  const scene = { schema: setUp(method, view), migration, actors };
  const timing = pick<Timing>(random, ['after', 'waiting', 'waiting', 'racing']);
  const allowed: string[][] = [];
  for (const one of timing === 'racing' ? (['before', 'after'] as const) : [timing])
    allowed.push(await play(stage, true, scene, one));
  for (const [i, result] of (await play(stage, false, scene, timing)).entries())
    if (!allowed.some((results) => results[i] === result))
      throw new Difference('migration', [
        `  m is distributed by ${method}, and v is ${view}`,
        `  ${timing}: ${migration}`,
        `  ${actors[i]?.text ?? 'repeated values of the sequence'}`,
        ...allowed.map((results) => `direct: ${results[i]}`),
        `sharded: ${result}`,
      ]);
}
