/** The calls of `pgorbit adopt`. The secrets of a new cluster begin an adoption. */
import * as z from 'zod';
import { origin, sourceServer } from '../../../contract/adoption.ts';
import { phaseOf } from '../../../decide/adoption/view.ts';
import { routerHosts } from '../../../manifest/routers.ts';
import type { SourceState } from '../../../model/adoption.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { finishAdoption } from '../../adoption/finish.ts';
import { ADMINISTRATOR } from '../../rpc/rights.ts';
import { call, name, nothing, opaque, port, stored } from '../define.ts';

const COMMON = {
  since: '0.2.0',
  callers: ADMINISTRATOR,
  leader: true,
  forwardMs: 120_000,
} as const;

export const lookAtSource = call({
  name: 'GET /v1/adoption/source',
  summary: 'Asks the server that is being adopted for its state',
  ...COMMON,
  request: nothing,
  answer: z.object({
    state: opaque<SourceState>('as in the status'),
    forMs: z.number().describe('how long it has had this state'),
    routersRun: z.boolean(),
  }),
}).handledBy(async ({ keeper, now, view, decider }) => {
  const { sight, since } = await keeper.source.look();
  const spec = view.cluster?.document.spec;
  const routersRun = Object.values(spec?.groups ?? {}).every((group) =>
    routerHosts(spec!, group).every((host) => decider.router(group.name, host.name)?.ports),
  );
  return { state: sight.state, forMs: now() - since, routersRun };
});

export const changeAdoption = call({
  name: 'POST /v1/adoption',
  summary: 'Changes the phase or the source of an adoption, unless the promotion has begun',
  ...COMMON,
  request: z.strictObject({
    phase: z.enum(['following', 'finishing', 'abandoned']),
    source: z
      .strictObject({
        origin: stored({ version: 1, schema: origin }),
        server: stored({ version: 1, schema: sourceServer }),
      })
      .exactOptional(),
  }),
  answer: nothing,
}).handledBy(async ({ keeper: { source: keeper } }, { phase, source }) => {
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
});

export const finish = call({
  name: 'POST /v1/adoption/finish',
  summary: 'Begins the promotion, if the stopped source has sent all its WAL',
  ...COMMON,
  request: z.strictObject({
    stoppedAt: z
      .string()
      .regex(/^[\dA-F]{1,8}\/[\dA-F]{1,8}$/i)
      .exactOptional(),
    acceptStandbys: z.boolean().exactOptional(),
    standbys: z
      .array(z.strictObject({ host: name, port }))
      .max(32)
      .exactOptional(),
  }),
  answer: z.object({ notes: z.array(z.string()).describe('about the other standbys') }),
}).handledBy(async (agent, claims, { signal }) => ({
  notes: await finishAdoption(agent, claims, signal),
}));
