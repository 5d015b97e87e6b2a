/** Asks git what has changed. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../support/built.ts';
import { runProgram } from '../support/program.ts';
import { serverFiles } from './files.ts';
import type { Change } from './order.ts';

const DAY_S = 86_400;
const LOG = ['log', '--no-renames', '--name-only'];

/** Returns null if git fails, as it does outside a checkout. */
async function git(...args: string[]): Promise<string | null> {
  const { code, stdout } = await runProgram('git', args, { cwd: ROOT });
  return code === 0 ? stdout.trim() : null;
}

const linesOf = (text: string | null): string[] => (text ?? '').split('\n').filter(Boolean);

/** Where this branch has left main. On main, it is the state a day before the last commit. */
async function defaultBase(): Promise<string> {
  const head = await git('rev-parse', 'HEAD');
  for (const main of ['origin/main', 'main']) {
    const fork = await git('merge-base', 'HEAD', main);
    if (fork !== null && fork !== head) return fork;
  }
  const time = Number(await git('log', '-1', '--format=%ct'));
  return (await git('rev-list', '-1', `--before=${time - DAY_S}`, 'HEAD')) || 'HEAD';
}

/** The tests with real servers that name one of the pages or examples among `files`. */
export function readersOf(files: readonly string[]): string[] {
  const inputs = files.filter((file) => /^(docs|examples)\//.test(file));
  return serverFiles().filter((test) => {
    const source = readFileSync(join(ROOT, test), 'utf8');
    return inputs.some((file) => source.includes(file));
  });
}

/** The change since the commit `since`, with what is not committed. Null if there is no such commit. */
export async function readChange(since?: string): Promise<Change | null> {
  const base = since ?? (await defaultBase());
  const changed = await git(...LOG, '--format=', '--end-of-options', `${base}..HEAD`, '--');
  if (changed === null && since !== undefined) return null;
  const edited = await git('diff', '--name-only', 'HEAD', '--');
  const added = await git('ls-files', '--others', '--exclude-standard');
  const earlier = await git(...LOG, '-1000', '--format=%x00', base, '--');
  const files = [edited, added, changed].flatMap(linesOf);
  return {
    commits: Number(await git('rev-list', '--count', 'HEAD')),
    files: [...new Set([...files, ...readersOf(files)])],
    history: (earlier ?? '').split('\0').map(linesOf),
  };
}
