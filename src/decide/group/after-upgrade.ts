/** The rule that ends a major upgrade. */
import type { Context } from './context.ts';

export function upgradeFinished(context: Context): boolean {
  const { upgraded, primary } = context.record;
  if (upgraded?.unfinished !== true || primary === null) return false;
  const { number, done, left } = context.report(primary)?.upgrade ?? {};
  if (number !== upgraded.number || !done) return false;
  const { unfinished: _, ...finished } = upgraded;
  context.change({ upgraded: { ...finished, ...(left && { left }) } });
  context.tell({
    level: 'info',
    kind: 'upgrade-finished',
    member: primary,
    message: 'the work on statistics and extensions after the upgrade has ended',
  });
  return true;
}
