/** The calls that take and list backups. */
import * as z from 'zod';
import { CLUSTER } from '../../../contract/documents.ts';
import { RECOVERY_WINDOW } from '../../../contract/recovery.ts';
import { ADMINISTRATOR, HOSTS } from '../../rpc/rights.ts';
import { call, name, nothing, onlyGroup, stored } from '../define.ts';

const repository = z
  .string()
  .regex(/^(\/|s3:\/\/)/)
  .exactOptional()
  .describe("a folder on the asked agent's host, or s3://BUCKET/PREFIX; default: `archive.to`");

const backup = z.looseObject({
  label: name,
  group: name,
  kind: z.enum(['full', 'incremental']),
  source: name.describe('the member that was copied'),
  stopLsn: z.string(),
  stoppedAt: z.string().describe('the earliest time to which it can be restored, ISO 8601'),
  bytes: z.int(),
});

export const take = call({
  name: 'POST /v1/backup',
  summary: "Takes a backup on the asked agent's host, and returns when it is complete",
  request: z.strictObject({
    group: onlyGroup,
    repository,
    source: name
      .exactOptional()
      .describe("primary, replica, or a member's name; default: the primary, unless it is damaged"),
    incremental: z.boolean().exactOptional(),
    checkpoint: z.enum(['fast', 'spread']).exactOptional().describe('default: fast'),
    rate: z.int().min(1).exactOptional().describe('the maximum rate, in bytes per second'),
  }),
  answer: z.object({ repository: z.string(), backups: z.array(backup) }),
});

export const list = call({
  name: 'GET /v1/backups',
  summary: "The cluster's backups in a repository, as `pgorbit backup ls --json` prints them",
  request: z.strictObject({ group: onlyGroup.describe('default: all groups'), repository }),
  answer: z.object({
    repository: z.string(),
    backups: z.array(backup),
    damaged: z.array(z.object({ path: z.string(), message: z.string() })),
  }),
});

export const window = call({
  name: 'GET /v1/backups/window',
  summary: "The times to which a group can be restored, as the asked agent's host finds them",
  request: z.strictObject({ group: onlyGroup }),
  answer: z.object({
    window: stored(RECOVERY_WINDOW),
    document: stored(CLUSTER),
    hasOtherSite: z.boolean(),
  }),
});

export const look = call({
  name: 'POST /v1/backups/look',
  summary:
    "Has the asked agent's host check at once whether the archives that it writes have a gap",
  callers: [...HOSTS, ...ADMINISTRATOR],
  request: z.object({
    group: name,
    systemIdentifier: z.string(),
    segment: z
      .string()
      .regex(/^[0-9A-F]{24}$/)
      .optional()
      .describe('a segment that seems to be damaged'),
  }),
  answer: nothing,
});
