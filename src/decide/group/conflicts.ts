/** Asks the table of conflicts about a request for one group. */
import type { Envelope } from '../../model/operation.ts';
import { admit, type Wish } from '../operation/admit.ts';
import { NOTHING_RUNS, withRecord } from '../operation/running.ts';
import type { Context } from './context.ts';

/** Like admit(), with the record that the request is about to change. */
export const admitInGroup = (context: Context, wish: Wish, own?: string): Envelope | null =>
  admit(wish, withRecord(context.input.running ?? NOTHING_RUNS, context.record), {
    group: context.record.group,
    own: [own],
    isFailing: (member) => context.report(member)?.error !== null,
  });
