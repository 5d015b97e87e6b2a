/**
 * How the kinds of storage and of volume differ, for decisions. Decisions ask for a property here,
 * never for the name of the kind. The operations are in members/storage and in volume/kinds.ts.
 */
import type { GroupSpec, VolumeSpec } from './spec.ts';

/** A member's storage. A group on any kind of volume has `shared`. */
export type StorageKind = 'local' | VolumeSpec['kind'];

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
  /**
   * Whether the group's data are one image, which a new primary takes over, and of which the replicas
   * read snapshots. No host has a folder of such a volume.
   */
  movesImage: boolean;
}

export interface VolumeTraits extends StorageTraits {
  /**
   * Whether each member's folder is inside a disk image that the member's host attaches. If not, the
   * folders lie side by side in the volume's `path`, where an agent can read and clone them.
   */
  hasMemberImages: boolean;
  /** Whether the volume is on the one machine of its members, and is lost with that machine. */
  isOnMembersMachine: boolean;
  /** The uses that the kind does not allow, each with the words that its error message needs. */
  refusals: Partial<Record<'standby' | 'adopt' | 'wal' | 'restore' | 'deltaRestore', string>>;
}

const ON_VOLUME = {
  onVolume: true,
  needsLease: false,
  readsLeftWal: true,
  rewinds: false,
  movesImage: false,
};

export const VOLUME_TRAITS: Readonly<Record<VolumeSpec['kind'], VolumeTraits>> = {
  shared: { ...ON_VOLUME, hasMemberImages: false, isOnMembersMachine: true, refusals: {} },
  network: {
    ...ON_VOLUME,
    hasMemberImages: true,
    isOnMembersMachine: false,
    refusals: {
      standby: 'has a `host`, but a standby keeps its data on its own machine',
      wal: "on a network volume, a failover must find the primary's WAL on the storage host",
      restore: "can't be restored onto a network volume",
      deltaRestore: 'it is on a network volume',
    },
  },
  ceph: {
    ...ON_VOLUME,
    movesImage: true,
    hasMemberImages: true,
    isOnMembersMachine: false,
    refusals: {
      standby: 'is on Ceph, but a standby keeps its data on its own machine',
      adopt: 'is on Ceph',
      wal: "on Ceph, a failover must find the primary's WAL in the image",
      deltaRestore: "it is on Ceph, where the image is the only copy of the group's data",
    },
  },
};

const TRAITS: Readonly<Record<StorageKind, StorageTraits>> = {
  local: {
    onVolume: false,
    needsLease: true,
    readsLeftWal: false,
    rewinds: true,
    movesImage: false,
  },
  ...VOLUME_TRAITS,
};

/** The properties of the storage of a group, or of a member's place. */
export const traitsOf = ({
  storage,
  isOnCeph,
}: {
  storage: StorageKind;
  isOnCeph?: true | undefined;
}): StorageTraits => TRAITS[isOnCeph ? 'ceph' : storage];

/** The folder below which a member is to keep its WAL; null for its data directory. */
export const walRootOf = (group: GroupSpec, member: string): string | null =>
  group.members[member]?.role === 'logger'
    ? null
    : (group.members[member]?.wal ?? group.wal ?? null);
