import { destroy } from '../../control/machine/destroy.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';
import { askUser } from '../confirm.ts';
import type { Context } from '../context.ts';

export const define: Define = (command) => {
  command.option('-y, --yes', 'do not ask for confirmation');
  command.example('pgorbit destroy --yes');
  command.run<{ yes?: boolean }>(async (context, _operands, options) => {
    const result = await destroy(context, async (name) => {
      if (options.yes !== true) await ask(context, name);
    });
    context.out.text(
      `Cluster ${result.destroyed} is gone.\n${result.kept.map((sentence) => `Left as it is: ${sentence}\n`).join('')}`,
    );
    context.out.document(result);
  });
};

/**
 * Asks the user to confirm, but only at a terminal. Throws `unsafe` if the user does not confirm or
 * can't be asked.
 */
async function ask(context: Context, name: string): Promise<void> {
  const refused = (message: string): PgorbitError =>
    new PgorbitError('unsafe', message, { hint: `pgorbit destroy --yes --cluster ${name}` });
  if (!context.interactive)
    throw refused(`destroying cluster ${name} deletes its data permanently, and was not confirmed`);
  const answer = await askUser(
    context,
    `This deletes cluster ${name} and all its data permanently. Type its name to continue: `,
  );
  if (answer !== name)
    throw refused(`nothing was deleted: ${JSON.stringify(answer)} is not ${name}`);
}
