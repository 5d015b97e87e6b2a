/**
 * Runs the workloads in rounds, a few at a time. Each round begins with fresh rows, and is checked
 * and forgotten at its end, so a long run needs no more memory than a short one.
 */
import { sleep } from '../../src/system/lifecycle.ts';
import { seeded } from '../../src/system/testing/random.ts';
import { checkErrors } from './checks/general.ts';
import { isDocumented } from './citus.ts';
import {
  AFTER_KILL,
  findingIf,
  SILENCE,
  type Finding,
  type History,
  type Operation,
} from './history.ts';
import { Connection, now, Session } from './session.ts';
import { DATANODES, type Stage } from './stage.ts';
import { compareCopies, createTables, resetTables } from './tables.ts';
import { logWorkloads } from './workloads/logs.ts';
import { numbers } from './workloads/numbers.ts';
import { cascade, cleanUp } from './workloads/parents.ts';
import { queue } from './workloads/queue.ts';
import { rota } from './workloads/rota.ts';
import type { Workload } from './workloads/workload.ts';

export const WORKLOADS: Workload[] = [
  ...(['distributed', 'replicated'] as const).flatMap((placement): Workload[] => [
    ...logWorkloads(placement),
    cleanUp(placement),
    cascade(placement),
    queue(placement),
    rota(placement),
  ]),
  numbers(1),
  numbers(5),
];

/** The number of sessions of a workload, and of workloads in a round. */
const SESSIONS = 4;
const TOGETHER = 3;
/** A workload that has not advanced after this many operations makes no progress. */
const PATIENCE = 500;
/** A primary is killed in one of this many rounds. */
const KILL_EVERY = 5;

export interface Options {
  workloads: Workload[];
  seed: number;
  /** How many operations each workload runs in a round, and again after a kill. */
  operations: number;
}

export interface Round {
  /** What happened to a primary, if anything. */
  kill: string | null;
  results: { workload: string; history: History; findings: Finding[] }[];
  /** Whether all workloads have now run equally often. */
  endsPass: boolean;
}

export async function* rounds(stage: Stage, options: Options): AsyncGenerator<Round> {
  const random = seeded(options.seed);
  const isCitus = stage.engine === 'citus';
  const connect = (i: number, isRepeatable = false): Connection =>
    new Connection(stage.uris[i % stage.uris.length]!, isRepeatable);
  /** With Citus, one of the workloads of each round does not run with the default. */
  const isRepeatable = (place: number): boolean => isCitus && place === TOGETHER - 1;
  const connections = Array.from({ length: SESSIONS * TOGETHER }, (_, i) =>
    connect(i, isRepeatable(Math.floor(i / SESSIONS))),
  );
  const admin = connect(0);
  const waiting: Workload[] = [];
  try {
    await createTables(
      admin,
      stage,
      options.workloads.flatMap(({ tables }) => tables),
    );
    for (let round = 1; ; round += 1) {
      if (waiting.length === 0) waiting.push(...options.workloads);
      const chosen = waiting
        .slice(0, TOGETHER)
        .flatMap(() => waiting.splice(random(waiting.length), 1));
      const victim = stage.victims[(round / KILL_EVERY - 1) % stage.victims.length];
      if (victim !== undefined) await stage.recover?.();
      await resetTables(
        admin,
        chosen.flatMap(({ tables }) => tables),
      );
      // Operations count only after the failover, so that the load lasts through it.
      const counted = { since: victim === undefined ? 0 : Infinity };
      const plays = chosen.map((workload, i) => {
        const own = connections.slice(i * SESSIONS, (i + 1) * SESSIONS);
        const history: Operation[] = [];
        const sessions = [...own, connect(random(2), isRepeatable(i))].map(
          (connection, number) =>
            new Session({
              number,
              connection,
              history,
              random: seeded(random(2 ** 30)),
            }),
        );
        return { workload, history, advanced: play(workload, sessions, options, counted) };
      });
      const after = 1 + random(options.operations);
      const killLater = async (group: string): Promise<string> => {
        const isEarly = ({ history }: { history: History }) =>
          history.length < after && !hasHung(history);
        while (plays.every(isEarly)) await sleep(1);
        return stage.kill!(group).finally(() => (counted.since = now()));
      };
      const [kill] = await Promise.all([
        victim === undefined ? null : killLater(victim),
        ...plays.map(({ advanced }) => advanced),
      ]);
      if (kill !== null) await settle(admin);

      const results: Round['results'] = [];
      for (const [i, { workload, history, advanced }] of plays.entries()) {
        const findings = [
          ...checkErrors(history, kill === null ? [] : AFTER_KILL),
          ...findingIf(!(await advanced), 'no progress', `in ${history.length} operations`),
          ...(await workload.check(history, admin)),
          ...(stage.engine === 'plain' ? [] : await compareCopies(admin, workload.tables)),
        ].filter((finding) => !(isCitus && isDocumented(workload.name, finding, isRepeatable(i))));
        results.push({ workload: workload.name, history, findings });
      }
      yield { kill, results, endsPass: waiting.length === 0 };
    }
  } finally {
    for (const connection of [admin, ...connections]) connection.close();
  }
}

const hasHung = (history: History): boolean => history.some(({ error }) => error?.code === SILENCE);

/** Runs one workload for a round, and returns whether it has made progress. */
async function play(
  workload: Workload,
  [...sessions]: Session<unknown>[],
  { operations }: Options,
  counted: { since: number },
): Promise<boolean> {
  const watcher = sessions.pop()!;
  const recent = (): History => watcher.history.filter(({ start }) => start > counted.since);
  const hasAdvanced = (): boolean =>
    recent().some((one) => one.outcome === 'committed' && workload.advances(one));
  const endWatch = await workload.watch?.(watcher);
  await Promise.all(
    sessions.map(async (session) => {
      while (recent().length < (hasAdvanced() ? operations : PATIENCE)) {
        await workload.step(session);
        if (hasHung(watcher.history)) return;
      }
    }),
  );
  await endWatch?.();
  watcher.connection.close();
  return hasAdvanced();
}

/** Waits until the transactions that a kill has left in doubt are finished. */
async function settle(admin: Connection): Promise<void> {
  admin.close();
  const sql = `execute direct on (${DATANODES}) 'select gid from pg_prepared_xacts'`;
  for (const end = performance.now() + 60_000; ; await sleep(50)) {
    const left = await admin.column<string>(sql).catch((error: Error) => [error.message]);
    if (left.length === 0) return;
    if (performance.now() > end) throw new Error(`transactions remain prepared: ${left}`);
  }
}
