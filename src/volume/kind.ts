/**
 * What each kind of volume does on a host. model/storage.ts has the properties that decisions ask
 * for, and members/storage has what a member does with its folder.
 */
import type { VolumeSpec } from '../model/spec.ts';
import type { OsUser } from '../system/os-user.ts';

/** A member and its host. `clusterId` is empty while the cluster is being created. */
export type MemberId = Record<'cluster' | 'clusterId' | 'group' | 'member' | 'host', string>;

/** What the agent that opens a volume provides. */
export interface Opener {
  /** The operating-system user that owns the members' data. */
  postgres: OsUser | null;
  /** Whether the cluster's state says that members have complete data on the volume. */
  hasMembers(): boolean;
  /** @throws `volume-failed` if the volume lacks the images of those members */
  requireImages(): Promise<void>;
}

/**
 * Where a new member's group gets its data: the cluster has them or has begun to create them, the
 * group is added to a cluster that exists, or they are those of a lost cluster.
 */
export type GroupData = 'own' | 'new-group' | 'taken-over';

/** Each `path` is the volume's. */
export interface VolumeKind {
  /** The member's folder on the member's host. */
  memberDir(path: string, member: MemberId): string;
  /** Throws if this machine can't run the new member. It changes nothing. */
  checkMember(volume: VolumeSpec, member: MemberId, data: GroupData): Promise<void>;
  /** Throws if this machine can't store the volume with these new members. It changes nothing. */
  checkStore?(path: string, added: readonly MemberId[]): Promise<void>;
  /** Mounts or creates the volume's `path` if necessary, before the agent opens it. */
  prepare(volume: VolumeSpec, opener: Opener): Promise<unknown>;
}
