/**
 * `npm run bench -- all`: measures the sections of docs/benchmarks.md one after another, and writes
 * each as soon as it is done. Its rows are saved first, so that it can be written again.
 */
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ROOT } from '../../test/support/built.ts';
import { mustRun } from '../../test/support/program.ts';
import { runApart } from '../lib/apart.ts';
import { machineFacts } from '../lib/machine.ts';
import { describeMachine, LEAST_ROUNDS, render, withSection, type Measurement } from './render.ts';
import { SECTIONS } from './sections.ts';

export const PAGE = join(ROOT, 'docs', 'benchmarks.md');

export interface AllOptions {
  quick: boolean;
  continue: boolean;
  saved: boolean;
  rounds?: string | undefined;
  release?: string | undefined;
}

interface Saved extends Measurement {
  /** The git tree of `src` in the commit that was measured. */
  sources: string;
}

/** A section that fails does not keep the others from being measured. Returns the exit code. */
export async function all(names: readonly string[], options: AllOptions): Promise<number> {
  const isTrial = options.quick || options.release !== undefined;
  const failures: string[] = [];
  for (const name of names.length > 0 ? names : Object.keys(SECTIONS))
    try {
      const measurement = await measure(name, options);
      const text = render(SECTIONS[name]!, measurement, isTrial ? 1 : undefined);
      console.log(`${name}${options.release ? ` at ${options.release}` : ''}:\n\n${text}\n`);
      if (!isTrial) await writeFile(PAGE, withSection(await readFile(PAGE, 'utf8'), name, text));
    } catch (error) {
      failures.push(`The table "${name}" was not written: ${(error as Error).message}`);
    }
  for (const failure of failures) console.error(failure);
  return failures.length === 0 ? 0 : 1;
}

async function measure(name: string, options: AllOptions): Promise<Measurement> {
  const { quick, release } = options;
  const section = SECTIONS[name]!;
  const rounds = options.rounds ?? (quick ? 1 : (section.rounds ?? LEAST_ROUNDS));
  const command = quick
    ? `${section.command.replace(/ --(scales|sizes) \S+/, '')} --quick --rounds ${rounds}`
    : `${section.command} --rounds ${rounds}`;
  const file = join(ROOT, '.cache', 'bench', release ?? '', `${name}${quick ? '.quick' : ''}.json`);
  const read = async (): Promise<Saved> => JSON.parse(await readFile(file, 'utf8')) as Saved;
  if (options.saved) return read();

  const tree = await mustRun('git', ['rev-parse', `${release ?? 'HEAD'}:src`], { cwd: ROOT });
  const sources = tree.stdout.trim();
  if (options.continue && existsSync(file)) {
    const last = await read();
    const isHere = describeMachine(last.machine) === describeMachine(machineFacts());
    if (isHere && last.command === command && last.sources === sources) return last;
  }
  const args = command.match(/'[^']*'|\S+/g)!.map((word) => word.replaceAll("'", ''));
  const saved: Saved = { command, sources, ...(await runApart(args, release)) };
  await mkdir(dirname(file), { recursive: true });
  await writeFile(file, JSON.stringify(saved, null, 2));
  return saved;
}
