/** Whether a group can do without one of its members for a moment. Pure. */
import type { GroupStatus } from '../../model/api.ts';
import { acknowledgementsOf } from './quorum.ts';

/** A voter that lags by more than this would delay commits noticeably. */
const LAG_BYTES = 16 * 1024 * 1024;

/**
 * Says what has to happen before the member can restart without delaying commits; null if it can
 * restart now. With two voters every commit needs the member, so waiting would not help.
 */
export function obstacleToRestart(group: GroupStatus, member: string): string | null {
  const voters = group.members.filter(({ voter }) => voter);
  if (group.commit !== 'quorum' || !voters.some(({ name }) => name === member)) return null;
  if (group.primary === null) return `a primary of ${group.name}`;
  if (group.operation !== null) return `the end of the operation in ${group.name}`;
  const others = voters.filter(({ name }) => name !== member && name !== group.primary);
  const absent = others.filter(
    ({ state, synchronous, lagBytes }) =>
      state !== 'streaming' || !synchronous || (lagBytes ?? 0) > LAG_BYTES,
  );
  const needed = Math.min(acknowledgementsOf(voters.length), others.length);
  return others.length - absent.length >= needed
    ? null
    : `${absent.map(({ name }) => name).join(' or ')} to acknowledge commits`;
}
