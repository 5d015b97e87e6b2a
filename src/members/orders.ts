/** What a member gets from its agent: its orders and its environment. */
import type { CephPool } from '../model/ceph.ts';
import type { Engine } from '../engine/find.ts';
import type { Endpoint, Goal, MemberRecord } from '../model/record.ts';
import type { LeaseGrant, Rivals, DerivedSetting } from '../model/report.ts';
import type { Restore } from '../model/restore.ts';
import type { GroupSpec, SecretsDocument } from '../model/spec.ts';
import type { UpgradeToFollow } from '../model/upgrade.ts';
import type { Account } from '../system/account.ts';
import type { EventDraft } from '../system/event.ts';
import type { Log } from '../system/log.ts';
import type { Volume } from '../volume/volume.ts';
import type { RemoteTls } from '../wire/remote-tls.ts';
import type { Machine } from './machine.ts';
import { type AddressBook } from '../system/addresses.ts';
import type { StorageHost } from '../model/images.ts';
import type { RoutedRules } from '../engine/routed-rules.ts';
import type { Reported } from '../model/space.ts';

/** A member's right to accept writes on local storage. */
export interface MemberLease {
  /** For how many milliseconds no member is promoted in a later term than this; 0 or less if one may be. */
  leftIn: (term: number) => number;
  /** The newest answer of a leading agent; null if there is none, or its lease has ended. */
  grant: () => LeaseGrant | null;
  /** Whether the agent has just replaced a running one, and has had no answer yet. */
  isAwaited: () => boolean;
}

export interface MemberEnvironment {
  machine: Machine;
  /** The operating-system account that owns the member's data and runs its server. */
  account: Account;
  /** The file system on this host that contains the member's folder. */
  volume: Volume;
  /** Present if the member is on a network volume. */
  storageHost?: StorageHost;
  secrets: SecretsDocument;
  log: Log;
  tell: (event: EventDraft) => void;
  lease: MemberLease;
  /** Whether the agent knows that the other site has become the primary site. */
  superseded: () => boolean;
  /**
   * Whether the leading agent's status shows a term after this one, in which the member is not the
   * primary. The agent gets no new orders while its disk hangs.
   */
  replaced?: (term: number) => boolean;
  /** The other members of its group, as the leading agent's status shows them. */
  others?: () => Reported[];
  /**
   * Whether the agent has the current documents of the cluster, not only those that it had stored
   * before it was restarted.
   */
  current: () => boolean;
  /** Makes the member's loop start its next round at once. */
  wake: () => void;
  /** Publishes the report if it has changed, without gathering the facts again. */
  progressed: () => void;
}

export interface CephOrders {
  pool: CephPool;
  size: number;
  /** Whether this member is to have the image in this term. */
  isHolder: boolean;
  /** Present if it has the image as the leader of a standby site, and so runs there as a standby. */
  leads?: true;
  /** The addresses of GroupRecord.writers. */
  writers: string[];
  /** Those that are held for the members. */
  snapshots: string[];
}

/** What the group's record and the manifest currently require of this member. */
export interface Orders {
  /** The users' slots with which the primary of this term has begun. */
  inheritedSlots?: string[];
  goal: Goal;
  term: number;
  record: MemberRecord;
  spec: GroupSpec;
  /**
   * The settings are those for WAL in the data directory, and `servers` share the member's machine.
   */
  sizing?: { derived: DerivedSetting[]; servers: number };
  systemIdentifier: string | null;
  /**
   * The PostgreSQL installation that the manifest asks for. A running server keeps the one that it
   * was started with.
   */
  engine: Engine;
  /** The IP addresses of the group's members and agents. */
  addresses: string[];
  /** What the names of the hosts stand for. */
  ips?: AddressBook;
  /** The other members that are the primary or could be. */
  replicas?: Endpoint[];
  /** Omitted if the lease is needed whatever the record says. */
  rivals?: Rivals;
  /** Present if the cluster has no other host and no second site, so only this agent can promote. */
  isOnlyHost?: true;
  /** Omitted if connections are not encrypted. */
  tls?: MemberTls;
  /** Present if the group's volume is on Ceph. */
  ceph?: CephOrders;
  /** Present if the server enforces rules that routers or coordinators apply, too. */
  routed?: RoutedRules;
  /**
   * Present if the member creates its group as a copy of a gtm: the gtm's primary, or null while
   * there is none.
   */
  origin?: Pick<MemberRecord, 'name' | 'address' | 'port'> | null;
  /**
   * Present while the member is being detached: the agents of this cluster no longer decide whether
   * it may accept writes.
   */
  leaves?: true;
  /** Present during a switchover: the member that takes over. */
  successor?: string;
  /** Present on a detached site until the group is cut off from other systems. */
  keepsClientsOut?: true;
  /** Present if the cluster has `strictAccess`. */
  strict?: { admitsHosts: boolean };
  /** Present while this site hands over to the other one. */
  leavesSite?: true;
  /** Present during a switchover that is called off if it would empty unlogged tables. */
  refusesLoss?: true;
  /** Present during a switchover that also waits for idle transactions. */
  awaitsTransactions?: true;
  /** Present while the whole cluster is stopped. */
  isClusterStopped?: true;
  /** Present meanwhile on local storage, if the primary's agent is known to stop that, too. */
  awaitsPrimary?: true;
  /** Present while the group is paused. */
  pause?: Pause | undefined;
  /** Present until this member has got the data of a major upgrade. */
  upgrade?: UpgradeToFollow | undefined;
  /** Present while this member carries out a restore in place. `home` is PGORBIT_HOME. */
  restore?: { wanted: Restore; home: string; isPrimary?: boolean };
  /** Present while clients wait for the first replica after a major upgrade. */
  awaitsReplica?: true;
  /** The number of a major upgrade whose statistics and extensions are not up to date yet. */
  unfinishedUpgrade?: number;
  /** Whether the data are the result of a major upgrade whose last steps are done. */
  wasUpgraded?: true;
  /** Present during the rollback of a major upgrade. */
  isRollingBack?: true;
}

/** Certificates and keys for the member's connections to and from other machines, in PEM format. */
export interface MemberTls {
  /** The certificate authorities of the group's servers. */
  ca: string;
  /** What clients require of the group's servers; undefined if those do not use TLS. */
  remote: RemoteTls | undefined;
  /** The same for the servers of the other site, which has its own authorities. */
  site: RemoteTls | undefined;
  /** The certificate and key of this member's server; null if pgorbit has issued none for it. */
  server: { cert: string; key: string } | null;
  /** Whether the member's server refuses connections from other machines without TLS. */
  required: boolean;
}

export const remoteTlsTo = (
  { tls }: Pick<Orders, 'tls'>,
  { site }: Pick<Endpoint, 'site'>,
): RemoteTls | undefined => (site === undefined ? tls?.remote : tls?.site);

export type BaseEnvironment = Pick<
  MemberEnvironment,
  'machine' | 'account' | 'volume' | 'storageHost' | 'secrets' | 'log' | 'tell'
>;

export interface Pause {
  since: string;
  /** Whether an operation is giving the member new data, which a pause does not hold back. */
  isWaived: boolean;
}
