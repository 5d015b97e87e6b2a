/**
 * What a web request may ask for. It consists of names, IDs, a time and a number, and so can't
 * choose a path, a program, SQL, or an option of the shown command.
 */
import * as z from 'zod';
import { NAME, NAME_RULE } from '../../manifest/names.ts';
import { LONGEST_TTL_S } from '../../model/branch.ts';
import { ALWAYS_TRIGGERS } from '../../model/undo.ts';

export const name = z.string().regex(NAME, `a name is ${NAME_RULE}`);
const optional = name.exactOptional();
const group = optional;

/** `group` may be left out if the cluster has only one. The preview chooses what else is left out. */
export const ACTION = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('switchover'), group, to: optional }),
  z.strictObject({
    kind: z.literal('add'),
    group,
    role: z.enum(['replica', 'logger', 'standby']),
    name: optional,
    host: optional,
  }),
  // Without `member`, all members of the group restart, one at a time.
  z.strictObject({ kind: z.literal('restart'), group, member: optional }),
  z.strictObject({ kind: z.enum(['remove', 'reinit', 'stop', 'start']), group, member: name }),
  z.strictObject({ kind: z.enum(['pause', 'resume']) }),
  z.strictObject({ kind: z.literal('backup'), group, incremental: z.boolean().exactOptional() }),
  z.strictObject({
    kind: z.literal('branch-create'),
    group,
    name: optional,
    /** Without it, the branch has the present data. */
    at: z.iso
      .datetime({ offset: true, error: 'write a time with its zone, as in 2026-11-21T11:30:00Z' })
      .max(40)
      .exactOptional(),
    ttlSeconds: z.int().min(1).max(LONGEST_TTL_S).exactOptional(),
  }),
  z.strictObject({ kind: z.enum(['branch-reset', 'branch-remove']), name, host: optional }),
  z
    .strictObject({
      kind: z.literal('undo'),
      group,
      id: z.string().regex(/^\d{1,9}-[\dA-F]{1,16}$/, 'an ID is written as 1-3000A28'),
      merge: z.enum(['all', 'rest']).optional(),
      alwaysTriggers: z.enum(ALWAYS_TRIGGERS).optional(),
    })
    .refine(
      ({ merge, alwaysTriggers }) => merge !== undefined || alwaysTriggers === undefined,
      'alwaysTriggers needs merge',
    ),
]);

export const ORDER = z.strictObject({
  /** Orders with the same id run once. */
  id: z.string().regex(/^[\w-]{8,64}$/),
  request: ACTION,
  /** Describes the state that was previewed. The order is refused if that has changed. */
  basis: z.string().max(64),
  confirm: z.string().max(64).exactOptional(),
});
