/** Merges beside a twin database, without a cluster. ROUNDS says how many, and VERSION chooses the PostgreSQL. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Mistake } from '../../../model/mistake.ts';
import { SEED, seeded } from '../../../system/testing/random.ts';
import { fullBuild, needingBuilds } from '../../testing/full-builds.ts';
import { Scenes } from '../testing/scenes.ts';
import { Twin } from '../testing/twin.ts';

const ROUNDS = Number(process.env['ROUNDS'] ?? 6);
const VERSION = Number(process.env['VERSION'] ?? 18);
const suite = needingBuilds(`merges of random mistakes, with the seed ${SEED}`, VERSION);

/** Values for a number `n`, whose text depends on a setting. */
const KEYS = {
  timestamptz: "'2026-03-01 00:00Z'::timestamptz + n * interval '25 hours'",
  date: "'2026-01-01'::date + 32 * n",
  interval: "n * interval '-1 day +1 hour'",
  float8: '1 + n * 1e-15::float8',
  bytea: 'int4send(n)',
  money: 'n::money',
  tstzrange: "tstzrange('2026-03-01 00:00Z'::timestamptz + n * interval '1 hour', null)",
  'timestamptz[]': "array['2026-03-01 00:00Z'::timestamptz + n * interval '1 hour']",
};
const SETTINGS = {
  timezone: ['Asia/Shanghai', 'America/St_Johns', 'Europe/Moscow', 'GMT'],
  datestyle: ['SQL, DMY', 'German', 'Postgres, MDY', 'ISO, YMD'],
  intervalstyle: ['sql_standard', 'iso_8601', 'postgres_verbose'],
  bytea_output: ['escape', 'hex'],
  extra_float_digits: ['-3', '0', '3'],
};
/** With a key, with only a unique column, and with keys only in the partitions. */
const SHAPES = [
  'create table kept (k $ primary key, side int, v text, remark text)',
  'create table kept (k $ unique, side int, v text, remark text)',
  `create table kept (k $, side int, v text, remark text) partition by list (side);
  create table kept_0 partition of kept (primary key (k)) for values in (0); create table kept_1 partition of kept (primary key (k)) default`,
];
// The partitions' keys then serve as that of the table.
SHAPES.push(SHAPES[2]!.replace('side int', 'side int not null'));

describe.skipIf(suite.skip)(`${suite.name}`, () => {
  const scenes = new Scenes(VERSION, fullBuild(VERSION)!);
  beforeAll(() => scenes.start());
  afterAll(() => scenes.destroy());

  test(
    'the data equal those of the twin, or the conflicts are named',
    async () => {
      const [own, other] = [await scenes.open('own', ''), await scenes.open('twin', '')];
      const twin = new Twin(
        SEED,
        async (sql) => (await own.run(`set role app; ${sql}`)).at(-1),
        async (sql) => (await other.run(sql)).at(-1),
      );
      await twin.begin();
      for (let round = 0; round < ROUNDS; round++) {
        const mistakes: Mistake[] = [];
        await twin.round({
          err: async (sql) =>
            mistakes.unshift(
              await (sql.startsWith('truncate')
                ? own.err(sql, ['truncate', 'items'])
                : own.err(sql)),
            ),
          async merge(skipsConflicts) {
            if (!skipsConflicts) await own.undo(mistakes, { withInserted: true });
            return own.merge(mistakes, skipsConflicts ? 'rest' : 'all');
          },
        });
      }
      expect(twin.contested).toBeGreaterThan(0);
    },
    60_000 * ROUNDS,
  );

  test("the partitions' own keys tell rows apart, also if the mistake has moved them", async () => {
    const scene = await scenes.open(
      'moved',
      `set role app; ${SHAPES[3]!.replace('$', 'int')};
      insert into kept values (1, 0, 'a'), (1, 1, 'b'), (2, 1, 'c'), (3, 1, 'd')`,
    );
    for (const change of ["v = 'wrong'", 'side = case k when 2 then 5 else 0 end where k > 1']) {
      const mistake = await scene.err(`update kept set ${change}`);
      await scene.run("update kept set remark = 'later' where k = 1 and side = 1");
      await scene.undo(mistake);
      expect(await scene.merge(mistake)).toMatchObject({ changes: [{ conflicts: [] }] });
    }
    expect(await scene.rows('kept')).toEqual(['(1,0,a,)', '(1,1,b,later)', '(2,1,c,)', '(3,1,d,)']);
  });

  test.each(Array.from({ length: 2 * ROUNDS }, (_, round) => round))(
    'settled conflicts are merged once, whatever the settings have become (%i)',
    async (round) => {
      const random = seeded(SEED + round);
      const pick = <T>(all: readonly T[]): T => all[random(all.length)]!;
      const [type, value] = Object.entries(KEYS).at((SEED + round + (round >> 3)) % 8)!;
      const shape = round % SHAPES.length;
      const rows = (text: string, numbers: string): string =>
        `insert into kept (k, side, v) select ${value}, n % 2, '${text}' from unnest(${numbers}) n`;
      const scene = await scenes.open(
        'settings',
        `set role app; ${SHAPES[shape]!.replace('$', type)}; ${rows('old', 'array(select generate_series(1, 9))')}; update kept set remark = 'r'`,
      );
      const changeSettings = () =>
        scene.run(
          Object.entries(SETTINGS)
            .map(([name, values]) => `alter database settings set ${name} = '${pick(values)}'`)
            .join(';'),
        );
      const first = await scene.rows('kept');
      const mistake =
        shape === 0 && random(3) > 0
          ? await scene.err('alter table kept drop remark; delete from kept where side = 1', [
              'drop-column',
              'kept',
              'remark',
            ])
          : await scene.err('delete from kept where side = 1');
      await changeSettings();
      await scene.undo(mistake);
      const taken = [1, 3, 5, 7, 9].toSpliced(random(4), 2).slice(random(2));
      await scene.run(rows('new', `array[${taken.join()}]`));
      for (let left = taken.length; left > 0; left--) {
        expect(await scene.merge(mistake, 'rest')).toMatchObject({
          changes: [
            { inserted: left === taken.length ? 5 - left : 1, conflicts: [{ rows: left }] },
          ],
          privateTables: [],
        });
        await changeSettings();
        await scene.run(
          `delete from kept where k = (select k from kept where v = 'new' order by k offset ${random(left)} limit 1)`,
        );
      }
      const { privateTables } = await scene.merge(mistake);
      await scene.run(`drop table ${privateTables.join(', ')}`);
      expect(await scene.rows('kept')).toEqual(first);
      await expect(scene.undo(mistake, { withInserted: true })).rejects.toThrow('merged already');
    },
  );
});
