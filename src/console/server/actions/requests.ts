/**
 * What a web request may ask for. It consists of names, a time and a number, and so can't choose a
 * path, a program, SQL, or an option of the shown command.
 */
import * as z from 'zod';
import { NAME, NAME_RULE } from '../../../manifest/names.ts';
import { LONGEST_TTL_S } from '../../../model/branch.ts';
import type { ActionRequest, Order } from '../../api/actions.ts';

export const name = z.string().regex(NAME, `a name is ${NAME_RULE}`);
const optional = name.exactOptional();
const group = optional;

export const ACTION: z.ZodType<ActionRequest> = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('switchover'), group, to: optional }),
  z.strictObject({
    kind: z.literal('add'),
    group,
    role: z.enum(['replica', 'logger', 'standby']),
    name: optional,
    host: optional,
  }),
  z.strictObject({ kind: z.literal('restart'), group, member: optional }),
  z.strictObject({ kind: z.enum(['remove', 'reinit', 'stop', 'start']), group, member: name }),
  z.strictObject({ kind: z.enum(['pause', 'resume']) }),
  z.strictObject({ kind: z.literal('backup'), group, incremental: z.boolean().exactOptional() }),
  z.strictObject({
    kind: z.literal('branch-create'),
    group,
    name: optional,
    at: z.iso
      .datetime({ offset: true, error: 'write a time with its zone, as in 2026-11-21T11:30:00Z' })
      .max(40)
      .exactOptional(),
    ttlSeconds: z.int().min(1).max(LONGEST_TTL_S).exactOptional(),
  }),
  z.strictObject({ kind: z.enum(['branch-reset', 'branch-remove']), name, host: optional }),
]);

export const ORDER: z.ZodType<Order> = z.strictObject({
  id: z.string().regex(/^[\w-]{8,64}$/),
  request: ACTION,
  basis: z.string().max(64),
  confirm: z.string().max(64).exactOptional(),
});
