/** `npm run test:release`: everything that has to pass before a release. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { Command } from 'commander';
import { ROOT } from '../support/built.ts';
import { releaseSteps } from './release-steps.ts';
import { exitCodeOf, runSteps, tableOf, type Outcomes } from './steps.ts';

interface State {
  /** Identifies the code for which the outcomes hold. */
  code: string;
  outcomes: Outcomes;
}

const FILE = join(ROOT, '.cache', 'release-tests.json');

const git = (...args: string[]): string =>
  execFileSync('git', args, { cwd: ROOT, encoding: 'utf8', maxBuffer: 2 ** 30 });

function readState(): State {
  const code = hash('sha256', git('rev-parse', 'HEAD^{tree}') + git('diff', 'HEAD'));
  const stored = existsSync(FILE) ? (JSON.parse(readFileSync(FILE, 'utf8')) as State) : null;
  if (stored?.code === code) return stored;
  if (stored !== null) console.log('The code has changed, so the earlier results do not count.');
  return { code, outcomes: {} };
}

async function main(
  names: string[],
  options: { continue?: true; list?: true },
  command: Command,
): Promise<void> {
  const all = releaseSteps();
  for (const wanted of names)
    if (!all.some(({ name }) => name.startsWith(wanted)))
      command.error(`error: no step begins with "${wanted}"; --list shows them all`);
  const steps = all.filter(
    ({ name }) => names.length === 0 || names.some((wanted) => name.startsWith(wanted)),
  );
  const state = readState();
  if (!options.list) {
    if (!options.continue) for (const { name } of steps) delete state.outcomes[name];
    // The terminal also signals the running step, which needs time to remove its clusters.
    const stop = new AbortController();
    process.once('SIGINT', () => stop.abort());
    mkdirSync(dirname(FILE), { recursive: true });
    await runSteps(
      steps,
      state.outcomes,
      () => writeFileSync(FILE, JSON.stringify(state)),
      stop.signal,
    );
    process.exitCode = exitCodeOf(steps, state.outcomes);
  }
  console.log(`\n${tableOf(all, state.outcomes)}`);
  if (process.exitCode) console.log('\nThe same command with --continue runs what has not passed.');
}

await new Command('npm run test:release --')
  .description('Runs everything that has to pass before a release.')
  .argument('[names...]', 'only the steps whose names begin with one of these words')
  .option('--continue', 'leave out what has passed with the same code')
  .option('--list', 'only print the steps with their results')
  .action(main)
  .parseAsync();
