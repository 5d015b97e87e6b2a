/** Answers the calls of common/api/calls/restore.ts. */
import { requireRelease } from '../../../contract/release.ts';
import { whyNoDelta, whyNoUpgrade, whyNotInPlace } from '../../../decide/cluster/restore.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { currentStatus } from '../../status/current-status.ts';
import type { Handlers } from '../handler.ts';
import { begunBy } from '../../rpc/server.ts';

export const RESTORE_HANDLERS = {
  'POST /v1/restore': async (agent, request, context) => {
    const { cluster, site } = agent.view;
    if (request.action.do !== 'cancel' && cluster !== null) {
      const isMajor = request.action.do === 'upgrade' || request.action.do === 'rollback';
      const { agents } = await currentStatus(agent);
      const what = isMajor ? 'a major upgrade' : 'a restore in place';
      requireRelease(agents, 'restore-in-place', what);
      const isDelta = request.action.do === 'begin' && request.action.source.delta === true;
      if (isDelta) requireRelease(agents, 'delta-restore', 'a delta restore');
      if (cluster.document.stopped)
        throw new PgorbitError('state-conflict', 'the cluster was stopped by `pgorbit down`', {
          hint: 'run `pgorbit up` first; the primary need not work',
        });
      const { spec } = cluster.document;
      const refusal =
        (isMajor ? whyNoUpgrade(spec, site !== null) : null) ??
        whyNotInPlace(spec, request.group, site !== null) ??
        (isDelta ? whyNoDelta(spec, request.group) : null);
      if (refusal !== null && request.action.do !== 'discard') throw refusal;
    }
    return {
      id: await agent.decider.operate({ kind: 'restore', ...request, begun: begunBy(context) }),
    };
  },
} satisfies Partial<Handlers>;
