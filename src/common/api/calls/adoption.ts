/** The calls of `pgorbit adopt`. The secrets of a new cluster begin an adoption. */
import * as z from 'zod';
import { origin, sourceServer, type SourceState } from '../../../model/adoption.ts';
import { finishClaims } from '../../../model/requests.ts';
import { call, modelled, nothing, opaque } from '../define.ts';

const COMMON = {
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
    logicalSlots: z
      .array(z.string())
      .exactOptional()
      .describe('as in its last answer; absent if this agent has had none'),
  }),
});

export const changeAdoption = call({
  name: 'POST /v1/adoption',
  summary: 'Changes the phase or the source of an adoption, unless the promotion has begun',
  ...COMMON,
  request: z.strictObject({
    phase: z.enum(['following', 'finishing', 'abandoned']),
    source: z
      .strictObject({
        origin: modelled(origin),
        server: modelled(sourceServer),
      })
      .exactOptional(),
  }),
  answer: nothing,
});

export const finish = call({
  name: 'POST /v1/adoption/finish',
  summary: 'Begins the promotion, if the stopped source has sent all its WAL',
  ...COMMON,
  request: finishClaims,
  answer: z.object({ notes: z.array(z.string()).describe('about the other standbys') }),
});
