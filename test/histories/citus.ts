/** What is not demanded of Citus, because docs/reference/citus.md says that it differs. */
import { OUT_OF_ORDER } from './checks/order.ts';
import type { Finding } from './history.ts';

export const LEFT_OUT = [
  'the triggers, and the clean-ups and queues that join or lock across shards: Citus refuses them',
  'READ COMMITTED in every third workload, whose pgorbit.consistent_reads = on may cause 40001',
  'deadlocks on replicated tables: Citus locks such a table as a whole',
  `"${OUT_OF_ORDER}" for distributed tables: a query may see only the later of two commits`,
];

export const isRefused = (workload: string): boolean =>
  /_clean_up$|^distributed_queue$/.test(workload);

export const isDocumented = (
  workload: string,
  { check }: Finding,
  isRepeatable: boolean,
): boolean =>
  (isRepeatable && check === 'unexpected 40001') ||
  check === (workload.startsWith('distributed') ? OUT_OF_ORDER : 'unexpected 40P01');
