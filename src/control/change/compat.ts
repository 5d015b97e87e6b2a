/** What `up` does with a cluster that an earlier release has made. */
import type { ChangePlan, ChangeRequest } from '../../common/api/calls/change.ts';
import { requireChanges, wantedBy } from '../../common/change.ts';
import type { Cluster } from '../../common/client/cluster.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import { isInForce } from './manifest.ts';

/**
 * Needed for agents of 0.1.0, which lack `changes`: `up` can start their cluster, but not change it.
 * This release may have other defaults for the manifest in force. They wait until all agents are
 * upgraded, so that `up` can upgrade them.
 */
export async function startUnchanged(
  cluster: Cluster,
  request: ChangeRequest,
  { revision, document }: { revision: number; document: ClusterDocument },
  status: StatusDocument,
): Promise<ChangePlan> {
  const isKept = request.manifest !== undefined && isInForce(request.manifest, document);
  const wanted = wantedBy(isKept ? {} : request, document, status);
  if (wanted.changes.length > 0) requireChanges(status);
  if (document.stopped)
    await cluster.call('POST /v1/apply', { revision, document: { ...document, stopped: false } });
  return { ...wanted, id: null, notes: [], warnings: [], revision };
}
