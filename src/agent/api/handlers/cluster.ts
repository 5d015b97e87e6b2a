/** Answers the calls of common/api/calls/cluster.ts. */
import { changeDocument } from '../../../consensus/change.ts';
import { SECRETS_KEY } from '../../../consensus/store.ts';
import { withNewPasswords, withPassword } from '../../../engine/accounts.ts';
import type { SecretsDocument } from '../../../model/spec.ts';
import { reclaimWal } from '../../host/reclaim.ts';
import type { Handlers } from '../handler.ts';
import { begunBy } from '../../rpc/server.ts';
import { compactPart } from '../../host/compaction.ts';

export const CLUSTER_HANDLERS = {
  'GET /v1/cluster': async (agent) => {
    const { cluster } = agent.view;
    return { revision: cluster?.revision ?? 0, document: cluster?.document ?? null };
  },

  'GET /v1/secrets': async (agent) => ({
    secrets: agent.view.secrets,
  }),

  'POST /v1/password': async (agent, { password }, context) => {
    // The command first stores the present password, as a trial.
    const isNew = password !== agent.view.secrets?.superuser.password;
    await changeDocument<SecretsDocument>(agent.store, SECRETS_KEY, (before) =>
      before === null ? null : withPassword(before, password),
    );
    const message = 'the password of postgres was set';
    if (isNew)
      agent.tell({ level: 'info', kind: 'password-set', message, by: begunBy(context).by });
    return {};
  },

  'POST /v1/passwords': async ({ store, view, tell }, _, context) => {
    if (view.site !== null) return { replaced: false };
    await changeDocument<SecretsDocument>(
      store,
      SECRETS_KEY,
      (old) => old && withNewPasswords(old),
    );
    tell({
      level: 'info',
      kind: 'passwords-replaced',
      by: begunBy(context).by,
      message:
        "the passwords of pgorbit's database roles are being changed (`pgorbit uri` prints the new URI)",
    });
    return { replaced: true };
  },

  'POST /v1/operate': async (agent, request, context) => ({
    id: await agent.decider.operate({ ...request, begun: begunBy(context) }),
  }),

  'POST /v1/page-check': async (agent, check) => {
    await agent.decider.operate({ kind: 'check', ...check });
    return {};
  },

  'POST /v1/volume/usage': (agent, { volume }) => agent.volumes.itemize(volume),

  'POST /v1/volume/reclaim': (agent, { volume }, context) =>
    reclaimWal(agent, volume, null, context.signal),

  'POST /v1/volume/compact': (agent, { group }, context) =>
    compactPart(agent, group, context.signal),
} satisfies Partial<Handlers>;
