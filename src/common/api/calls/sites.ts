/** The calls about sites. The agents of the other site may make some of them. */
import * as z from 'zod';
import type { Links } from '../../../model/report.ts';
import type { SecretsDocument } from '../../../model/spec.ts';
import {
  call,
  modelled,
  certificateRequest,
  certified,
  name,
  opaque,
  recoveryPoint,
  text,
} from '../define.ts';
import { SITES } from '../../rpc/rights.ts';
import { peerSite, type PeerSite, type SiteAnswer } from '../../../model/site.ts';

export const siteState = call({
  name: 'GET /v1/site',
  summary: "This site's state, for the other site",
  callers: SITES,
  leader: true,
  request: z.object({ from: name.describe("the caller's cluster id") }),
  answer: opaque<SiteAnswer>('the state'),
});

export const certificate = call({
  name: 'POST /v1/site/certificate',
  summary: 'Issues a new certificate to the other site, which holds a valid one',
  callers: SITES,
  leader: true,
  request: z.object({ request: certificateRequest }),
  answer: certified,
});

export const admit = call({
  name: 'POST /v1/site/admit',
  summary: 'Makes another cluster the standby site of this one',
  leader: true,
  request: z.object({
    request: certificateRequest,
    peer: modelled(peerSite),
  }),
  answer: opaque<Omit<PeerSite, 'key'> & { epoch: number; secrets: SecretsDocument }>(
    'how to reach this one',
  ),
});

export const handOver = call({
  name: 'POST /v1/site/switchover',
  summary: 'Begins to make another site the primary site; the status shows the progress',
  callers: SITES,
  leader: true,
  forwardMs: 30_000,
  request: z.object({
    to: text.describe('null: the standby site'),
    acceptLoss: z
      .boolean()
      .exactOptional()
      .describe('accept that unlogged tables are emptied, and logical slots stay behind'),
  }),
  answer: z.object({ to: name }),
});

export const promote = call({
  name: 'POST /v1/site/promote',
  summary: 'Makes this site the primary site after the other one was lost',
  leader: true,
  forwardMs: 60_000,
  request: z.strictObject({
    force: z.boolean().describe('confirms the loss of what this site has not received'),
  }),
  answer: z.object({ epoch: z.int(), points: z.record(name, recoveryPoint) }),
});

export const detach = call({
  name: 'POST /v1/site/detach',
  summary: 'Unlinks the two sites',
  callers: SITES,
  leader: true,
  forwardMs: 330_000,
  request: z.object({
    destroying: z
      .literal(true)
      .exactOptional()
      .describe("this cluster is about to be destroyed: only the other site's documents change"),
    leaving: z.literal(true).exactOptional().describe('the earlier name of `destroying`'),
  }),
  answer: z.object({
    told: z.boolean().describe('whether the other site was informed'),
    peer: name,
    cutOff: opaque<Links>('what a standby site has been cut off from').exactOptional(),
  }),
});
