import { expect, test } from 'vitest';
import { clusterSpec, groupSpec } from '../../decide/cluster/testing/specs.ts';
import { refuseUnstartable } from './start-needs.ts';

type Settings = Record<string, string>;
const spec = (settings: Settings) =>
  clusterSpec(['h1'], [groupSpec('main', { n1: ['h1', 'primary'] }, settings)]);
const change = (before: Settings, after: Settings) =>
  refuseUnstartable(spec(before), spec(after), async () => ({
    main: { preparedTransactions: 1, slots: 6, logicalSlots: 1 },
  }));

test('refuses settings with which existing slots or prepared transactions would prevent a start', async () => {
  await expect(change({ max_prepared_transactions: '5' }, {})).rejects.toThrow('transactions: 1');
  await expect(change({}, { max_replication_slots: '4' })).rejects.toThrow('slots: 6');
  await expect(change({ wal_level: 'logical' }, {})).rejects.toThrow('logical replication slots');
  await change({ wal_level: 'logical' }, { wal_level: 'logical', max_replication_slots: '6' });
  await change({}, { work_mem: '8MB' });
});
