/** The calls of `pgorbit undo`. They go to the agent of the host that archives the group's WAL. */
import * as z from 'zod';
import { mistake } from '../../../model/mistake.ts';
import { ALWAYS_TRIGGERS, MERGE_MODES, MOST_IDS, type UndoResult } from '../../../model/undo.ts';
import type { ErrorReport } from '../../../system/errors.ts';
import { call, modelled, name, nothing, opaque } from '../define.ts';

const table = z.string().min(1).max(1024);

const subject = {
  mistake: modelled(mistake),
  earlier: z.array(modelled(mistake)).max(MOST_IDS).optional(),
  trusted: z.array(table).optional(),
};

export const begin = call({
  name: 'POST /v1/undo/begin',
  summary: "Begins a search for mistakes, or an undo, on the asked agent's host",
  request: z.strictObject({
    group: name,
    task: z.discriminatedUnion('do', [
      z.strictObject({
        do: z.literal('list'),
        since: z.number().min(0).max(8e15),
        rows: z.int().min(1),
        table: table.optional(),
        excluded: z.array(table).optional(),
      }),
      z.strictObject({ do: z.literal('find'), id: name }),
      z.strictObject({
        do: z.literal('plan'),
        id: name,
        more: z.array(name).max(MOST_IDS).optional(),
        merges: z.boolean().optional(),
        tables: z.array(table),
        known: modelled(mistake).optional(),
      }),
      z.strictObject({ do: z.literal('undo'), ...subject, merges: z.boolean().optional() }),
    ]),
  }),
  answer: z.object({ id: name }),
});

export const merge = call({
  name: 'POST /v1/undo/merge',
  summary: 'Begins to count or merge the rows of an undo, or to write the SQL for that',
  request: z.strictObject({
    group: name,
    task: z.discriminatedUnion('do', [
      z.strictObject({ do: z.literal('script'), ...subject }),
      z.strictObject({
        do: z.literal('merge'),
        ...subject,
        mode: z.enum(MERGE_MODES),
        alwaysTriggers: z.enum(ALWAYS_TRIGGERS).optional(),
      }),
    ]),
  }),
  answer: z.object({ id: name }),
});

export const look = call({
  name: 'GET /v1/undo',
  summary: 'The progress of a search, an undo or a merge; waits briefly for its result',
  request: z.strictObject({
    id: name,
    seen: z.string().regex(/^\d+$/).describe('how many of its lines the caller has'),
  }),
  answer: z.object({
    lines: z.array(z.object({ kind: z.enum(['step', 'warn']), text: z.string() })),
    detail: z.string(),
    result: opaque<UndoResult | null>('null unless it has succeeded'),
    error: opaque<ErrorReport | null>('null unless it has failed'),
  }),
});

export const stop = call({
  name: 'POST /v1/undo/stop',
  summary: 'Cancels a search, an undo or a merge',
  request: z.strictObject({ id: name }),
  answer: nothing,
});
