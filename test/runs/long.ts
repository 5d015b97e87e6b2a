/** `npm run test:long`: the tests with real servers that `npm test` and `test:tours` leave out. */
import { join, relative } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { defineConfig } from 'vitest/config';
import { BaseSequencer, startVitest, type TestSpecification } from 'vitest/node';
import { ROOT } from '../support/built.ts';
import { readChange } from './change.ts';
import { readDurations, recordDurations, shardsOf, slowestFirst } from './durations.ts';
import { FAILURES_AT_ONCE, firstFailures } from './failures.ts';
import { ALONE, longFiles, longFilesNamed, WITH_SERVERS } from './files.ts';
import { inOrder, stagesOf, type Stages } from './order.ts';
import { forgetVerdicts, readResults, recording, resultsFile } from './results.ts';
import { chooseSeed } from './seed.ts';
import { skippedLine } from './skipped.ts';

interface Options {
  minutes?: number;
  jobs: number;
  since?: string;
  shard?: { index: number; count: number };
  continue?: true;
  record?: true;
  list?: true;
}

const RESULTS = resultsFile('long');

const atLeast =
  (least: number, pattern: RegExp, what = 'a number') =>
  (text: string) => {
    if (pattern.test(text) && Number(text) >= least) return Number(text);
    throw new InvalidArgumentError(`Give ${what}, at least ${least}.`);
  };

function parseShard(text: string): Options['shard'] {
  const [index = 0, count = 0] = /^(\d+)\/(\d{1,3})$/.exec(text)?.slice(1).map(Number) ?? [];
  if (index >= 1 && index <= count) return { index, count };
  throw new InvalidArgumentError('Give I/N, such as 2/3, with I from 1 to N, and N below 1000.');
}

/** Runs the files in this order, and starts none after `deadline`. Returns those that were left. */
async function run(
  { first, together, last }: Stages,
  deadline: number,
  jobs: number,
): Promise<string[]> {
  const files = [...first, ...together, ...last];
  const left = new Set<string>();
  class InOrder extends BaseSequencer {
    override async sort(all: TestSpecification[]): Promise<TestSpecification[]> {
      if (all.some(({ project }) => !project.config.sequence.groupOrder))
        throw new Error('Vitest has lost the order of the stages');
      const at = ({ moduleId }: TestSpecification): number =>
        files.indexOf(relative(ROOT, moduleId));
      return all.sort((a, b) => at(a) - at(b));
    }
  }
  // Vitest can cancel a run only together with the files that are running. But it loads each file
  // just before it runs it, so a late one can be replaced.
  const load = (id: string): string | null => {
    const file = relative(ROOT, id);
    if (!files.includes(file) || performance.now() < deadline) return null;
    left.add(file);
    return `import { test } from 'vitest'; test.skip('(left to a later run)', () => {});`;
  };
  const project = (name: string, include: string[], maxWorkers: number, groupOrder: number) => ({
    plugins: [{ name: 'budget', enforce: 'pre' as const, load }],
    test: { ...WITH_SERVERS, name, include, maxWorkers, sequence: { groupOrder } },
  });
  const options = {
    config: false as const,
    root: ROOT,
    watch: false,
    globalSetup: join(ROOT, 'test/support/global-setup.ts'),
    reporters: ['default', FAILURES_AT_ONCE, recording(RESULTS, (file) => !left.has(file))],
    projects: [
      project('first', first, 1, 1),
      project('long', together, jobs, 2),
      project('last', last, 1, 3),
    ],
  };
  // Among the options, `sequence` would replace that of each project, and with it the stages.
  await startVitest(
    'test',
    [],
    options,
    defineConfig({ test: { sequence: { sequencer: InOrder } } }),
  );
  return [...left];
}

/** A shell completes a name to `./test/…` or to an absolute path. */
const belowRoot = (name: string): string =>
  name.startsWith('./') || name.startsWith(ROOT) ? relative(ROOT, name) : name;

/** The files of this run, in their order. */
async function choose(names: string[], options: Options, command: Command): Promise<string[]> {
  const all = longFiles();
  for (const name of names)
    if (!all.some((file) => file.includes(name)))
      command.error(`error: no long test file has "${name}" in its path; --list shows them`);
  const rotates = options.minutes !== undefined;
  const wanted = rotates && names.length === 0 ? all : longFilesNamed(names);
  const { index, count } = options.shard ?? { index: 1, count: 1 };
  const own = shardsOf(wanted, readDurations(), count)[index - 1]!;
  if (!rotates && options.since === undefined) return slowestFirst(own, readDurations());
  const change = await readChange(options.since);
  if (change === null) command.error(`error: git knows no commit "${options.since}"`);
  return inOrder(all, change).filter((file) => own.includes(file));
}

async function main(names: string[], options: Options, command: Command): Promise<void> {
  if (options.record && options.shard !== undefined)
    command.error(
      'error: new durations would change which files the other shards get; run all shards first, and then --continue --record',
    );
  const deadline = (options.minutes ?? Infinity) * 60_000;
  const chosen = await choose(names.map(belowRoot), options, command);
  const earlier = readResults(RESULTS);
  const stages = stagesOf(
    chosen.filter((file) => !(options.continue && earlier[file]?.passed)),
    ALONE,
  );
  const files = [...stages.first, ...stages.together, ...stages.last];

  if (options.list) {
    const durations = readDurations();
    for (const file of files) {
      const { seconds = durations[file], passed } = earlier[file] ?? {};
      console.log(
        seconds === undefined ? file : `${file}  ${seconds} s${passed === false ? ', failed' : ''}`,
      );
    }
    return;
  }
  if (!options.continue) forgetVerdicts(RESULTS, chosen);
  process.env['PGORBIT_TESTS'] ||= 'long';
  chooseSeed(process.env);
  const runs = files.length > 0 && performance.now() < deadline;
  const left = runs ? await run(stages, deadline, options.jobs) : files;

  if (left.length > 0) console.log(`Left for lack of time (${left.length}): ${left.join(', ')}`);
  for (const text of firstFailures) console.log(text);
  const results = readResults(RESULTS);
  if (options.record) recordDurations(longFiles(), results);
  const failed = chosen.filter((file) => results[file]?.passed === false);
  const passed = chosen.filter((file) => results[file]?.passed);
  if (passed.length > 0)
    console.log(skippedLine(passed.flatMap((file) => results[file]!.skipped ?? [])));
  if (failed.length > 0) {
    console.log(`Failed (${failed.length}): ${failed.join(', ')}`);
    process.exitCode ||= 1;
  }
  console.log(`Passed in all sittings: ${passed.length} of ${chosen.length}.`);
  if (passed.length < chosen.length)
    console.log('The same command with --continue runs the others.');
}

await new Command('npm run test:long --')
  .description('Runs the tests with real servers that `npm test` and `test:tours` leave out.')
  .argument('[names...]', 'only the files with one of these words in their paths')
  .option('--minutes <n>', 'start no file after this time', atLeast(0, /^\d+(\.\d+)?$/))
  .option('--continue', 'leave out the files that have passed since the last fresh start')
  .option('--since <commit>', 'begin with the files that concern the changes since this commit')
  .option(
    '--jobs <n>',
    'run this many files at once',
    atLeast(1, /^\d+$/, 'a whole number'),
    WITH_SERVERS.maxWorkers,
  )
  .option('--shard <i/n>', 'run only the I-th of N parts of equal duration', parseShard)
  .option('--record', 'write the durations of the passed files to test/runs/durations.json')
  .option('--list', 'only print the files in their order, with their last durations')
  .action(main)
  .parseAsync();
