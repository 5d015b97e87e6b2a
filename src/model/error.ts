/** An error as part of a document. */
import type { ErrorReport } from '../system/errors.ts';
import { described, nullable, objectOf, optional, text, word } from './schema.ts';

export const errorReport = objectOf<ErrorReport>({
  code: described(word(), 'a stable word: docs/errors.md explains each'),
  message: text,
  hint: optional(text),
  reason: optional(
    described(word(), 'a stable word for the cause, where the code does not say it'),
  ),
  subject: optional(
    described(text, "the member that can't be reached, or the work that holds a lock"),
  ),
});
export const errorOrNull = nullable(errorReport);
