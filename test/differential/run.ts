/** Runs generated sessions, two at a time, while connections change hands and the cluster changes. */
import { quickPassword } from '../../src/router/testing/test-server.ts';
import { seeded } from '../../src/system/testing/random.ts';
import { Copies, Difference } from './copies.ts';
import { migrate } from './migrations.ts';
import {
  drawTurn,
  NOT_SHARDED,
  pick,
  SHOW_STATE,
  simple,
  type Random,
  type Turn,
} from './requests.ts';
import type { Stage } from './stage.ts';

export interface RunOptions {
  seed: number;
  sessions: number;
  /** How many times rarer the events are that need new server processes, which take long. */
  calm: number;
  onDifference: (difference: Difference) => void;
  onSession?: () => void;
}

/** Each refuses or changes the next login, and is undone before other sessions go on. */
const BRIEF_CHANGES = [
  ['alter role app nologin', 'alter role app login'],
  [
    'revoke connect on database postgres from public',
    'grant connect on database postgres to public',
  ],
  ['alter role app superuser', 'alter role app nosuperuser'],
  ["alter role app valid until '2001-01-01'", "alter role app valid until 'infinity'"],
  ['alter role app connection limit 0', 'alter role app connection limit -1'],
] as const;
const LASTING_CHANGES = [
  "alter role app set work_mem = '7MB'",
  "alter role app in database postgres set timezone = 'America/Lima'",
  "alter role app set app.a = 'from the role'",
  'alter role app set role = other',
  "alter database postgres set lock_timeout = '1min'",
  'alter role app reset all',
  'alter role app in database postgres reset all; alter database postgres reset all',
];

export async function runSessions(stage: Stage, options: RunOptions): Promise<void> {
  const random = seeded(options.seed);
  const { calm } = options;
  const isSharded = stage.engine !== null;
  const open: Copies[] = [];
  let begun = 0;
  const next = (): Copies => new Copies(stage, (begun += 1), random, calm);
  const end = async (copies: Copies): Promise<void> => {
    open.splice(open.indexOf(copies), 1);
    await copies.logOut().catch((error: unknown) => {
      if (!(error instanceof Difference)) throw error;
      options.onDifference(error);
    });
    options.onSession?.();
  };
  const step = async (): Promise<void> => {
    const over = open.find(({ isOver }) => isOver);
    if (over !== undefined) return end(over);
    if (begun < options.sessions && open.length < 2) {
      open.push(next());
      return open.at(-1)!.logIn();
    }
    const copies = pick(random, open);
    const chance = random(1_000);
    if (copies.turns <= 0) return end(copies);
    if (chance < 100) return stage.crowd(1 + random(5));
    const draw = (first: Turn | null = null): Turn => {
      const one = first ?? drawTurn(random, copies.mayTie, copies.status !== 'I', calm);
      return isSharded && one.statements.some(({ text }) => NOT_SHARDED.test(text)) ? draw() : one;
    };
    const turn = (): Promise<void> => copies.take(draw(copies.first), random);
    if (random(calm) !== 0) return turn();
    if (chance < 120) return isSharded ? migrate(stage, random) : loseServers(stage, open, random);
    if (chance < 150 && open.every(({ status }) => status === 'I')) {
      const sql = `alter table shape alter a type ${pick(random, ['bigint', 'float8', 'int'])} using 1`;
      for (const one of open) one.note(sql);
      return stage.change(sql);
    }
    if (chance >= 990 && !isSharded && open.length === 2) {
      await end(copies);
      open.push(next());
      return changeLogins(stage, open, random);
    }
    return turn();
  };
  while (begun < options.sessions || open.length > 0)
    try {
      await step();
    } catch (error) {
      if (!(error instanceof Difference)) throw error;
      options.onDifference(error);
      for (const copies of open.splice(0)) await copies.logOut().catch(() => undefined);
    }
}

async function loseServers(stage: Stage, open: Copies[], random: Random): Promise<void> {
  for (const copies of open) await copies.settle();
  await stage.loseServers();
  // A direct session still has the locks of its transaction until it is told.
  for (const copies of open) await copies.lost(random);
}

/** @param open an older session, which must notice nothing, and one that has not logged in yet */
async function changeLogins(stage: Stage, open: Copies[], random: Random): Promise<void> {
  const [older, newer] = open as [Copies, Copies];
  const logInAfter = async (sql: string, password?: string): Promise<void> => {
    for (const copies of open) copies.note(sql.replace(/'SCRAM.*/, '…'));
    await stage.changeLogins(sql);
    await newer.logIn(password);
    if (!newer.isOver) await newer.take(simple(SHOW_STATE), random, 'login');
  };
  const kind = random(3);
  if (kind === 0) return logInAfter(pick(random, LASTING_CHANGES));
  if (kind === 1) {
    const former = stage.password;
    stage.password = `password ${random(1e9)}`;
    // Exception: a session whose server process is terminated needs a password that is still valid.
    older.mayEnd = true;
    return logInAfter(
      `alter role app ${quickPassword(stage.password)}`,
      pick(random, [former, stage.password]),
    );
  }
  const [change, undo] = pick(random, BRIEF_CHANGES);
  try {
    await logInAfter(change);
  } finally {
    newer.isOver = true;
    await stage.changeLogins(undo);
  }
}
