/** What a host knows at a scrape. It is plain data, which the agent passes to the thread. */
import type { StatusDocument } from '../../model/api.ts';
import type { ChangesOfPrimary } from '../../model/live.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { ArchiveReport, MemberReport, RouterReport } from '../../model/report.ts';
import type { GroupSpec } from '../../model/spec.ts';

export interface MetricFacts {
  cluster: string;
  host: string;
  agent: AgentFacts;
  /** Null while the host is not in touch with a leading agent. */
  status: StatusDocument | null;
  /** All groups of the cluster, from this host's copy of the agents' state. */
  groups: GroupFacts[];
  /** These, and the following ones, are only those of this host. */
  members: MemberFacts[];
  routers: RouterFacts[];
  archives: ArchiveReport[];
  volumes: { name: string; space: Space | null }[];
  /** `expires` is in milliseconds since 1970. */
  certificates: { kind: 'agent' | 'server' | 'authority' | 'own'; expires: number }[];
}

export interface AgentFacts {
  release: string;
  leads: boolean;
  votes: boolean;
  /** In milliseconds since 1970: when it last heard from a leading agent, and when it started. */
  heardAt: number | null;
  startedAt: number;
  cpuSeconds: number;
  residentBytes: number;
  longestStallMs: number | null;
}

export interface GroupFacts {
  spec: GroupSpec;
  record: GroupRecord;
  changes: ChangesOfPrimary | null;
}

export interface MemberFacts {
  report: MemberReport;
  /** Whether it answers the check /leader with 200. */
  holds: boolean;
  /** The file system of its data; null if that is a shared volume, or does not answer. */
  space: Space | null;
  /** Null unless it is a primary that allows prepared transactions, and has answered. */
  prepared: Prepared | null;
}

export interface Prepared {
  count: number;
  oldestSeconds: number;
}

/** In bytes. */
export interface Space {
  total: number;
  free: number;
}

export interface RouterFacts {
  report: RouterReport;
  /** Null if the router has not answered in time. */
  tables: RouterTables | null;
}

/** The rows of the router's SHOW commands. */
export type RouterTables = Record<'pools' | 'stats', RouterRow[]>;
export type RouterRow = Record<string, string | null>;
