/**
 * How the kinds of storage differ, for decisions. They ask for a property here, never for the name
 * of the kind. The operations on storage are in members/storage.
 */
import type { GroupSpec, Storage } from './spec.ts';

/** A member's storage. A group on a network volume has `shared`, which has the same properties. */
export type StorageKind = Storage | 'network';

export interface StorageTraits {
  /** Whether the data of the primary and the replicas belong to the group's volume. */
  onVolume: boolean;
  /** Whether a primary must hold a lease, because its successor could not fence it. */
  needsLease: boolean;
  /**
   * Whether a new primary fences its predecessors and replays the WAL that they have left. If not,
   * the voters promise the term, and the member with the most WAL is elected.
   */
  readsLeftWal: boolean;
  /** Whether diverged data are rewound. If not, a new clone is cheaper. */
  rewinds: boolean;
}

const TRAITS: Readonly<Record<StorageKind, StorageTraits>> = {
  local: { onVolume: false, needsLease: true, readsLeftWal: false, rewinds: true },
  shared: { onVolume: true, needsLease: false, readsLeftWal: true, rewinds: false },
  network: { onVolume: true, needsLease: false, readsLeftWal: true, rewinds: false },
};

/** The properties of the storage of a group, or of a member's place. */
export const traitsOf = ({ storage }: { storage: StorageKind }): StorageTraits => TRAITS[storage];

/** The folder below which a member is to keep its WAL; null for its data directory. */
export const walRootOf = (group: GroupSpec, member: string): string | null =>
  group.members[member]?.role === 'logger'
    ? null
    : (group.members[member]?.wal ?? group.wal ?? null);
