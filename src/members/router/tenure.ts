/** Tells apart the times for which the result of a login through a router holds. Pure. */
import type { GroupStatus } from '../../model/api.ts';

/**
 * A text that changes when the group's primary is started, promoted or restored, crashes, or gets
 * ready. The leading agent compares its own with that of a router's last login.
 */
export function tenureOf({ term, members }: Pick<GroupStatus, 'term' | 'members'>): string {
  const primary = members.find(({ role, state }) => role === 'primary' && state === 'running');
  return [term, primary?.name, primary?.pid, primary?.crash?.time].join();
}
