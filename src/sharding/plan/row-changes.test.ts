import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { fieldsOf } from './row-changes.ts';

/** As record_out() in PostgreSQL's rowtypes.c. */
const rowOf = (values: (string | null)[]): string =>
  `(${values.map((one) => (one === null ? '' : /^$|["\\(),\s]/.test(one) ? `"${one.replaceAll(/["\\]/g, '$&$&')}"` : one)).join(',')})`;

it('reads the values of a row from its text', async () => {
  const value = fc.option(fc.string({ unit: fc.constantFrom(...'"\\(), \naä') }));
  await fc.assert(
    fc.property(fc.array(value, { minLength: 1 }), (values) => {
      expect(fieldsOf(rowOf(values))).toEqual(values);
    }),
  );
});
