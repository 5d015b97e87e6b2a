/** Implements `pgorbit reinit`. */
import { lacking, requireRelease } from '../../contract/release.ts';
import { chooseMember } from '../../decide/cluster/names.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { Control } from '../../common/control.ts';
import { operate, type Operated, type Planned } from './operate.ts';
import { COPY_TIMEOUT_MS } from '../observe/follow.ts';

/** Replaces the data of a member by a new copy, and waits until it streams again. */
export function reinitialize(
  control: Control,
  wanted: string,
  { source: from, force, acceptLoss }: { source?: string; force?: boolean; acceptLoss?: boolean },
): Promise<Operated> {
  const plan = (groups: StatusDocument['groups'], { agents }: StatusDocument): Planned => {
    const { group, member } = chooseMember(groups, wanted);
    const step = `reinitialize ${member.name}`;
    if (member.role === 'standby' && from === undefined && lacking(agents, 'reinit').length > 0)
      return {
        request: { kind: 'reclone', group: group.name, members: [member.name], drainMs: 0 },
        step,
      };
    requireRelease(agents, 'reinit', `reinitializing ${member.name}`);
    if (acceptLoss === true) requireRelease(agents, 'safe-defaults', '`--accept-loss`');
    return {
      request: {
        kind: 'reinit',
        group: group.name,
        member: member.name,
        ...(from !== undefined && { from: chooseMember([group], from).member.name }),
        ...(force === true && { force }),
        ...(acceptLoss === true && { acceptLoss }),
      },
      step,
    };
  };
  return operate(control, plan, COPY_TIMEOUT_MS);
}
