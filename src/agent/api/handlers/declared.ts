/** Answers the calls of common/api/calls/declared.ts. */
import { declaredIn } from '../../../model/declared.ts';
import { freshReports, lastReports } from '../../declared/drift.ts';
import { lastDriftOf } from '../../declared/last-drift.ts';
import { inTurn, setRolePassword, tellOfPassword } from '../../declared/passwords.ts';
import { begunBy } from '../../rpc/server.ts';
import { currentStatus } from '../../status/current-status.ts';
import type { Handlers } from '../handler.ts';

export const DECLARED_HANDLERS = {
  'POST /v1/declared': async (agent, { spec, passwords = [], last }, { signal }) => {
    if (last === true) return lastReports(agent);
    const wanted = spec ?? agent.view.cluster?.document.spec;
    return { groups: await freshReports(agent, wanted, passwords, signal) };
  },

  'POST /v1/role/password': (agent, given, context) =>
    inTurn(agent, async () => {
      const status = await currentStatus(agent);
      const group = agent.view.cluster?.document.spec.groups[given.group];
      const work = async (): Promise<{ changed: boolean; report: null }> => ({
        changed: await setRolePassword(agent, status, given),
        report: null,
      });
      const { changed } = await (group
        ? lastDriftOf(agent).during(group, declaredIn({}), work)
        : work());
      if (changed) tellOfPassword(agent, given, begunBy(context).by);
      return { changed };
    }),
} satisfies Partial<Handlers>;
