/** The call for a restore in place. */
import * as z from 'zod';
import { requireRelease } from '../../../contract/release.ts';
import { whyNotInPlace } from '../../../decide/cluster/restore.ts';
import type { RestoreAction } from '../../../model/restore.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import { currentStatus } from '../../status/current-status.ts';
import { call, name } from '../define.ts';

const SINCE = '0.2.0';

const action: z.ZodType<RestoreAction> = z.discriminatedUnion('do', [
  z.strictObject({
    do: z.literal('begin'),
    source: z.strictObject({
      kind: z.literal('backup'),
      repository: z.string().regex(/^(\/|s3:\/\/)/),
      backup: name,
      target: name,
      timeline: z.int().min(1).exactOptional(),
      jobs: z.int().min(1).exactOptional(),
      options: z.record(name, z.string().max(4096)),
    }),
  }),
  z.strictObject({ do: z.literal('undo') }),
  z.strictObject({ do: z.literal('switch'), id: name, at: z.iso.datetime() }),
  z.strictObject({ do: z.literal('cancel'), id: name }),
  z.strictObject({ do: z.literal('discard') }),
]);

export const restore = call({
  name: 'POST /v1/restore',
  summary: 'Begins, continues or cancels a restore in place, or discards the data that it has kept',
  since: SINCE,
  callers: ADMINISTRATOR,
  leader: true,
  request: z.strictObject({ group: name, action }),
  answer: z.object({ id: z.string() }),
}).handledBy(async (agent, request) => {
  const { cluster, site } = agent.view;
  if (request.action.do !== 'cancel' && cluster !== null) {
    // An older leading agent would go on deciding as if there were no restore.
    requireRelease((await currentStatus(agent)).agents, SINCE, 'a restore in place');
    if (cluster.document.stopped)
      throw new PgorbitError('state-conflict', 'the cluster was stopped by `pgorbit down`', {
        hint: 'run `pgorbit up` first; the primary need not work',
      });
    const refusal = whyNotInPlace(cluster.document.spec, request.group, site !== null);
    if (refusal !== null && request.action.do !== 'discard') throw refusal;
  }
  return { id: await agent.decider.operate({ kind: 'restore', ...request }) };
});
