/** Passes a request through the checks of the real one, for a preview. */
import type { GroupRecord } from '../../model/record.ts';
import type { DecisionInput } from './context.ts';
import { acceptMaintenance } from './maintenance.ts';
import { acceptRequest } from './request.ts';

export const REHEARSED = ['switchover', 'restart', 'reinit', 'stop', 'start', 'pause'] as const;
export type Rehearsed = (typeof REHEARSED)[number];

/** Stands for the id and the time in a record that is never written. */
const UNUSED = 'dry-run';

/**
 * @param member for a switchover, the new primary; null for the default of the command
 * @throws PgorbitError if the request would be refused
 */
export function acceptRehearsed(
  input: DecisionInput,
  record: GroupRecord,
  kind: Rehearsed,
  member: string | null,
): ReturnType<typeof acceptRequest> {
  const { group } = record;
  const which = { group, member: member ?? '' };
  switch (kind) {
    case 'switchover':
      return acceptRequest(input, record, { kind, group, to: member }, UNUSED);
    case 'restart': {
      const members = member === null ? null : [member];
      return acceptRequest(input, record, { kind, group, members }, UNUSED);
    }
    case 'reinit':
      return acceptRequest(input, record, { kind, ...which }, UNUSED);
    case 'stop':
      return acceptMaintenance(input, record, { kind, ...which, force: false, at: UNUSED });
    case 'start':
      return acceptMaintenance(input, record, { kind, ...which });
    case 'pause':
      return acceptMaintenance(input, record, { kind, group, at: UNUSED });
  }
}
