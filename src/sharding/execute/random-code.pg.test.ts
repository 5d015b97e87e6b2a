/**
 * With random triggers, functions, views, domains, collations and DO blocks, a sharded cluster
 * answers like one server or refuses. STATEMENTS=50000 makes a long run.
 */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { SEED, seeded } from '../../system/testing/random.ts';
import { suiteVersions, TestPostgres } from '../../wal/testing/postgres.ts';
import { REFUSED } from '../testing/answer.ts';
import { KINDS } from '../testing/random-scenes.ts';
import { RandomTables } from '../testing/random-tables.ts';
import { SideBySide } from '../testing/side-by-side.ts';
import { TestShards } from '../testing/test-shards.ts';

const STATEMENTS = Number(process.env['STATEMENTS'] ?? 250);
/** The number of scenes of each kind in a script. More would leave few rows in the tables. */
const ROUNDS = 2;
const MOST_WRONG = 20;
/** Definitions are counted apart, so that they do not make up for statements that are refused. */
const DEFINITION = /^(?:create|alter|drop) /;
/** The class of SQLSTATE for mistakes in a statement, without insufficient_privilege. */
const MISTAKE = /^42(?!501)/;

const noCounts = () => ({
  statements: 0,
  answered: 0,
  refused: 0,
  wrong: 0,
  errors: 0,
  invalid: 0,
});
/** `errors` are the answers that are the same error on both sides, and `invalid` is a part of them. */
type Counts = ReturnType<typeof noCounts>;

let shards: TestShards;
let single: TestPostgres;
let both: SideBySide;

beforeAll(async () => {
  const version = suiteVersions(18).at(-1)!;
  shards = await TestShards.start(version);
  single = await TestPostgres.create(version, { settings: { fsync: 'off' } });
  const nodes = await Promise.all(
    [...shards.servers].map(async ([name, server]) => [name, await server.connect()] as const),
  );
  both = new SideBySide(await shards.connect(), await single.connect(), new Map(nodes));
});
afterAll(async () => {
  await shards?.stop();
  await single?.destroy();
});

/** Runs a script until its first fault, after which the two sides may have different rows. */
async function runScript(
  random: RandomTables,
  count: (kind: string, what: keyof Counts) => void,
): Promise<void> {
  const schema = random.schema();
  await both.begin(schema);
  const kinds = Object.keys(KINDS).flatMap((kind) => Array<string>(ROUNDS).fill(kind));
  const scenes: string[][] = [];
  while (kinds.length > 0) {
    const kind = kinds.splice(random.below(kinds.length), 1)[0]!;
    const done: string[] = [];
    scenes.push(done);
    let wasRefused = false;
    for (const sql of KINDS[kind]!.make(random)) {
      const { code, fault } = await both.run(sql);
      const add = (what: keyof Counts): void =>
        count(DEFINITION.test(sql) ? 'definitions' : kind, what);
      if (code !== REFUSED || fault !== undefined) done.push(sql);
      add('statements');
      if (fault !== undefined) {
        add('wrong');
        console.log(`-- A fault with ${kind}:\n${await both.reproducer(schema, scenes, fault)}`);
        return;
      }
      const isMistake = MISTAKE.test(code ?? '');
      // A statement that misses an object whose definition was refused counts as refused, too.
      if (code === REFUSED || (isMistake && wasRefused)) {
        wasRefused = true;
        add('refused');
        continue;
      }
      add('answered');
      if (code !== undefined) add('errors');
      if (isMistake) add('invalid');
    }
  }
}

it(
  `answers ${STATEMENTS} statements with random code like one server, or refuses (seed ${SEED})`,
  { timeout: 120_000 + STATEMENTS * 1000 },
  async () => {
    const random = seeded(SEED);
    const shares = { ...KINDS, definitions: { answers: 0.7 } };
    const counts = Object.fromEntries(Object.keys(shares).map((kind) => [kind, noCounts()]));
    const total = noCounts();
    while (total.statements < STATEMENTS && total.wrong < MOST_WRONG)
      await runScript(new RandomTables(random), (kind, what) => {
        counts[kind]![what] += 1;
        total[what] += 1;
      });
    console.table({ ...counts, total });
    expect(total.wrong, 'faults, whose scripts are printed above').toBe(0);
    for (const [kind, { answers }] of Object.entries(shares)) {
      const { answered, statements } = counts[kind]!;
      expect.soft(answered / statements, `answered: ${kind}`).toBeGreaterThanOrEqual(answers);
    }
    expect(total.errors / total.answered, 'errors on both sides').toBeLessThan(0.25);
    expect(total.invalid / total.answered, 'invalid statements').toBeLessThan(0.03);
  },
);
