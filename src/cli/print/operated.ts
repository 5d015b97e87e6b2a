import type { Context } from '../context.ts';

export function printOperated<R extends { message: string }>({ out }: Context, result: R): void {
  out.text(`${result.message}.\n`);
  out.document(result);
}
