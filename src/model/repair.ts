/** What the decider and a member's agent agree on before the member's data are replaced. */
import type { ErrorCode, ErrorReport } from '../system/errors.ts';
import { FORMER_TEXTS, reasonOf } from './compat.ts';
import type { MemberRecord } from './record.ts';
import { hasReplaced } from './restore.ts';
import { disksOf, recloneNeeds, waitForRoom } from './space.ts';

/** The fields by which an error says that the data are at fault, where its code does not. */
export const BAD_DATA = { reason: 'bad-data', hint: FORMER_TEXTS.reinitialize } as const;

const DATA_CODES: ReadonlySet<ErrorCode> = new Set([
  'wal-invalid',
  'state-corrupt',
  'other-cluster',
]);

/** Whether the error is evidence against the data. An error of an unknown cause is none. */
export const blamesData = (error: ErrorReport): boolean =>
  DATA_CODES.has(error.code) || reasonOf(error) === 'bad-data';

type Kept = NonNullable<MemberRecord['kept']>;

/** Whether the member's data of this incarnation are to be kept as `wal-lost`. */
export const keeps = (kept: Kept | undefined, incarnation: number): kept is Kept =>
  kept !== undefined && incarnation <= kept.incarnation;

export const leftToPerson = (member: string): ErrorReport => ({
  code: 'unsafe',
  message: 'it needs a new copy, which `reinit: manual` leaves to a person',
  hint: `pgorbit reinit ${member}`,
});

/** The way out for a member whose own files fill its disk. */
export const orStartAfresh = (member: string): string =>
  `or, if the primary works, give up its data with \`pgorbit reinit ${member} --accept-loss\``;

/** The error of a member whose disks have no room for a copy of `dataBytes`; otherwise null. */
export const noRoomForCopy = (
  member: Pick<MemberRecord, 'name' | 'replaced'>,
  dataBytes: number,
  disks: Parameters<typeof disksOf>[1],
): ErrorReport | null =>
  waitForRoom('reclone', recloneNeeds(disksOf(member.name, disks), dataBytes), {
    hasAside: hasReplaced(member),
    otherwise: orStartAfresh(member.name),
  });
