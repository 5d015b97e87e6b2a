/**
 * A tour performs many commands in a row on one cluster, under a writer. The title of each step
 * names in backticks the commands that it performs, with the options that matter. The step fails
 * unless each of them has succeeded in it, and no acknowledged commit is missing afterwards. It also
 * fails if an ordinary role's code has run as a superuser (tripwire.ts).
 *
 * RELEASE=COMMIT makes the tour with the pgorbit of that commit.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import type { GroupStatus } from '../../src/model/api.ts';
import { ROOT } from '../support/built.ts';
import { TestCluster, type CliResult } from '../support/cluster.ts';
import { connectToWriter, drop, type Target } from '../support/connect.ts';
import { endAgents } from '../support/leftovers.ts';
import { buildRelease, install } from '../support/releases.ts';
import { Writer } from '../support/writer.ts';
import { expectNone, Tripwire } from './tripwire.ts';

/** For expect.poll. The limit only ends a wait that is in vain, so it suits a very busy machine. */
export const WAIT = { timeout: 150_000, interval: 200 };

const namedIn = (title: string): string[] => title.split('`').filter((_, i) => i % 2 === 1);

/** `restore --in-place` is the command `restore`. */
export const commandOf = (named: string): string => named.split(' --')[0]!;

/** What the steps of all tours name. It is read from their text, which starts no cluster. */
export function namedInTours(): string[] {
  const folder = join(ROOT, 'test', 'tours');
  return readdirSync(folder)
    .filter((name) => name.endsWith('.pg.test.ts'))
    .flatMap((name) => [
      ...readFileSync(join(folder, name), 'utf8').matchAll(/^step\(\s*(['"])(.*?)\1,/gm),
    ])
    .flatMap((found) => namedIn(found[2]!));
}

const COMMANDS = new Set(namedInTours().map(commandOf));

/** Whether `pgorbit ARGS` does what is named. `backup ls` does not perform `backup`. */
export function performs(args: readonly string[], named: string): boolean {
  const two = args.slice(0, 2).join(' ');
  return (
    (COMMANDS.has(two) ? two : args[0]) === commandOf(named) &&
    named.split(' ').every((word) => args.includes(word)) &&
    !args.some((arg) => ['--dry-run', '--print', '--help'].includes(arg))
  );
}

/** Waits until the cluster is healthy, and returns its first group. */
export const healthy = async (cluster: TestCluster): Promise<GroupStatus> =>
  (await cluster.waitHealthy({ timeoutMs: WAIT.timeout })).groups[0]!;

export class Tour {
  readonly #clusters: TestCluster[] = [];
  readonly #whyNot: string | null;
  #writing: { writer: Writer; findTargets: () => Promise<void> } | null = null;
  #tripwire: Tripwire | null = null;
  #hasFailed = false;

  /** @param whyNot why this machine can't make the tour */
  constructor(whyNot: string | null = null) {
    this.#whyNot = whyNot;
    afterAll(async () => {
      // A commit that waits ends with its server.
      const stopped = this.#writing?.writer.stop();
      // An agent in one home could restart what is being removed in another.
      for (const { folder } of this.#clusters) await endAgents(folder);
      for (const cluster of this.#clusters) await cluster.destroy();
      await stopped;
    });
  }

  /** Opens a home that is destroyed after the tour. */
  async open(env: NodeJS.ProcessEnv = {}): Promise<TestCluster> {
    const cluster = await TestCluster.open({ env });
    this.#clusters.push(cluster);
    if (process.env['RELEASE']) await install(cluster, await buildRelease(process.env['RELEASE']));
    return cluster;
  }

  /**
   * The first call also lays the tripwire.
   * @param find is called again after each step, because members and passwords change
   */
  async startWriter(find: () => Promise<Target[]>): Promise<Writer> {
    let targets = await find();
    const writer = await Writer.start({
      targets: () => targets,
      pauseMs: 100,
      connectMs: 30_000,
      answerMs: WAIT.timeout,
    });
    this.#writing = { writer, findTargets: async () => void (targets = await find()) };
    await this.#checkWriter();
    if (this.#tripwire === null) {
      const primary = await vi.waitUntil(() => connectToWriter(targets), WAIT);
      drop(primary);
      this.#tripwire = new Tripwire(this.#clusters[0]!.folder);
      await this.#tripwire.lay({ ...targets[0]!, host: primary.host, port: primary.port });
    }
    return writer;
  }

  /** Runs a major upgrade or its rehearsal, in which only the programs that restore the schema may touch the tripwire. */
  async upgrade<T>(cluster: TestCluster, ...args: string[]): Promise<T> {
    const result = await cluster.cli(...args, '--json');
    expectAnnounced(result, await this.#tripwire!.take());
    return result.json as T;
  }

  /** For steps that give up commits on purpose. All of them are there when it returns. */
  async stopWriter(): Promise<Writer> {
    const { writer } = this.#writing!;
    await writer.stop();
    await expectAllCommits(writer);
    this.#writing = null;
    return writer;
  }

  /** @param whyNot why this machine can't perform the step. No later step may depend on it. */
  readonly step = (
    title: string,
    body: () => Promise<void>,
    whyNot: string | null = null,
  ): void => {
    const reason = this.#whyNot ?? whyNot;
    const note = reason === null ? '' : ` (skipped: ${reason})`;
    test.skipIf(reason !== null)(`${title}${note}`, async (context) => {
      context.skip(this.#hasFailed, 'an earlier step has failed');
      context.onTestFailed(() => void (this.#hasFailed = true));
      for (const { succeeded } of this.#clusters) succeeded.length = 0;
      await body();
      const run = this.#clusters.flatMap(({ succeeded }) => succeeded);
      const omitted = namedIn(title).filter((named) => !run.some((args) => performs(args, named)));
      expect(omitted, 'commands that the step names, but has not performed').toEqual([]);
      await this.#checkWriter();
      expectNone((await this.#tripwire?.take()) ?? []);
    });
  };

  async #checkWriter(): Promise<void> {
    if (this.#writing === null) return;
    const { writer, findTargets } = this.#writing;
    await vi.waitFor(findTargets, WAIT);
    await expectProgress(writer);
    await expectAllCommits(writer);
  }
}

function expectAnnounced({ code, stderr }: CliResult, ran: string[]): void {
  expect(code, `the exit code after:\n${stderr}`).toBe(0);
  expect(stderr).toMatch(/pg_upgrade .* run as a superuser/);
  expect(ran, 'what the temporary servers have reported').not.toEqual([]);
  expectNone(ran.filter((line) => !/^(pg_restore|psql) /.test(line)));
}

async function expectProgress({ acknowledgements, errors }: Writer): Promise<void> {
  const { count } = acknowledgements;
  await expect.poll(() => acknowledgements.count > count || errors.at(-1), WAIT).toBe(true);
}

async function expectAllCommits(writer: Writer): Promise<void> {
  // This waits for a connection, not for the rows.
  const { missing } = await vi.waitFor(() => writer.verify(), WAIT);
  expect(missing, 'acknowledged commits that are missing').toEqual([]);
}
