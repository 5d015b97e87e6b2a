/** The calls that read the documents of the cluster, and begin operations. */
import * as z from 'zod';
import type { VolumeStatus } from '../../../model/api.ts';
import { call, name, nothing, opaque, stored } from '../define.ts';
import { CLUSTER, SECRETS } from '../../../contract/documents.ts';
import { operateRequest } from '../../../model/requests.ts';

export const inForce = call({
  name: 'GET /v1/cluster',
  summary: 'The cluster document, with the manifest in force',
  leader: true,
  request: nothing,
  answer: z.object({ revision: z.int(), document: stored(CLUSTER).nullable() }),
});

export const secrets = call({
  name: 'GET /v1/secrets',
  summary: 'The PostgreSQL accounts of the cluster',
  leader: true,
  request: nothing,
  answer: z.object({ secrets: stored(SECRETS).nullable() }),
});

/** The agents set the password again if a failover has lost the change. */
export const storePassword = call({
  name: 'POST /v1/password',
  summary: 'Stores the new password of the superuser',
  leader: true,
  request: z.object({ password: z.string().min(1) }),
  answer: nothing,
});

export const replacePasswords = call({
  name: 'POST /v1/passwords',
  summary: "Gives all of pgorbit's roles new random passwords, unless there is another site",
  leader: true,
  request: nothing,
  answer: z.object({ replaced: z.boolean() }),
});

export const operate = call({
  name: 'POST /v1/operate',
  summary: 'Begins an operation of a group; its result appears in the status under the id',
  leader: true,
  request: operateRequest,
  answer: z.object({ id: z.string() }),
});

export const noteCheck = call({
  name: 'POST /v1/page-check',
  summary: 'Records whether a backup has found a damaged page on a member',
  leader: true,
  request: z.object({ group: name, member: name, page: z.string().nullable(), time: z.string() }),
  answer: nothing,
});

export const volumeUsage = call({
  name: 'POST /v1/volume/usage',
  summary: 'Measures what the members of a volume occupy',
  leader: true,
  forwardMs: 600_000,
  request: z.object({ volume: name }),
  answer: opaque<VolumeStatus>('what the volume holds'),
});

export const volumeReclaim = call({
  name: 'POST /v1/volume/reclaim',
  summary: 'Makes the members of a volume share their identical WAL segments',
  leader: true,
  forwardMs: 600_000,
  request: z.object({ volume: name }),
  answer: z.object({ freed: z.number(), segments: z.int() }),
});

export const volumeCompact = call({
  name: 'POST /v1/volume/compact',
  summary: "Rewrites one part of a primary's most wasteful files on btrfs; a reclone has to follow",
  leader: true,
  forwardMs: 3_600_000,
  request: z.object({ group: name }),
  answer: z.object({ rewritten: z.number(), left: z.number() }),
});
