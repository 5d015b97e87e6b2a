import type { Operated } from '../../control/operate/operate.ts';
import type { Context } from '../context.ts';

export function printOperated({ out }: Context, result: Operated): void {
  out.text(`${result.message}.\n`);
  out.document(result);
}
