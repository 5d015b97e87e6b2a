/** Asks the user at a terminal. */
import { createInterface } from 'node:readline/promises';
import { PgorbitError } from '../system/errors.ts';
import type { Context } from './context.ts';
import { escapeControls } from './terminal.ts';

export async function askUser({ stdin, signal }: Context, question: string): Promise<string> {
  const prompt = createInterface({ input: stdin, output: process.stderr });
  // Ctrl-C and Ctrl-D close the prompt, and leave the question without an answer.
  const closed = new Promise<string>((resolve) => prompt.once('close', () => resolve('')));
  try {
    return (
      await Promise.race([closed, prompt.question(escapeControls(question), { signal })])
    ).trim();
  } finally {
    prompt.close();
  }
}

/**
 * Warns of the consequences, if there are any, and asks whether to go on. A script is not asked.
 * Throws `unsafe` if the user declines.
 */
export async function confirm(
  context: Context,
  consequences: readonly string[],
  { yes = false }: { yes?: boolean },
): Promise<void> {
  for (const text of consequences) context.progress.warn(text);
  if (consequences.length > 0 && context.interactive) await requireConsent(context, { yes });
}

/**
 * Like confirm(), for a change of the manifest. If that has losses, a script has to confirm, too.
 * @returns whether the user has said yes
 */
export async function confirmChange(
  context: Context,
  { yes = false }: { yes?: boolean },
  losses: readonly string[],
  consequences: readonly string[] = [],
): Promise<boolean> {
  const hasLosses = losses.length > 0;
  await confirm(context, consequences, { yes: yes || hasLosses });
  if (hasLosses) await requireConsent(context, { yes });
  return yes || hasLosses;
}

/** Asks whether to go on, unless --yes was given, as a script has to. Throws `unsafe`. */
export async function requireConsent(
  context: Context,
  { yes }: { yes?: boolean },
  outcome = 'nothing was changed',
): Promise<void> {
  if (yes === true) return;
  if (!context.interactive)
    throw new PgorbitError('unsafe', `${outcome}, because this was not confirmed`, {
      hint: 'run the command again with --yes',
    });
  if (!/^y(es)?$/i.test(await askUser(context, 'Continue? [y/N] ')))
    throw new PgorbitError('unsafe', `${outcome}, because this was not confirmed`);
}

/** As with `destroy`, a script has to confirm, too. */
export const confirmer =
  (context: Context, options: { yes?: boolean }) =>
  async (consequences: string[]): Promise<void> => {
    await confirm(context, consequences, options);
    if (!context.interactive) await requireConsent(context, options);
  };
