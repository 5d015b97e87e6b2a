/** Answers the calls of common/api/calls/undo.ts. */
import { groupAmong } from '../../../decide/cluster/names.ts';
import { refuseUndo, withoutArchive } from '../../../decide/cluster/undo.ts';
import { isWriting, type UndoTask } from '../../../model/undo.ts';
import type { Agent } from '../../agent.ts';
import { begunBy, type CallContext } from '../../rpc/server.ts';
import { knownCluster } from '../backups.ts';
import type { Handlers } from '../handler.ts';
import { isArchived, choiceOf } from '../../../contract/repositories.ts';

async function begin(
  agent: Agent,
  { group, task }: { group: string; task: UndoTask },
  context: CallContext,
): Promise<{ id: string }> {
  const known = await knownCluster(agent, context);
  if (isWriting(task)) refuseUndo(known.status, group);
  const spec = groupAmong(Object.values(known.document.spec.groups), group);
  if (!isArchived(spec)) throw withoutArchive(group);
  const job = {
    ...known,
    group,
    task,
    host: agent.config.host,
    systemIdentifier: agent.view.groups.get(group)?.record.systemIdentifier ?? undefined,
    stored: { group, ...choiceOf(spec) },
  };
  return { id: agent.services.undo.begin(job, begunBy(context)) };
}

export const UNDO_HANDLERS = {
  'POST /v1/undo/begin': begin,
  'POST /v1/undo/merge': begin,

  'GET /v1/undo': ({ services }, { id, seen }) => services.undo.look(id, Number(seen)),

  'POST /v1/undo/stop': async ({ services }, { id }, context) => {
    services.undo.cancel(id, begunBy(context).by);
    return {};
  },
} satisfies Partial<Handlers>;
