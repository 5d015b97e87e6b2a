/** Answers a shell that asks how a command line may go on. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from '../command.ts';
import type { Context } from '../context.ts';
import { parseSpan } from '../quantities.ts';
import { type Candidate, expectedAt } from './expected.ts';
import { insertionForBash, splitLine } from './line.ts';
import { type Shell, TAIL } from './scripts.ts';
import type { Kind } from './values.ts';

/** The shell takes no key while it waits for a cluster. A `--timeout` in the line replaces this. */
const PATIENCE = '2s';

export async function answerShell(
  context: Context,
  program: Command,
  shell: Shell,
  line: string,
): Promise<string> {
  const { before, current } = splitLine(line);
  const typed = before.slice(1);
  for (const sub of program.commands as Command[])
    if (typed.some((word) => sub.isCalled(word))) await sub.load();
  const { listed, words = [], kinds, files, prefix, given } = expectedAt(program, typed, current);
  if (files) return 'files\n';
  const names = kinds === undefined ? [] : await namesOrNone(context, kinds, given);
  const candidates: Candidate[] = [...listed, ...words.map((value) => ({ value })), ...names];
  const lines = candidates.flatMap(({ value, about }) => {
    const word = prefix + value;
    // Whoever creates a database chooses its name, which must not control the terminal.
    if (/\p{Cc}/u.test(word)) return [];
    // zsh and fish choose among the words by the user's own rules.
    if (shell === 'fish') return about ? `${word}\t${about}` : word;
    if (shell === 'zsh') return word.replaceAll(/[:\\]/g, '\\$&') + (about ? `:${about}` : '');
    return word.startsWith(current) ? insertionForBash(line, context.env[TAIL] ?? '', word) : [];
  });
  return ['words', ...new Set(lines), ''].join('\n');
}

async function namesOrNone(
  context: Context,
  kinds: readonly Kind[],
  given: ReadonlyMap<string, string>,
): Promise<Candidate[]> {
  const { namesOf } = await import('./names.ts');
  const control = { ...context, wantedCluster: given.get('cluster') ?? context.wantedCluster };
  const patienceMs = parseSpan(given.get('timeout') ?? PATIENCE, '--timeout');
  return Promise.race([
    namesOf(control, kinds, given.get('group')).catch(() => []),
    delay(patienceMs, [], { ref: false }),
  ]);
}
