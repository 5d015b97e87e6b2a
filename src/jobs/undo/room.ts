/** Keeps an undo from filling the members' disks with what it writes into the primary. Pure. */
import { parseSize } from '../../manifest/units.ts';
import type { MemberStatus } from '../../model/api.ts';
import {
  type Disk,
  disksInUse,
  type Need,
  refusalOf,
  type Reported,
  shortageOf,
} from '../../model/space.ts';
import { PgorbitError } from '../../system/errors.ts';

type Member = Reported & Pick<MemberStatus, 'derivedSettings' | 'keptData'>;

/** The settings that limit a server's WAL, in bytes. One without a limit is negative. */
export type WalLimits = Record<'max_wal_size' | 'max_slot_wal_keep_size' | 'wal_keep_size', number>;

export const hasAside = (members: readonly Member[]): boolean =>
  members.some(({ keptData = [] }) => keptData.length > 0);

/** Slots and `wal_keep_size` hold WAL back, and more is written until a checkpoint removes it. */
function mostWal({ role, derivedSettings = [] }: Member, ofPrimary: WalLimits): number {
  const limit = (name: keyof WalLimits): number =>
    parseSize(derivedSettings.find((one) => one.name === name)?.value ?? '') ?? ofPrimary[name];
  const [cycle, slots] = [limit('max_wal_size'), limit('max_slot_wal_keep_size')];
  if (role === 'logger' || slots < 0) return Infinity;
  return cycle + Math.max(cycle, slots, limit('wal_keep_size'));
}

/**
 * The rows take their size twice on each member: in the tables, and in the WAL.
 * @param scratch the disk of the undo's copy, which the members have measured before it was made
 * @returns a function that is told each further amount, and throws `volume-full`
 */
export function roomOn(
  { members, walLimits }: { members: readonly Member[]; walLimits: WalLimits },
  scratch?: Disk,
): (bytes: number) => void {
  const now = (disk: Disk): Disk =>
    scratch?.id !== undefined && disk.id === scratch.id ? { ...scratch, place: disk.place } : disk;
  const needsOf = (member: Member, bytes: number): Need[] => {
    const disks = disksInUse(member);
    if (disks === null) return [];
    const { data, wal } = disks;
    const disk = now(data);
    return [
      { disk, dataBytes: member.role === 'logger' ? 0 : bytes },
      { disk: wal ? now(wal) : disk, walBytes: Math.min(bytes, mostWal(member, walLimits)) },
    ];
  };
  let written = 0;
  return (bytes) => {
    written += bytes;
    const shortage = shortageOf(
      'undo',
      members.flatMap((member) => needsOf(member, written)),
    );
    if (shortage === null) return;
    const otherwise = 'or choose fewer tables with --table';
    const { code, message, hint } = refusalOf(shortage, { hasAside: hasAside(members), otherwise });
    throw new PgorbitError(code, `nothing was changed: ${message}`, { hint });
  };
}
