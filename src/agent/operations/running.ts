/** Reads the running operations from an agent's documents. */
import { LOCK_EXPIRY_MS } from '../../common/change.ts';
import { runningIn, type Running } from '../../decide/operation/running.ts';
import type { ClusterView } from '../documents.ts';

export type OperationDocuments = Pick<
  ClusterView,
  'groups' | 'change' | 'site' | 'secrets' | 'lock'
>;

export const runningOf = ({ groups, change, site, secrets, lock }: OperationDocuments): Running =>
  runningIn({
    records: [...groups.values()].map(({ record }) => record),
    changes: change?.document,
    handOver: site?.document.handOver,
    adoption: secrets?.adoption,
    lock:
      lock === null || performance.now() - lock.seenAt > LOCK_EXPIRY_MS
        ? null
        : { command: lock.command, by: lock.by ?? lock.holder },
  });
