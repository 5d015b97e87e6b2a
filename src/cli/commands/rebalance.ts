import { rebalance } from '../../control/shards/rebalance.ts';
import type { Move } from '../../control/shards/servers.ts';
import type { Define } from '../command.ts';
import { renderTable, type Column } from '../print/table.ts';

const COLUMNS: Column<Move>[] = [
  { title: 'database', value: ({ database }) => database },
  {
    title: 'table',
    value: ({ table, shard }) => (shard === undefined ? table : `${table}, shard ${shard}`),
  },
  { title: 'from', value: ({ from }) => from.join(', ') },
  { title: 'to', value: ({ to }) => to.join(', ') },
];

export const define: Define = (command, declare) => {
  command
    .argument('[table...]', 'the tables (default: all)')
    .option('-d, --db <name>', 'the database (default: all, or postgres if tables are named)')
    .option('-g, --group <name>', 'the gtm, where the cluster has several')
    .option('--dry-run', 'show what would move, and change nothing');
  declare<{ db?: string; group?: string; dryRun?: boolean }>(
    command,
    'pgorbit rebalance\npgorbit rebalance --db shop orders',
    async (context, operands, { db, group, dryRun = false }) => {
      const moves = await rebalance(context, {
        group,
        database: db,
        tables: operands.flat() as string[],
        dryRun,
      });
      context.out.text(
        moves.length === 0 ? 'No table has to move.\n' : renderTable(COLUMNS, moves),
      );
      context.out.document({ dryRun, moves });
    },
  );
};
