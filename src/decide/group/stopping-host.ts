/** The rule that takes the primary off a host whose agent is about to shut its servers down. */
import { PgorbitError } from '../../system/errors.ts';
import { admitInGroup } from './conflicts.ts';
import { isStopping, type Context } from './context.ts';
import { finish } from './finish.ts';

/** By then, hosts that were told to stop together have all said so. */
const ANNOUNCE_MS = 500;

/** @param successors the members that could take over, the best first */
export function leaveStoppingHost(context: Context, successors: () => string[]): boolean {
  const { primary, promotion, term } = context.record;
  if (primary === null || !isStopping(context, primary)) return false;
  if (context.spec.failover !== 'automatic' || promotion !== null) return false;
  if (context.report(primary)?.ready !== true || isBusy(context)) return false;
  const [to] = successors();
  if (context.heldFor(`stopping:${term}`, true) < ANNOUNCE_MS || to === undefined) return false;
  const { host } = context.member(primary);
  finish(context, false, `canceled because host ${host} is stopping`, 'warning');
  const id = `stopping-${host}-${term}-${Math.round(context.input.now).toString(36)}`;
  context.change({
    operation: {
      id,
      kind: 'switchover',
      from: primary,
      to,
      step: 'checkpoint',
      // The failover that would follow otherwise loses as much, and waits for no slots either.
      losesSlots: true,
      awaitsTransactions: true,
    },
  });
  context.tell({
    level: 'info',
    kind: 'switchover',
    member: to,
    operation: id,
    message: `switching over to ${to}, because host ${host} of the primary ${primary} is stopping`,
  });
  return true;
}

function isBusy(context: Context): boolean {
  if (context.record.standbySite === true || context.input.site?.handOver != null) return true;
  try {
    admitInGroup(context, 'switchover');
    return false;
  } catch (error) {
    if (error instanceof PgorbitError) return true;
    throw error;
  }
}
