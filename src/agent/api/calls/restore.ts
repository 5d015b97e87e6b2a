/** The call for a restore in place, and for a major upgrade, which is one. */
import * as z from 'zod';
import { requireRelease } from '../../../contract/release.ts';
import { whyNoUpgrade, whyNotInPlace } from '../../../decide/cluster/restore.ts';
import type { RestoreAction } from '../../../model/restore.ts';
import { NEWEST, OLDEST } from '../../../model/versions.ts';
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
  z.strictObject({
    do: z.literal('upgrade'),
    engine: z.strictObject({
      kind: z.literal('postgres'),
      version: z.int().min(OLDEST).max(NEWEST),
      bin: z.string().max(4096).regex(/^\//).nullable(),
    }),
    rehearse: z.literal(true).exactOptional(),
    jobs: z.int().min(1).max(256).exactOptional(),
  }),
  z.strictObject({ do: z.literal('rollback'), acceptLoss: z.boolean() }),
  z.strictObject({ do: z.literal('switch'), id: name, at: z.iso.datetime() }),
  z.strictObject({ do: z.literal('cancel'), id: name }),
  z.strictObject({ do: z.literal('discard') }),
]);

export const restore = call({
  name: 'POST /v1/restore',
  summary:
    'Begins, continues or cancels a restore in place or a major upgrade, or discards the kept data',
  since: SINCE,
  callers: ADMINISTRATOR,
  leader: true,
  request: z.strictObject({ group: name, action }),
  answer: z.object({ id: z.string() }),
}).handledBy(async (agent, request) => {
  const { cluster, site } = agent.view;
  if (request.action.do !== 'cancel' && cluster !== null) {
    const isMajor = request.action.do === 'upgrade' || request.action.do === 'rollback';
    // An older leading agent would go on deciding as if there were no restore.
    requireRelease(
      (await currentStatus(agent)).agents,
      SINCE,
      isMajor ? 'a major upgrade' : 'a restore in place',
    );
    if (cluster.document.stopped)
      throw new PgorbitError('state-conflict', 'the cluster was stopped by `pgorbit down`', {
        hint: 'run `pgorbit up` first; the primary need not work',
      });
    const { spec } = cluster.document;
    const refusal =
      (isMajor ? whyNoUpgrade(spec, site !== null) : null) ??
      whyNotInPlace(spec, request.group, site !== null);
    if (request.action.do === 'upgrade' && agent.changes.progress()?.state === 'running')
      throw new PgorbitError('locked', 'the manifest is being changed just now', {
        hint: 'try again when that has ended; `pgorbit up` waits for it',
      });
    if (refusal !== null && request.action.do !== 'discard') throw refusal;
  }
  return { id: await agent.decider.operate({ kind: 'restore', ...request }) };
});
