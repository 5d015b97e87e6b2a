/** Prepares a transaction on its datanodes, and finishes it there whichever server stops meanwhile. */
import { NO_STATE } from '../../router/session/session-state.ts';
import { sleep } from '../../system/lifecycle.ts';
import { UpstreamError } from '../../wire/client.ts';
import { ClientError } from '../../wire/server.ts';
import { GTM, isConnectionLost, rolledBack } from '../nodes.ts';
import type { Nodes } from '../session/connections.ts';
import type { Line } from '../session/line.ts';
import type { Progress } from './commits.ts';

/** The connections with which a commit is finished must not wait for those of other sessions. */
const URGENT = { state: NO_STATE, isUrgent: true };
const RETRY_MS = 50;
/** A failover must not lose a prepared transaction, whatever the session has set. */
const DURABLY = 'set local synchronous_commit = on';
/** SQLSTATE undefined_object: recovery.ts has already finished the prepared transaction. */
const UNDEFINED_OBJECT = '42704';

export async function prepareOn(datanodes: readonly Line[], gid: string): Promise<void> {
  const prepared = await Promise.allSettled(
    datanodes.map(({ backend }) => backend.run(`${DURABLY}; prepare transaction '${gid}'`)),
  );
  const failed = prepared.find((one) => one.status === 'rejected');
  if (failed !== undefined) {
    // On a server that has stopped, recovery.ts rolls the transaction back later.
    await Promise.all(
      datanodes
        .filter((_, i) => prepared[i]!.status === 'fulfilled')
        .map(({ backend }) => backend.run(`rollback prepared '${gid}'`).catch(() => undefined)),
    );
    throw isConnectionLost(failed.reason) ? rolledBack() : failed.reason;
  }
}

/**
 * Returns whether the gtm has recorded the commit of a transaction. If it has not, it records a
 * rollback, so that the transaction can never be committed.
 * @throws ClientError 08007 if the gtm cannot be reached
 */
export async function isDecided(nodes: Nodes, secret: string): Promise<boolean> {
  try {
    const gtm = await nodes.acquire(GTM, URGENT);
    try {
      const [[commits] = []] = await gtm.run(`select pg_catalog.pgxc_settle('${secret}')`);
      return commits === 't';
    } finally {
      nodes.release(GTM, gtm, false);
    }
  } catch (error) {
    throw new ClientError(
      '08007',
      'the outcome of the transaction is unknown because the gtm cannot be reached',
      { detail: String(error) },
    );
  }
}

/**
 * Commits a prepared transaction on a datanode, and waits for the datanode if it is down.
 * Meanwhile, commits.ts and snapshot.ts keep statements from seeing only a part of the transaction.
 */
export async function commitPrepared(
  nodes: Nodes,
  { node, backend: first }: Line,
  gid: string,
  progress: Progress,
): Promise<void> {
  let backend = first;
  for (;;) {
    try {
      await backend.run(`commit prepared '${gid}'`);
      break;
    } catch (error) {
      if (error instanceof UpstreamError && error.state === UNDEFINED_OBJECT) break;
      await sleep(RETRY_MS);
      if (!backend.closed) continue;
      const next = await nodes.acquire(node, URGENT).catch(() => null);
      // The transaction is committed. When the datanode is back, recovery.ts commits it there.
      if (next === null) return;
      backend = next;
    }
  }
  progress.committedOn(node);
  if (backend !== first) nodes.release(node, backend, true);
}
