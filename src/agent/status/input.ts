/** The facts from which the status is built. */
import type { AdoptionStatus } from '../../model/adoption.ts';
import type { ClusterDocument, VolumeStatus } from '../../model/api.ts';
import type { AgentAddress } from '../../model/agents.ts';
import type { Seen } from '../../decide/group/context.ts';
import type { Reason } from '../../model/health.ts';
import type { LockOut } from '../../model/lock-out.ts';
import type { GroupRecord } from '../../model/record.ts';
import type {
  ArchiveReport,
  MonitorReport,
  NamesReport,
  RouterReport,
} from '../../model/report.ts';
import type { Engine } from '../../engine/find.ts';
import type { SiteStatus } from '../../model/site.ts';

export interface StatusInput {
  cluster: string;
  document: ClusterDocument | null;
  lockOut?: LockOut | null;
  records: ReadonlyMap<string, GroupRecord>;
  /** Null if the cluster has no other site. */
  site: SiteStatus | null;
  seen: (group: string) => Readonly<Record<string, Seen>>;
  /** The last report about the group's archiver; null if it is missing or too old. */
  archive?: (group: string, index: number) => ArchiveReport | null;
  /** The last report about the group's router on a host; null if it is missing or too old. */
  router?: (group: string, host: string) => RouterReport | null;
  /** What keeps the group's access rules or certificates from being as strict as they should be. */
  loose?: (group: string) => Reason[];
  adoption?: AdoptionStatus | undefined;
  agents: readonly AgentAddress[];
  /** When each agent last reported. */
  heard: ReadonlyMap<
    string,
    {
      at: number;
      pid: number;
      names?: NamesReport | undefined;
      monitor?: MonitorReport | undefined;
      notices?: Reason[] | undefined;
      clockAheadMs?: number;
      recovering?: boolean;
      stopping?: boolean;
    }
  >;
  /** For how long the host's agent has not reported to this one, in ms. Default: for very long. */
  silentMs?: (host: string) => number;
  /** This agent, which is the leading agent. */
  leader: { host: string; pid: number };
  voters: readonly string[];
  /** The release of another host's agent; null if it is not known. */
  release: (host: string) => string | null;
  /**
   * True if a decision with the manifest in force has found nothing to change in the group's
   * record.
   */
  settled: (group: string) => boolean;
  /** Why replicas of the group that share too little are not recloned. */
  sharing?: (group: string) => Reason[];
  volumes: VolumeStatus[];
  /** The PostgreSQL installation on the leading agent's host; null while it is not known. */
  engine: Pick<Engine, 'version' | 'source'> | null;
  /** The engine of a group whose record names one. */
  upgradedEngine?: (group: string) => StatusInput['engine'];
  /** Monotonic time, in milliseconds. */
  now: number;
}
