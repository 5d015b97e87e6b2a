/**
 * A prepared statement means the same on every server connection. Each script runs in two sessions,
 * once directly and once through a router with a single connection, which thus changes hands, or
 * through two coordinators.
 */
import { Client } from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { EVERYTHING } from '../src/system/testing/long-tests.ts';
import { SEED, seeded } from '../src/system/testing/random.ts';
import { suiteVersions, type TestPostgres } from '../src/wal/testing/postgres.ts';
import { query as q } from '../src/wire/frontend.ts';
import {
  bind,
  call,
  close,
  describePortal,
  describeStatement,
  execute,
  extended as x,
  parse,
  RawSession,
  SYNC,
} from '../src/router/testing/raw-session.ts';
import { failure, TestRouter } from '../src/router/testing/test-router.ts';
import { quickPassword, serverForRouter } from '../src/router/testing/test-server.ts';
import { withoutPrelude } from './differential/copies.ts';
import { describeEngines } from '../src/sharding/testing/engines.ts';
import { TestShards } from '../src/sharding/testing/test-shards.ts';

/** Which session sends these messages together. It is outside a transaction afterwards. */
type Turn = [session: 0 | 1, ...messages: Buffer[]];

const INT8 = 20;
const BINARY_250 = Buffer.from('00000000000000fa', 'hex');
const READ = 'select * from t';
const WRITE = 'insert into t values ($1)';
const FAIL = x('select 1/0');
const SETUP = `drop schema if exists ann, other cascade; create schema ann; create schema other;
  create table t (a bigint); insert into t values (100);
  create table other.t (a text); insert into other.t values ('other')`;
const TO_FLOAT = q('alter table t alter a type float8');
/** The second session removes the first one's statements from the connection. */
const EVICT: Turn = [1, q('discard all')];

interface Proxy {
  /** That of the first session, and that of the second if it differs. */
  ports: number[];
  stop(): Promise<void>;
}

describe.each(suiteVersions(18))('through a router on PostgreSQL %i', (version) =>
  declareTests('router', version, async ({ port }) => {
    const primary = { member: 'n1', host: '127.0.0.1', port };
    const router = await TestRouter.start({ primary, replicas: [] }, { connections: 1 });
    return { ports: [router.port], stop: () => router.stop() };
  }),
);

describeEngines(suiteVersions(18), (engine, version) =>
  declareTests(engine, version, async () => {
    const shards = await TestShards.start(version, { engine, isShared: true });
    await (await shards.connect()).query(`alter role ann ${quickPassword("ann's")}`);
    const ports = [shards.port, await shards.addCoordinator({ isShared: true })];
    return { ports, stop: () => shards.stop() };
  }),
);

function declareTests(
  kind: 'router' | 'postgres' | 'citus',
  version: number,
  start: (server: TestPostgres) => Promise<Proxy>,
): void {
  let server: TestPostgres;
  let proxy: Proxy;
  const isRouter = kind === 'router';
  /** Leaves out what docs/reference/sharding.md lists as a difference. */
  const applying = <T extends [string, ...unknown[]]>(cases: T[]): T[] =>
    cases.filter(
      ([name]) => isRouter || !/^(?:EXECUTE|PREPARE)|function$|^unnamed and run/.test(name),
    );

  beforeAll(async () => {
    server = await serverForRouter(version);
    proxy = await start(server);
  });
  afterAll(async () => {
    await proxy?.stop();
    await server?.destroy();
  });

  const connect = async (port: number): Promise<Client> => {
    const client = new Client({
      host: '127.0.0.1',
      port,
      user: 'ann',
      password: "ann's",
      database: 'postgres',
    });
    await client.connect();
    onTestFinished(() => client.end());
    return client;
  };
  const play = async (ports: number[], turns: Turn[]): Promise<string[]> => {
    const sessions = [
      await RawSession.open(ports[0]!),
      await RawSession.open(ports.at(-1)!),
    ] as const;
    try {
      expect(await sessions[1].ask(q(SETUP))).toMatch(/INSERT_0_1 \[I]$/);
      // A distribution column could not change its type, and several datanodes would shuffle the rows.
      if (!isRouter && ports === proxy.ports)
        expect(await sessions[1].ask(q('alter table t distribute by replication'))).toBe(
          'ALTER_TABLE [I]',
        );
      const answers: string[] = [];
      for (const [who, ...messages] of turns) answers.push(await sessions[who].ask(...messages));
      // PostgreSQL describes the parameters even if the rest of the description fails.
      return answers.map((answer) => answer.replaceAll(/t:\S* (?=\d\w{4})/g, ''));
    } finally {
      for (const session of sessions) session.end();
    }
  };
  /** Returns the answers to the last turn. */
  const compare = async (turns: Turn[]): Promise<string> => {
    const direct = await play([server.port], turns);
    expect(await play(proxy.ports, turns)).toEqual(direct);
    return direct.at(-1)!;
  };

  it.each(
    applying<[string, string, Buffer[]]>([
      ['described', 's', [parse('s', WRITE), describeStatement('s')]],
      ['not described', 's', [parse('s', WRITE)]],
      ['declared as unknown', 's', [parse('s', WRITE, [0])]],
      ['unnamed', '', [parse('', WRITE), describeStatement('')]],
      [
        'unnamed and run',
        '',
        [parse('', WRITE), bind('', [BINARY_250]), describePortal(), execute()],
      ],
    ]),
  )('keeps the parameter types of a statement that is %s', async (_, name, prepare) => {
    const last = await compare([
      [0, ...prepare, SYNC],
      [1, TO_FLOAT, q('delete from t')],
      EVICT,
      [0, call(name, [BINARY_250]), describeStatement(name), SYNC, q(READ)],
    ]);
    expect(last).toContain('(250)');
  });

  it('keeps an inferred parameter type beside a declared one', async () => {
    const last = await compare([
      [0, parse('s', 'insert into t values ($1), ($2)', [INT8]), SYNC],
      [1, TO_FLOAT, q('delete from t')],
      EVICT,
      [0, call('s', [BINARY_250, BINARY_250]), SYNC, q(READ)],
    ]);
    expect(last).toContain('(250) (250)');
  });

  const RETURNING = 'insert into t values (1) returning *';
  it.each(
    applying<[string, Buffer[], Buffer[]]>([
      ['Bind', [parse('s', READ)], [call('s'), SYNC]],
      ['Describe', [parse('s', READ)], [describeStatement('s'), SYNC]],
      ['a write', [parse('s', RETURNING)], [call('s'), SYNC, call('s'), SYNC]],
      ['a pipeline', [parse('s', READ)], [x(RETURNING), call('s'), x(RETURNING), SYNC]],
      ['a transaction', [parse('s', READ)], [q('begin'), call('s'), SYNC, q(READ), q('commit')]],
      ['EXECUTE', [parse('s', RETURNING)], [q('execute s')]],
      ['the unnamed statement', [parse('', READ), call('')], [call(''), SYNC]],
      ['a described portal', [parse('', READ), bind(''), describePortal()], [call(''), SYNC]],
    ]),
  )('refuses a changed result type in %s', async (_, prepare, use) => {
    const last = await compare([[0, ...prepare, SYNC], [1, TO_FLOAT], EVICT, [0, ...use, q(READ)]]);
    expect(last).toContain('0A000');
  });

  it.each([READ, RETURNING])('refuses a changed precision of a result: %s', async (sql) => {
    const last = await compare([
      [1, q('alter table t add n numeric(5, 2)')],
      [0, parse('s', sql), SYNC],
      [1, q('alter table t alter n type numeric(9, 4)')],
      EVICT,
      [0, call('s'), SYNC, call('s'), SYNC, describeStatement('s'), SYNC],
    ]);
    expect(last).toBe('0A000 [I] 0A000 [I] 0A000 [I]');
  });

  it('gives the error by which drivers know that they have to prepare again', async () => {
    const [one, two] = [await connect(proxy.ports[0]!), await connect(proxy.ports.at(-1)!)];
    const read = { name: 's', text: 'table changing' };
    await two.query('create table changing (a int)');
    await one.query(read);
    await two.query('alter table changing add b int');
    await two.query('discard all');
    await expect(one.query(read)).rejects.toMatchObject({ routine: 'RevalidateCachedQuery' });
    await two.query('alter table changing drop b');
    expect(await failure(one.query(read))).toBeUndefined();
  });

  it('reports a setting that a rollback restores in the middle of a request', async () => {
    const session = await RawSession.open(proxy.ports[0]!);
    onTestFinished(() => session.end());
    await session.ask(q("set time zone 'UTC'"), q("begin; set time zone 'Asia/Tokyo'"));
    await session.ask(q('rollback; select 1'));
    expect(session.parameters.get('TimeZone')).toBe('UTC');
  });

  const LONG = 'n'.repeat(63);
  const S: Turn = [0, parse('s', READ), SYNC];
  const USE: Turn = [0, call('s'), SYNC];
  const prepareBoth = (text: string, between: Buffer): Turn[] => [
    [0, parse('s', text), SYNC],
    [1, between, parse('s', text), SYNC],
    [0, call('s'), SYNC],
    [1, call('s'), SYNC],
    [0, call('s'), SYNC],
    [1, call('s'), SYNC],
  ];
  it.each(
    applying<[string, Turn[], string]>([
      [
        'an equal statement from before a migration',
        prepareBoth(READ, q('alter table t add b int')),
        '(100,)',
      ],
      [
        'an equal statement with another search_path',
        prepareBoth(READ, q('set search_path = other')),
        '(other)',
      ],
      [
        'an equal statement with another time zone',
        prepareBoth(
          "select extract(epoch from '1970-01-01'::timestamptz)::int",
          q("set timezone = 'Etc/GMT+1'"),
        ),
        '(3600)',
      ],
      [
        'an equal statement with a time zone that was set in its pipeline',
        prepareBoth(
          "select extract(epoch from '1970-01-01'::timestamptz)::int",
          x("set timezone = 'Etc/GMT+1'"),
        ),
        '(3600)',
      ],
      [
        'a change that a row description does not show',
        [
          [1, q('create domain d as bigint')],
          [0, parse('s', READ), SYNC],
          [1, q('alter table t alter a type d'), parse('s', READ), SYNC],
          [0, q('select')],
          [1, call('s'), SYNC],
        ],
        '(100)',
      ],
      ['a table that was recreated', [S, [1, q(SETUP)], EVICT, USE], '(100)'],
      ['a table that was dropped', [S, [1, q('drop table t')], EVICT, USE], '42P01'],
      [
        'EXECUTE for a table that was dropped',
        [S, [1, q('drop table t')], EVICT, USE, [0, q('execute s')]],
        '42P01',
      ],
      [
        'types that were recreated',
        [
          [
            0,
            q("create type e as enum ('a'); alter table t add b e"),
            parse('s', READ),
            parse('p', 'select $1::e::text'),
            SYNC,
          ],
          [1, q("drop type e cascade; create type e as enum ('a'); alter table t add b e")],
          EVICT,
          [0, call('p', ['a']), SYNC, call('s'), SYNC],
        ],
        '0A000',
      ],
      [
        'Describe of a statement without a result in a failed transaction',
        [
          [0, parse('s', WRITE), SYNC],
          EVICT,
          [0, q('begin; select 1/0'), describeStatement('s'), SYNC, q('rollback')],
          [0, call('s', [BINARY_250]), SYNC, q(READ)],
        ],
        '(250)',
      ],
      [
        'EXECUTE of a statement without a result in a failed transaction',
        [
          [0, parse('s', WRITE), SYNC],
          EVICT,
          [0, q('begin; select 1/0'), q('execute s(1)'), q('rollback'), q(READ)],
        ],
        '(100)',
      ],
      ['a Close that is skipped', [S, [0, FAIL, close('s'), SYNC], EVICT, USE], '(100)'],
      [
        "a skipped Close of another session's statement",
        [S, [1, parse('s', 'select 2'), SYNC], [0, FAIL, close('s'), SYNC, call('s'), SYNC]],
        '(100)',
      ],
      [
        'a Parse that is skipped',
        [S, [1, FAIL, parse('s', 'select 2'), SYNC, call('s'), SYNC]],
        '26000',
      ],
      [
        'a duplicate name',
        [S, EVICT, [0, x(READ), parse('s', 'select 2'), SYNC], EVICT, USE],
        '(100)',
      ],
      ...['deallocate s', 'deallocate all', 'discard all'].flatMap(
        (text): [string, Turn[], string][] => [
          [
            `a refused ${text}`,
            [S, [0, q('begin; select 1/0'), q(text), q('rollback')], EVICT, USE],
            '(100)',
          ],
          [
            `a skipped ${text}`,
            [S, [0, q(`select 1/0; ${text}`), FAIL, x(text), SYNC], EVICT, USE],
            '(100)',
          ],
          [text, [S, EVICT, [0, q(text)], EVICT, USE], '26000'],
        ],
      ),
      [
        'several DEALLOCATE statements',
        [
          S,
          [0, parse('all', READ), parse('u', READ), SYNC],
          EVICT,
          [0, q('deallocate "all"; deallocate u')],
          EVICT,
          [0, call('u'), SYNC],
          USE,
        ],
        '(100)',
      ],
      [
        "DEALLOCATE in another session's function",
        [
          [
            1,
            q(
              "create function f() returns void language plpgsql as $$ begin execute 'deallocate all'; end $$",
            ),
          ],
          S,
          [1, q('select f()')],
          USE,
        ],
        '(100)',
      ],
      [
        'EXECUTE of a restored statement',
        [S, EVICT, [0, q('execute s'), x('execute s'), SYNC]],
        '(100)',
      ],
      [
        'PREPARE with a name that is taken',
        [S, EVICT, [0, q('prepare s as select 2')], USE],
        '(100)',
      ],
      [
        "PREPARE with another session's name",
        [S, [1, q('prepare s as select 2'), call('s'), SYNC, q('deallocate s')], USE],
        '(100)',
      ],
      [
        'names that differ after 63 bytes',
        [
          [0, parse(`${LONG}a`, READ), SYNC],
          [1, parse(`${LONG}b`, 'select 2'), SYNC],
          [0, call(`${LONG}a`), SYNC],
        ],
        '(100)',
      ],
      [
        'FETCH from a cursor with other columns',
        [
          [0, q('begin; declare c cursor for select 1'), parse('s', 'fetch c'), SYNC, q('commit')],
          EVICT,
          [0, q("begin; declare c cursor for select 'c'"), call('s'), SYNC, q('commit')],
        ],
        '(c)',
      ],
    ]),
  )('answers as PostgreSQL after %s', async (_, turns, last) => {
    expect(await compare(turns)).toContain(last);
  });

  if (isRouter) {
    it.each([
      ["set datestyle = 'ISO, DMY'", "select '01/02/2020'::date"],
      ["set time zone 'Asia/Tokyo'", "select extract(epoch from timestamptz '2020-01-01')"],
      ["set client_encoding = 'LATIN1'", "select length('é')"],
    ])('keeps the constants of a statement after %s', async (set, text) => {
      const shown = q(
        "select current_setting(name) from unnest('{datestyle,timezone,client_encoding}'::text[]) name",
      );
      const again: Turn = [
        0,
        q('begin'),
        call('s'),
        SYNC,
        shown,
        q('commit'),
        call('s'),
        SYNC,
        shown,
      ];
      const last = await compare([
        [0, parse('s', text), SYNC],
        [0, q(set)],
        EVICT,
        again,
        EVICT,
        [0, call('s'), SYNC, shown],
      ]);
      expect(last).toMatch(/^2 \((?:2020-01-02|1577836800.000000|1)\) /);
    });

    it('asks for the answers that it waits for, within a request', async () => {
      const write = parse('w', 'insert into t values (1)');
      const turns: Turn[] = [[0, write, SYNC], EVICT, [0, call('w'), q('execute w'), SYNC]];
      expect(await compare(turns)).toMatch(/^2 INSERT_0_1 INSERT_0_1 /);
    });

    it('prepares nothing again for sessions that take turns with equal statements', async () => {
      const WHEN = "select prepare_time from pg_prepared_statements where name = 's'";
      const uses = ([0, 1, 0, 1] as const).map((who): Turn => [who, call('s'), SYNC]);
      const turns = [0, 1].map((who) => [who, parse('s', WHEN), SYNC] as Turn);
      expect(new Set((await play(proxy.ports, [...turns, ...uses])).slice(2)).size).toBe(1);
    });

    it('does not run an earlier unnamed statement in place of a refused EXECUTE', async () => {
      const answers = await play(proxy.ports, [
        [0, parse('s', READ), SYNC],
        [1, TO_FLOAT],
        EVICT,
        [
          0,
          parse('', 'delete from t'),
          SYNC,
          parse('', 'execute s'),
          SYNC,
          call(''),
          SYNC,
          q(READ),
        ],
      ]);
      expect(answers.at(-1)).toMatch(/^1 \[I] 0A000 \[I] 26000 \[I] .*\(100\)/);
    });
  } else
    it('runs an unnamed statement again only while its tables are the same', async () => {
      const [first, again] = [parse('', WRITE), call('', [BINARY_250])];
      const turns: Turn[] = [
        [0, first, again, SYNC],
        [1, TO_FLOAT],
        [0, again, SYNC],
      ];
      expect((await play(proxy.ports, turns)).at(-1)).toBe('0A000 [I]');
      const last = await compare([
        turns[0]!,
        [1, q('create table u ()')],
        [0, again, SYNC],
        [1, TO_FLOAT],
        [0, again, SYNC, q(READ)],
      ]);
      expect(last).toContain('(250) (250) (250)');
    });

  const SCRIPTS = EVERYTHING ? 1_000 : 25;
  it(`answers ${SCRIPTS} random scripts as PostgreSQL does`, async () => {
    const random = seeded(SEED);
    const pick = <T>(choices: readonly T[]): T => choices[random(choices.length)]!;
    const some = <T>(make: () => T[]): T[] => Array.from({ length: pick([1, 2, 3]) }, make).flat();
    const name = (): string => pick([isRouter ? '' : 'u', 's', 's', 'u']);
    const sql = (): string =>
      pick([
        READ,
        'select 1/0',
        isRouter ? `execute ${pick(['s', 'u'])}(1)` : READ,
        `deallocate ${pick(['s', 'u', 'all'])}`,
      ]);
    const TEXTS = [
      'select * from t where a = $1',
      `${WRITE} returning a`,
      WRITE,
      'select $1 from nowhere',
    ];
    const one = (): Buffer[] =>
      pick([
        () => [parse(name(), pick(TEXTS))],
        () => [parse(name(), pick(TEXTS))],
        () => [bind(name(), ['1']), describePortal(), execute()],
        () => [call(name(), ['1'])],
        () => [describeStatement(name())],
        () => [close(name())],
        () => [x(sql()), close('')],
      ])();
    const request = (): Buffer[] => {
      if (random(4) === 0) return [q(sql())];
      const messages = [...some(one), SYNC];
      const executes = messages.some((message) => message.includes('execute '));
      return executes ? [...messages, close(''), SYNC] : messages;
    };
    const turn = (): Turn => [
      pick([0, 1]),
      ...pick([
        () => some(request),
        () => some(request),
        () => some(request),
        () => [q('begin'), ...some(request), q(pick(['commit', 'rollback']))],
        () => [q(pick([`alter table t alter a type ${pick(['int', 'bigint'])}`, 'discard all']))],
      ])(),
    ];
    // As the guide says, EXECUTE may get its 0A000 at Parse, and is then not the unnamed statement.
    const answers = async (ports: number[], turns: Turn[]): Promise<string[]> =>
      (await play(ports, turns)).map((answer) =>
        isRouter ? answer.replaceAll(/(?<!\S)1 2 (?=0A000)/g, '') : withoutPrelude(answer),
      );
    for (let i = 0; i < SCRIPTS; i += 1) {
      const turns = Array.from({ length: 40 }, turn);
      expect(await answers(proxy.ports, turns)).toEqual(await answers([server.port], turns));
    }
  }, 600_000);
}
