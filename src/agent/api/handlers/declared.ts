/** Answers the calls of common/api/calls/declared.ts. */
import { freshReports, lastReports } from '../../declared/drift.ts';
import { lastDriftOf } from '../../declared/last-drift.ts';
import { inTurn, setRolePassword, tellOfPassword } from '../../declared/passwords.ts';
import { begunBy } from '../../rpc/server.ts';
import { currentStatus } from '../../status/current-status.ts';
import type { Handlers } from '../handler.ts';

export const DECLARED_HANDLERS = {
  'POST /v1/declared': async (agent, { spec, passwords = [], last }) => {
    if (last === true) return lastReports(agent);
    const wanted = spec ?? agent.view.cluster?.document.spec;
    // It goes on when the caller gives up, so that `status` can show the result.
    return { groups: await freshReports(agent, wanted, passwords, agent.changes.stopping) };
  },

  'POST /v1/role/password': (agent, given, context) =>
    inTurn(agent, async () => {
      const status = await currentStatus(agent);
      const { changed } = await lastDriftOf(agent).during(given.group, false, async () => ({
        changed: await setRolePassword(agent, status, given),
        report: null,
      }));
      if (changed) tellOfPassword(agent, given, begunBy(context).by);
      return { changed };
    }),
} satisfies Partial<Handlers>;
