/** Answers the calls of common/api/calls/backups.ts. */
import { readWindowOf, runBackupCall } from '../backups.ts';
import { lookAgain } from '../../host/gaps.ts';
import type { Handlers } from '../handler.ts';
import { begunBy } from '../../rpc/server.ts';

export const BACKUPS_HANDLERS = {
  'POST /v1/backup': (agent, request, context) => {
    const what = { kind: 'backup', group: request.group ?? null, cancellable: true } as const;
    const backup = agent.operations.announce({ ...what, ...begunBy(context) });
    const signal = AbortSignal.any([context.signal, backup.canceled]);
    return backup.during(runBackupCall(agent, 'POST /v1/backup', request, { ...context, signal }));
  },

  'GET /v1/backups': (agent, request, context) =>
    runBackupCall(agent, 'GET /v1/backups', request, context),

  'GET /v1/backups/window': (agent, { group }, context) => readWindowOf(agent, group, context),

  'POST /v1/backups/look': async (agent, request, context) => {
    await lookAgain(agent, request, context);
    return {};
  },
} satisfies Partial<Handlers>;
