/**
 * Schemas of the requests that callers other than administrators may send. A request that does not
 * match is answered with `usage`, and is not logged as an unexpected error.
 */
import * as z from 'zod';
import type { CallName } from '../../model/api.ts';
import { PgorbitError } from '../../system/errors.ts';

const name = z.string().max(256);
const port = z.int().min(1).max(65_535);
const certificateRequest = z.object({
  name,
  publicKey: z.string().max(4096),
  signature: z.string().max(1024),
});
const token = { name, secret: name, request: certificateRequest };

const SHAPES: Partial<Record<CallName, z.ZodType>> = {
  'POST /v1/join': z.object({ ...token, port }),
  'POST /v1/login': z.object(token),
  'POST /v1/certificate': z.object({ request: certificateRequest }),
  'POST /v1/announce': z.object({ address: name, port, seal: z.string().max(100) }),
  'POST /v1/detach': z.object({
    group: name,
    member: name,
    owner: z.object({ cluster: name, clusterId: name }),
  }),
  'GET /v1/site': z.object({ from: name }),
  'POST /v1/site/certificate': z.object({ request: certificateRequest }),
  'POST /v1/site/switchover': z.object({ to: name.nullable() }),
  'POST /v1/site/detach': z.object({ destroying: z.literal(true).optional() }),
};

/** @throws PgorbitError `usage` that names the first invalid field */
export function checkShape(call: CallName, request: object): void {
  const [issue] = SHAPES[call]?.safeParse(request).error?.issues ?? [];
  if (issue !== undefined)
    throw new PgorbitError(
      'usage',
      `the request "${call}" is malformed at ${issue.path.join('.') || 'its top level'}: ${issue.message}`,
    );
}
