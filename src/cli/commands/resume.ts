import { overruleLockOut, resume } from '../../control/operate/maintain.ts';
import type { Define } from '../command.ts';
import { reconnectCluster } from '../../control/backup/reconnect.ts';
import { startWorkers } from '../../control/backup/workers.ts';
import { PgorbitError } from '../../system/errors.ts';

const INSTEAD = { overruleLockOut, workers: startWorkers, reconnect: reconnectCluster };

export const define: Define = (command) => {
  command.option(
    '--overrule-lock-out',
    'instead, start a cluster that `promote --take-over` has declared lost',
  );
  command.option(
    '--workers',
    "instead, start the extensions' workers that a restore has held; this restarts the members",
  );
  command.option(
    '--reconnect',
    'instead, give a copy its subscriptions, foreign servers and workers back',
  );
  command.example('pgorbit resume');
  command.run<Record<string, boolean | undefined>>(async (context, _operands, options) => {
    const chosen = Object.entries(INSTEAD).filter(([name]) => options[name] === true);
    if (chosen.length > 1)
      throw new PgorbitError(
        'usage',
        '--workers, --reconnect and --overrule-lock-out exclude each other',
        {
          hint: 'run the command once with each',
        },
      );
    const result = await (chosen[0]?.[1] ?? resume)(context);
    context.out.text(`${result.message}.\n`);
    context.out.document(result);
  });
};
