/** Answers the calls of common/api/calls/adoption.ts. */
import { proxyHosts } from '../../../manifest/routers.ts';
import { phaseOf } from '../../../decide/adoption/view.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { finishAdoption } from '../../adoption/finish.ts';
import type { Handlers } from '../handler.ts';

export const ADOPTION_HANDLERS = {
  'GET /v1/adoption/source': async ({ keeper, now, view, decider }) => {
    const { sight, since, last } = await keeper.source.look();
    const spec = view.cluster?.document.spec;
    const routersRun = Object.values(spec?.groups ?? {}).every((group) =>
      proxyHosts(spec!, group, 'router').every(
        (host) => decider.router(group.name, host.name)?.ports,
      ),
    );
    return {
      state: sight.state,
      forMs: now() - since,
      routersRun,
      ...(last && { logicalSlots: last.logicalSlots }),
    };
  },

  'POST /v1/adoption': async ({ keeper: { source: keeper } }, { phase, source }) => {
    await keeper.change((adoption, secrets) => {
      const present = phaseOf(adoption, keeper.record);
      if (present === 'promoting')
        throw new PgorbitError(
          'unsafe',
          `the cluster is already replacing ${adoption.origin.where}`,
          {
            hint: '`pgorbit adopt --finish` waits for the rest',
          },
        );
      if (present === 'abandoned' && phase !== 'abandoned')
        throw new PgorbitError('state-conflict', 'the adoption has been abandoned', {
          hint: '`pgorbit adopt --abandon` removes what is left',
        });
      if (source === undefined) return { ...secrets, adoption: { ...adoption, phase } };
      const { systemIdentifier, slot } = adoption.origin;
      if (source.origin.systemIdentifier !== systemIdentifier || source.origin.slot !== slot)
        throw new PgorbitError('unsafe', `${source.origin.where} is another database system`);
      const account = { user: source.server.user, password: source.server.password };
      const borrowed = { superuser: account, agent: account, replication: account };
      return { ...secrets, ...borrowed, adoption: { ...adoption, ...source, phase } };
    });
    // A look that has begun earlier may still create the slot.
    if (phase === 'abandoned') await keeper.look();
    return {};
  },

  'POST /v1/adoption/finish': async (agent, claims, { signal }) => ({
    notes: await finishAdoption(agent, claims, signal),
  }),
} satisfies Partial<Handlers>;
