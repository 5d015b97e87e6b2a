/**
 * The input about the two sites for a group's decision: this site's role, and the state of the same
 * group on the other site. A group's leader is its primary or, on the standby site, the member that
 * follows the other site.
 */
import type { Endpoint, GroupRecord, WalPosition } from '../../model/record.ts';

export interface SiteView {
  /** Present if the other site is a foreign server that the cluster is adopting. */
  source?: { where: string; abandoned: boolean };
  /** The role of this site. */
  role: 'primary' | 'standby';
  /** New timelines on this site are congruent to this number modulo 2. */
  side: 0 | 1;
  /** What the primaries have to do while this site hands over; null if it does not. */
  handOver: 'checkpoint' | 'stop' | null;
  /**
   * Whether this site became a standby by a hand-over. Its primaries were then stopped cleanly, so
   * none of their WAL conflicts with the other site.
   */
  handedOver: boolean;
  /** The slot that the other site uses on this group's leader; null if it needs none. */
  peerSlot: string | null;
  /** The application_name and the slot with which this site's leader follows the other site. */
  name: string;
  slot: string;
  /**
   * The WAL position that a member must have before it is promoted in this epoch; null: any will
   * do.
   */
  end: WalPosition | null;
  /** The same group on the other site; null if nothing is known about it. */
  upstream: SiteUpstream | null;
}

export interface SiteUpstream {
  /** The group's leader on the other site; null while there is none. */
  endpoint: Endpoint | null;
  /** Whether the other site has answered recently, and its leader accepts writes. */
  writable: boolean;
  systemIdentifier: string;
  timelines: GroupRecord['timelines'];
  /** The highest timeline that was assigned on the other site, whether or not it was begun. */
  newest: number;
  /** The last timeline of which a promotion there may have left acknowledged commits behind. */
  lossyTimeline?: number;
}
