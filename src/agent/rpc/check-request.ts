/** Checks the requests that an agent receives. */
import * as z from 'zod';
import { PgorbitError } from '../../system/errors.ts';

/** @throws PgorbitError `usage` with the first field that is wrong */
export function checkRequest(call: string, schema: z.core.$ZodType, request: object): void {
  const [issue] = z.safeParse(schema, request).error?.issues ?? [];
  if (issue !== undefined)
    throw new PgorbitError(
      'usage',
      `the request "${call}" is wrong at ${issue.path.join('.') || 'its top'}: ${issue.message}`,
      { hint: 'docs/api.md describes the requests' },
    );
}
