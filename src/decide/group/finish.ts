/** Ends an operation and keeps its result in the record for the client that waits for it. */
import type { Context } from './context.ts';
import type { OperationResult } from '../../model/record.ts';
import type { ErrorReport } from '../../system/errors.ts';
import type { EventDraft } from '../../system/event.ts';
import { begunOf } from '../operation/stored.ts';

/** How many results a record keeps. */
export const RESULTS_KEPT = 10;

/** Ends the operation in progress, if there is one. */
export function finish(
  context: Context,
  ok: boolean,
  message: string,
  level: EventDraft['level'] = ok ? 'info' : 'error',
  error?: ErrorReport,
): void {
  const operation = context.record.operation;
  if (operation === null) return;
  const { id, kind } = operation;
  const begun = begunOf(operation);
  const result: OperationResult = {
    id,
    kind,
    ok,
    message,
    ...(error && { error }),
    ...(begun && { begun }),
  };
  context.tell({
    level,
    kind: `${operation.kind}-${ok ? 'done' : 'failed'}`,
    operation: operation.id,
    message,
  });
  context.change({
    operation: null,
    results: [result, ...context.record.results].slice(0, RESULTS_KEPT),
  });
}
