/** Answers the calls of common/api/calls/change.ts. */
import { requestApply, requestChange, requestEdit } from '../../change/begin.ts';
import { newChangeId } from '../../../common/change.ts';
import { checkOwnHost } from '../../checks/own-host.ts';
import { setLock } from '../../leading/change-lock.ts';
import { byLeader } from '../../leading/leader.ts';
import type { Handlers } from '../handler.ts';
import { CHANGE_FORWARD_MS } from '../../../common/api/define.ts';
import type { ChangePlan } from '../../../common/api/calls/change.ts';

export const CHANGE_HANDLERS = {
  'POST /v1/change': (agent, request, context) => {
    // With an id, the request can safely be forwarded again when the leading agent changes.
    const onLeader = byLeader(
      agent,
      { name: 'POST /v1/change', forwardMs: CHANGE_FORWARD_MS },
      (named) => requestChange(agent, named, context),
    );
    return onLeader({ id: newChangeId(), ...request }, context) as Promise<ChangePlan>;
  },

  'GET /v1/change': async (agent, { id }) => ({ change: agent.changes.progress(id) }),

  'POST /v1/check': checkOwnHost,

  'POST /v1/lock': async (agent, request, { by }) => {
    await setLock(agent.store, agent.view, request, by);
    return {};
  },

  'POST /v1/apply': requestApply,

  'POST /v1/edit': requestEdit,
} satisfies Partial<Handlers>;
