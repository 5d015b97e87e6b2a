import { overruleLockOut, resume } from '../../control/operate/maintain.ts';
import type { Define } from '../command.ts';
import { startWorkers } from '../../control/backup/workers.ts';
import { PgorbitError } from '../../system/errors.ts';

export const define: Define = (command) => {
  command.option(
    '--overrule-lock-out',
    'instead, start a cluster that `promote --take-over` has declared lost',
  );
  command.option(
    '--workers',
    "instead, start the extensions' workers that a restore has held; this restarts the members",
  );
  command.example('pgorbit resume');
  command.run<{ overruleLockOut?: boolean; workers?: boolean }>(
    async (context, _operands, options) => {
      if (options.workers && options.overruleLockOut)
        throw new PgorbitError('usage', '--workers and --overrule-lock-out exclude each other', {
          hint: 'run the command once with each',
        });
      const act = options.workers
        ? startWorkers
        : options.overruleLockOut
          ? overruleLockOut
          : resume;
      const result = await act(context);
      context.out.text(`${result.message}.\n`);
      context.out.document(result);
    },
  );
};
