import { rebalance } from '../../control/shards/rebalance.ts';
import type { Move } from '../../common/shards/servers.ts';
import type { Define } from '../command.ts';
import { renderTable } from '../print/table.ts';

const cellsOf = ({ database, table, shard, from, to }: Move) => ({
  database,
  table: shard === undefined ? table : `${table}, shard ${shard}`,
  from: from.join(', '),
  to: to.join(', '),
});

export const define: Define = (command) => {
  command
    .argument('[table...]', 'the tables (default: all)')
    .option('-d, --db <name>', 'the database (default: all, or postgres if tables are named)')
    .option('-g, --group <name>', 'the gtm, if the cluster has several')
    .option('--dry-run', 'show what would move, and change nothing');
  command.example('pgorbit rebalance\npgorbit rebalance --db shop orders');
  command.run<{ db?: string; group?: string; dryRun?: boolean }>(
    async (context, operands, { db, group, dryRun = false }) => {
      const moves = await rebalance(context, {
        group,
        database: db,
        tables: operands.flat() as string[],
        dryRun,
      });
      context.out.text(
        moves.length === 0 ? 'No table has to move.\n' : renderTable(moves, cellsOf),
      );
      context.out.document({ dryRun, moves });
    },
  );
};
