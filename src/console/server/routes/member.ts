/** The log of a member. */
import * as z from 'zod';
import { LOG_LINES, type LogPart } from '../../api/member.ts';
import { route } from '../route.ts';

const name = z.string().min(1).max(256);

export const log = route({
  method: 'GET',
  path: '/api/log',
  // A server logs statements, which can hold data and passwords.
  role: 'operator',
  request: z.object({
    group: name,
    member: name,
    offset: z
      .string()
      .regex(/^\d{1,15}$/, 'expected the offset of the last answer')
      .optional(),
  }),
  handle: (
    { cluster, control: { signal }, serving },
    { group, member, offset },
  ): Promise<LogPart> =>
    cluster.callHost(
      serving.host,
      'GET /v1/logs',
      { group, member, offset: offset ?? '-1', lines: String(LOG_LINES) },
      { signal, timeoutMs: 5_000 },
    ),
});
