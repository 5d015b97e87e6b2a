/** What an agent and its monitoring thread tell each other. Both always belong to one build. */
import type { GroupStatus } from '../model/api.ts';
import type { GroupRecord } from '../model/record.ts';
import type { MemberReport, MonitorReport } from '../model/report.ts';
import type { GroupSpec } from '../model/spec.ts';
import type { MetricFacts } from './metrics/facts.ts';

export interface Documents {
  cluster: string;
  /** The IP addresses of the host. */
  addresses: string[];
  metricsPort: number | null;
  tls: { cert: string; key: string };
  /** The groups that have a member on this host. */
  groups: KnownGroup[];
  /** The members of this host, each with the end of its lease. */
  members: { group: string; member: string; port: number; leaseEnd: SharedArrayBuffer }[];
}

export interface KnownGroup {
  spec: GroupSpec;
  /** Null until the group is created. */
  record: GroupRecord | null;
  /** What the leading agent has said last. */
  status: GroupStatus | null;
}

export type ToThread =
  | { kind: 'documents'; documents: Documents }
  | { kind: 'reports'; reports: MemberReport[] }
  /** Null if they could not be gathered. */
  | { kind: 'facts'; facts: MetricFacts | null };

export type ToAgent =
  | { kind: 'ports'; report: MonitorReport }
  | { kind: 'scraped' }
  | { kind: 'failed'; error: string };

/** The moments that the agent keeps up to date without a message. */
export interface ThreadData {
  /** When the agent has last sent a report. */
  ran: SharedArrayBuffer;
  /** When it has sent the last report that a leading agent has acknowledged. */
  heard: SharedArrayBuffer;
}
