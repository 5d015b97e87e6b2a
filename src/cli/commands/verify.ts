import type { Fault } from '../../control/shards/verify/faults.ts';
import { verify } from '../../control/shards/verify/verify.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Define } from '../command.ts';

const lineOf = ({ database, table, message, repaired, refusal }: Fault): string =>
  `${repaired ? 'repaired: ' : ''}${table} of database ${database}: ${message}\n${refusal === null ? '' : `  the repair was refused: ${refusal}\n`}`;

export const define: Define = (command) => {
  command
    .option('-d, --db <name>', 'the database (default: all)')
    .option('-g, --group <name>', 'the gtm, if the cluster has several')
    .option('--repair', 'make all copies equal to the first, and move misplaced rows')
    .option('--accept-loss', 'if no fault is left, give up what a forced promotion may have lost');
  command.example('pgorbit verify\npgorbit verify --db shop --repair');
  command.run<{ db?: string; group?: string; repair?: boolean; acceptLoss?: boolean }>(
    async (context, _operands, { db, group, repair = false, acceptLoss = false }) => {
      const { advice, ...result } = await verify(context, {
        group,
        database: db,
        repair,
        acceptLoss,
      });
      const { sound, tables, faults, saved } = result;
      for (const fault of faults) context.out.text(lineOf(fault));
      for (const { file, rows } of saved) context.out.text(`Discarded rows (${rows}): ${file}\n`);
      context.out.document(result);
      if (sound)
        return context.out.text(
          `No fault ${faults.length === 0 ? 'was found' : 'is left'} in ${tables} ${tables === 1 ? 'table' : 'tables'}.\n`,
        );
      throw new PgorbitError('rows-inconsistent', 'the rows of the cluster are not consistent', {
        hint: advice.join('\n'),
      });
    },
  );
};
