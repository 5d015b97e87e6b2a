/** What keeps vacuum on a primary from removing and freezing old rows. */
import { printable } from '../system/printable.ts';
import { boolean, described, number, object, text, word, type TypeOf } from './schema.ts';

export const xminHolder = object({
  kind: described(word<'slot' | 'session' | 'prepared'>(), 'slot, session or prepared'),
  name: described(text, "the slot's name, the process ID, or the prepared transaction's name"),
  age: described(number, 'in transactions'),
  active: described(boolean, 'false for a prepared transaction, and a slot that is not in use'),
});
export type XminHolder = TypeOf<typeof xminHolder>;

const KINDS = { slot: 'the slot', session: 'process', prepared: 'the prepared transaction' };

export const describeHolder = ({ kind, name }: XminHolder): string =>
  `${KINDS[kind]} ${printable(name)}`;
