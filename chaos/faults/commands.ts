/** Commands that an operator types in the middle of faults. They may fail. */
import { describeEnd } from '../host.ts';
import type { Undo } from '../machines/network.ts';
import { choose, type FaultContext } from './context.ts';
import type { Fault } from './plan.ts';

const TEMPORARY_MEMBER = 'n9';

/** Runs a command, and logs its result. */
export async function command({ cluster, note }: FaultContext, ...args: string[]): Promise<void> {
  note(`${args.join(' ')} begins`);
  note(`${args.join(' ')} ${describeEnd(await cluster.cli(...args, '--timeout', '20s'))}`);
}

/** Adds a member during the other faults, and removes it at the end. */
export function addTemporaryMember(context: FaultContext, { pick }: Fault): Undo {
  const { hosts, storage } = context.cluster.topology;
  const role = storage === 'local' && pick[1] < 0.5 ? 'logger' : 'replica';
  const host = choose(hosts, pick[0]);
  const added = command(context, 'add', role, '--name', TEMPORARY_MEMBER, '--host', host);
  return async () => {
    await added;
    await command(context, 'remove', TEMPORARY_MEMBER, '--yes');
  };
}

/** Removes the temporary member if a fault has prevented its removal. */
export async function removeTemporaryMember(context: FaultContext): Promise<void> {
  const group = context.status().groups[0];
  if (!group?.members.some((member) => member.name === TEMPORARY_MEMBER)) return;
  if (group.primary === TEMPORARY_MEMBER) await command(context, 'switchover');
  await command(context, 'remove', TEMPORARY_MEMBER, '--yes');
}
