/**
 * The agent's side of `monitoring`: it keeps the monitoring thread informed, claims the leases of
 * the primaries' checks, and grants them while it leads.
 */
import type { StateStore } from '../../consensus/store.ts';
import type { ReportRequest } from '../../contract/reports.ts';
import { claimFor, GrantedLeases, HeldLeases } from '../../decide/cluster/check-leases.ts';
import { leaseMs, leaseOverMs } from '../../decide/group/context.ts';
import { isNews } from '../../decide/group/report-filter.ts';
import type { StatusDocument } from '../../model/api.ts';
import type { MemberReport } from '../../model/report.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import type { Documents } from '../../monitoring/messages.ts';
import type { MetricFacts } from '../../monitoring/metrics/facts.ts';
import { Moment } from '../../monitoring/moment.ts';
import { sinceBootMs } from '../../system/clock.ts';
import { isOfThisMachine, knownIps } from '../../system/addresses.ts';
import type { Log } from '../../system/log.ts';
import type { ClusterView } from '../documents.ts';
import { MonitorThread } from './thread.ts';

/** The pause before a refused lease is claimed again. */
const REFUSED_MS = 100;

export interface MonitorOptions {
  cluster: string;
  host: string;
  store: Pick<StateStore, 'leadership'>;
  view: Pick<ClusterView, 'cluster' | 'groups'>;
  /** The last status that the leading agent has sent. */
  status: () => StatusDocument | null;
  /** Whether the other site has become the primary site, and the documents do not say so yet. */
  superseded: () => boolean;
  tls: () => Documents['tls'];
  facts: () => Promise<MetricFacts>;
  /** Has a report sent soon. */
  onNews: () => void;
  log: Log;
}

const keyOf = ({ group, member }: { group: string; member: string }): string =>
  `${group}/${member}`;

export class Monitor {
  readonly #options: MonitorOptions;
  readonly #ran = new Moment();
  readonly #heard = new Moment();
  readonly #leaseEnds = new Map<string, Moment>();
  readonly #held = new HeldLeases((claim, until) => this.#leaseEnds.get(keyOf(claim))?.set(until));
  #granted: GrantedLeases | null = null;
  #thread: MonitorThread | null = null;
  /** The reports that the thread has. */
  #reports = new Map<string, MemberReport>();
  #again: NodeJS.Timeout | undefined;
  #stopped = false;

  constructor(options: MonitorOptions) {
    this.#options = options;
  }

  /** Whether this host claims a lease, which only frequent reports keep. */
  get claims(): boolean {
    return this.#held.size > 0;
  }

  /** The time since this agent has heard from a leading agent; Infinity if it never has. */
  get heardMsAgo(): number {
    return this.#heard.ago;
  }

  get longestStallMs(): number | null {
    return this.#thread?.stalls.longestMs ?? null;
  }

  /** Whether the member answers `/leader` with 200. */
  holds(group: string, member: string): boolean {
    return this.#held.holds(group, member, sinceBootMs());
  }

  /** Called when the documents, the status or the host's addresses have changed. */
  look(): void {
    const { view, facts, onNews, log } = this.#options;
    const spec = this.#stopped ? undefined : view.cluster?.document.spec;
    if (spec?.monitoring) {
      this.#thread ??= new MonitorThread({
        data: { ran: this.#ran.buffer, heard: this.#heard.buffer },
        facts,
        onPorts: onNews,
        onRestart: () => {
          this.#reports.clear();
          this.look();
        },
        log,
      });
      this.#thread.tell({ kind: 'documents', documents: this.#documents(spec) });
    } else {
      void this.#thread?.stop();
      this.#thread = null;
      this.#reports.clear();
    }
    if (this.#claim()) onNews();
  }

  /** Takes the members' part of the report with this number, and returns its own part. */
  report(id: number, reports: MemberReport[]): Pick<ReportRequest, 'claims' | 'monitor'> {
    if (this.#thread === null) return {};
    this.#ran.set(sinceBootMs());
    const news = reports.filter((one) => isNews(this.#reports.get(keyOf(one)), one));
    this.#reports = new Map(reports.map((one) => [keyOf(one), one]));
    if (news.length > 0) this.#thread.tell({ kind: 'reports', reports: news });
    this.#claim();
    const { term } = this.#options.store.leadership();
    return {
      claims: { term, leases: this.#held.report(id, sinceBootMs()) },
      monitor: this.#thread.ports,
    };
  }

  /** Takes the leading agent's answer to the report with this number, sent `msAgo` earlier. */
  answered(id: number, msAgo: () => number, granted: readonly string[]): void {
    if (this.#thread === null) return;
    // The clock is read first, so that a delay between the two readings shortens the lease.
    const sent = sinceBootMs() - msAgo();
    this.#heard.set(sent);
    for (const group of granted) {
      const spec = this.#specOf(group);
      const record = this.#options.view.groups.get(group)?.record ?? null;
      if (spec !== undefined) this.#held.granted(group, id, sent + leaseMs(spec, record));
    }
    clearTimeout(this.#again);
    if (granted.length < this.#held.size)
      this.#again = setTimeout(this.#options.onNews, REFUSED_MS).unref();
  }

  /** On the leading agent: takes a host's newest report, and returns the groups that it gets. */
  grant({ host, claims }: ReportRequest): string[] {
    const { self, term } = this.#options.store.leadership();
    if (!self) return [];
    if (this.#granted?.term !== term) this.#granted = new GrantedLeases(term, sinceBootMs());
    if (claims === undefined) return [];
    return this.#granted.take(host, claims, sinceBootMs(), (group) => {
      const [spec, record] = [this.#specOf(group), this.#options.view.groups.get(group)?.record];
      return spec && record ? { record, overMs: leaseOverMs(spec, record) } : null;
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#held.claim([]);
    await this.#thread?.stop();
  }

  #specOf(group: string): GroupSpec | undefined {
    return this.#options.view.cluster?.document.spec.groups[group];
  }

  /** @returns whether the claims have changed */
  #claim(): boolean {
    const { view, status, superseded } = this.#options;
    const runs = view.cluster?.document.stopped === false && !this.#stopped && !superseded();
    const claims = [...this.#reports.values()].flatMap((report) => {
      const record = view.groups.get(report.group)?.record;
      if (!runs || record === undefined || !this.#leaseEnds.has(keyOf(report))) return [];
      // An agent whose disk hangs can't store newer records, but still receives the status.
      const told = status()?.groups.find(({ name }) => name === report.group);
      if (told !== undefined && told.term > record.term) return [];
      return claimFor(record, report, this.#held.claimOf(report.group)) ?? [];
    });
    return this.#held.claim(claims);
  }

  #documents({ hosts, groups }: ClusterSpec): Documents {
    const { cluster, host, view, status, tls } = this.#options;
    const { address = '', metricsPort = null } = hosts[host] ?? {};
    const { cert, key } = tls();
    const ips = knownIps(address).filter(isOfThisMachine);
    const members = Object.values(groups).flatMap((group) =>
      Object.values(group.members).flatMap(({ name, healthPort, ...member }) =>
        member.host === host && healthPort !== undefined
          ? { group: group.name, member: name, port: healthPort }
          : [],
      ),
    );
    const keys = new Set(members.map(keyOf));
    for (const one of keys) if (!this.#leaseEnds.has(one)) this.#leaseEnds.set(one, new Moment());
    for (const [one, end] of this.#leaseEnds) {
      if (keys.has(one)) continue;
      end.set(-Infinity);
      this.#leaseEnds.delete(one);
      this.#reports.delete(one);
    }
    return {
      cluster,
      addresses: ips.length > 0 ? ips : address === '' ? [] : [address],
      metricsPort,
      tls: { cert, key },
      groups: [...new Set(members.map(({ group }) => group))].map((group) => ({
        spec: groups[group]!,
        record: view.groups.get(group)?.record ?? null,
        status: status()?.groups.find(({ name }) => name === group) ?? null,
      })),
      members: members.map((one) => ({
        ...one,
        leaseEnd: this.#leaseEnds.get(keyOf(one))!.buffer,
      })),
    };
  }
}
