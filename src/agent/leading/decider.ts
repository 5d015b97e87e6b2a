/**
 * The loop in which the leading agent decides about the groups. It passes the manifest, the group's
 * record and the members' reports to decideGroup(), and writes the resulting record into the state
 * store by compare-and-set. Nothing else changes a group's record.
 */
import type { ClusterView } from '../documents.ts';
import { PgorbitError } from '../../system/errors.ts';
import {
  Context,
  FRESH_MS,
  type Decision,
  type DecisionInput,
  type Seen,
  type Timers,
} from '../../decide/group/context.ts';
import { isFromRecordedHost, isNews } from '../../decide/group/report-filter.ts';
import { nextDecisionIn, ROUND_MS } from '../../decide/group/next-decision.ts';
import { acceptMaintenance } from '../../decide/group/maintenance.ts';
import { awaitsNews } from '../../decide/group/news.ts';
import { acceptRequest, type GroupRequest } from '../../decide/group/request.ts';
import { hostAboutToFail } from '../../decide/group/stall.ts';
import type { SiteView } from '../../decide/group/site-view.ts';
import type { GroupRecord, MaintenanceRequest } from '../../model/record.ts';
import type { ArchiveReport, RouterReport } from '../../model/report.ts';
import type { ClusterSpec, GroupSpec } from '../../model/spec.ts';
import type { Clock } from '../../system/clock.ts';
import { Bell, sleep, type Lifecycle } from '../../system/lifecycle.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Log } from '../../system/log.ts';
import { same } from '../../system/same.ts';
import { groupKey, type Leadership, type StateStore } from '../../consensus/store.ts';
import { leaveCluster } from '../../decide/group/leave.ts';
import { withoutLostMachines, type Machines } from '../../decide/group/lost-machines.ts';
import type { ReportRequest } from '../../contract/reports.ts';
import { archiversOf } from '../../contract/repositories.ts';
import { volumeNamed } from '../../contract/volumes.ts';

/** The number of attempts to write an operation into a record that changes concurrently. */
const TRIES = 5;
/** How long a request waits at most for reports that it lacks, and how often it looks for them. */
const NEWS_MS = 5_000;
const NEWS_POLL_MS = 50;
/** These requests do not depend on reports. */
const BLIND: ReadonlySet<string> = new Set([
  'pause',
  'resume',
  'accept-loss',
  'reload',
  'check',
  'cancel',
]);

type Accept = (input: DecisionInput, record: GroupRecord) => ReturnType<typeof acceptRequest>;

export interface DeciderOptions {
  store: Pick<StateStore, 'compareAndSet' | 'leadership'>;
  view: Pick<ClusterView, 'cluster' | 'groups'>;
  /** The rules: decideGroup(). */
  decide: (input: DecisionInput) => Decision;
  /** Whether nothing may be decided about the group, because its documents can't be read. */
  isHeld?: (group: string) => boolean;
  /** Default: every host has its machine. */
  machines?: () => Machines;
  usage: (group: string) => DecisionInput['usage'];
  /** The state of the two sites, as far as it affects the group; null without another site. */
  site: (group: string) => SiteView | null;
  /** Default: only the group's own operations run. */
  running?: () => DecisionInput['running'];
  /** Called while the agent of this host should not lead, because its disk hangs. */
  avoid?: (host: string) => void;
  /** The hosts whose agents vote. Without it, no primary leaves a stopping host. */
  voters?: () => readonly string[];
  /** Called when a host has announced that it is stopping. */
  onStopping?: () => void;
  /** Called after the reports of a host have been taken. */
  onReports?: () => void;
  tell: (event: EventDraft) => void;
  log: Log;
  clock: Clock;
  /** Returns a unique string for the id of an operation. */
  unique: () => string;
}

/** The newest report of an agent: when it arrived, and which process sent it. */
export interface Heard {
  at: number;
  /** When this leading agent received the first report of that process. */
  since: number;
  pid: number;
  started: number;
  number: number;
  release: string;
  names?: ReportRequest['names'];
  monitor?: ReportRequest['monitor'];
  notices?: ReportRequest['notices'];
  certificates?: ReportRequest['certificates'];
  /** How far the host's clock is ahead of this one's, less the time that the report took. */
  clockAheadMs?: number;
  lockOut?: ReportRequest['lockOut'];
  recovering?: boolean;
  stopping?: boolean;
}

/**
 * The longest time for which a report of an agent that has exited may remain unread in a socket,
 * and so arrive after reports of the host's next agent.
 */
const LATE_AT_MOST_MS = 10_000;

/**
 * Whether the request is older than the last accepted one. After a connection has broken, its last
 * data may be read later than the data of the connection that replaced it.
 */
function isOvertaken(request: ReportRequest, last: Heard, now: number): boolean {
  if (request.pid === last.pid && request.started === last.started)
    return request.number <= last.number;
  return request.started < last.started && now - last.at < LATE_AT_MOST_MS;
}

export class Decider {
  readonly #options: DeciderOptions;
  readonly #bell: Bell;
  /** The last report of each member, by group. */
  readonly #seen = new Map<string, Record<string, Seen>>();
  readonly #timers = new Map<string, Timers>();
  /** The last reports about the routers, by host. */
  readonly #routers = new Map<string, { reports: RouterReport[]; at: number }>();
  /** The last report about each group's archivers, by their index and the host that sent it. */
  readonly #archives = new Map<string, Map<string, { report: ArchiveReport; at: number }>>();
  /** By group, the last revision of the manifest for which a decision found nothing to change. */
  readonly #settled = new Map<string, number>();
  /** When the leadership last changed. */
  #ledSince = -Infinity;
  #leadership: Pick<Leadership, 'self' | 'term'> = { self: false, term: 0 };
  /** See `DecisionInput`. */
  readonly #silentBefore = new Map<string, number>();
  /** The newest report of each agent, by host. */
  readonly agents = new Map<string, Heard>();

  constructor(options: DeciderOptions) {
    this.#options = options;
    this.#bell = new Bell(options.clock);
  }

  start(life: Lifecycle): void {
    life.run('deciding', async (signal) => {
      while (!signal.aborted) {
        if (this.#options.store.leadership().self) await this.#round();
        // forget() rings the bell when this agent becomes the leading agent.
        await this.#bell.wait(
          this.#options.store.leadership().self ? this.#rest() : Infinity,
          signal,
        );
      }
    });
  }

  soon(): void {
    this.#bell.ring();
  }

  #rest(): number {
    const { cluster, groups } = this.#options.view;
    if (cluster === null) return ROUND_MS;
    const { spec } = cluster.document;
    return Math.min(
      ROUND_MS,
      ...Object.values(spec.groups).map((group) =>
        nextDecisionIn({
          spec: group,
          record: groups.get(group.name)?.record ?? null,
          seen: this.seen(group.name),
          now: this.#options.clock.now(),
          leaderFor: this.leaderFor,
        }),
      ),
    );
  }

  /** How long this agent has been the leading agent, in milliseconds. */
  get leaderFor(): number {
    return this.#options.clock.now() - this.#ledSince;
  }

  /**
   * Called when the leadership changes: discards all reports from earlier terms, which may be out
   * of date.
   */
  forget(next: Pick<Leadership, 'self' | 'term'>): void {
    if (next.term !== this.#leadership.term) this.#silentBefore.clear();
    else if (this.#leadership.self)
      for (const host of Object.keys(this.#options.view.cluster?.document.spec.hosts ?? {}))
        this.#silentBefore.set(host, (this.#silentBefore.get(host) ?? 0) + this.silentMs(host));
    this.#leadership = next;
    this.#ledSince = this.#options.clock.now();
    this.#seen.clear();
    this.#timers.clear();
    this.#archives.clear();
    this.#routers.clear();
    this.#settled.clear();
    this.agents.clear();
    this.#bell.ring();
  }

  /** Stores the reports of a host's agent, unless newer ones have already arrived. */
  take(request: ReportRequest): void {
    const at = this.#options.clock.now();
    const last = this.agents.get(request.host);
    if (last !== undefined && isOvertaken(request, last, at)) return;
    this.#silentBefore.delete(request.host);
    const sameProcess = last?.pid === request.pid && last.started === request.started;
    this.agents.set(request.host, {
      at,
      since: sameProcess ? last.since : at,
      pid: request.pid,
      started: request.started,
      number: request.number,
      release: request.release,
      names: request.names,
      monitor: request.monitor,
      notices: request.notices,
      certificates: request.certificates,
      lockOut: request.lockOut,
      ...(request.time !== undefined && { clockAheadMs: request.time - Date.now() }),
      ...(request.recovering === true && { recovering: true }),
      ...(request.stopping === true && { stopping: true }),
    });
    this.#routers.set(request.host, { reports: request.routers ?? [], at });
    let news = request.stopping === true;
    if (news && last?.stopping !== true) this.#options.onStopping?.();
    for (const report of request.reports) {
      if (!isFromRecordedHost(this.#options.view.groups.get(report.group)?.record, report))
        continue;
      const seen = this.#seen.get(report.group) ?? {};
      news ||= isNews(seen[report.member]?.report, report);
      seen[report.member] = { report, at };
      this.#seen.set(report.group, seen);
    }
    for (const report of request.archives ?? []) {
      const said =
        this.#archives.get(report.group) ??
        new Map<string, { report: ArchiveReport; at: number }>();
      const key = `${report.index ?? 0} ${request.host}`;
      this.#archives.set(report.group, said.set(key, { report, at }));
    }
    if (news) this.#bell.ring();
    this.#options.onReports?.();
  }

  /** Whether take() has stored this report, and no later one of its host. */
  isNewest({ host, pid, started, number }: ReportRequest): boolean {
    const last = this.agents.get(host);
    return last?.pid === pid && last.started === started && last.number === number;
  }

  /** Whether the host's agent has reported recently. */
  hears(host: string): boolean {
    return this.agents.has(host) && this.silentMs(host) <= FRESH_MS;
  }

  /** Milliseconds since the host's last report or, without one, since the leadership changed. */
  silentMs(host: string): number {
    return this.#options.clock.now() - (this.agents.get(host)?.at ?? this.#ledSince);
  }

  /**
   * The last report of the host that archives the group's WAL; null if it is missing or too old.
   */
  archive(group: string, index: number): ArchiveReport | null {
    const host = archiversOf(this.#options.view.groups.get(group)?.record)[index]?.host ?? null;
    const said = host === null ? undefined : this.#archives.get(group)?.get(`${index} ${host}`);
    return said !== undefined && this.#options.clock.now() - said.at <= FRESH_MS
      ? said.report
      : null;
  }

  /** The last report about the group's router on a host; null if it is missing or too old. */
  router(group: string, host: string): RouterReport | null {
    const said = this.#routers.get(host);
    return said !== undefined && this.#options.clock.now() - said.at <= FRESH_MS
      ? (said.reports.find((report) => report.group === group) ?? null)
      : null;
  }

  /** True if a decision with the manifest in force has found nothing to change. */
  settled(group: string): boolean {
    return this.#settled.get(group) === this.#options.view.cluster?.revision;
  }

  seen(group: string): Readonly<Record<string, Seen>> {
    return this.#seen.get(group) ?? {};
  }

  /**
   * Begins an operation that an administrator requested, by writing it into the group's record.
   * @returns the operation's id
   */
  async operate(
    request: GroupRequest,
    id = `${request.kind}-${this.#options.unique()}`,
  ): Promise<string> {
    await this.#accept(request, (input, record) => acceptRequest(input, record, request, id));
    return id;
  }

  /** Pauses or resumes a group, or stops or starts one of its members. */
  maintain(request: MaintenanceRequest, by?: string): Promise<void> {
    return this.#accept(request, (input, before) => {
      const { record, events } = acceptMaintenance(input, before, request);
      return { record, events: events.map((event) => ({ ...event, by })) };
    });
  }

  /** The record that `accept` would write. Changes nothing, and throws what `accept` refuses with. */
  rehearse(group: string, accept: Accept): GroupRecord {
    return this.#tryOn(group, accept).accepted.record;
  }

  #tryOn(
    name: string,
    accept: Accept,
  ): { current: { record: GroupRecord; revision: number }; accepted: ReturnType<Accept> } {
    const spec = this.#spec();
    const group = spec.groups[name];
    if (group === undefined)
      throw new PgorbitError('no-such-group', `cluster ${spec.cluster} has no group ${name}`, {
        hint: `its groups: ${Object.keys(spec.groups).join(', ')}`,
      });
    const current = this.#options.view.groups.get(name);
    if (current === undefined)
      throw new PgorbitError('state-conflict', `group ${name} is still being created`, {
        hint: 'wait until `pgorbit status` shows it',
      });
    const input = {
      ...this.#input(spec, group, current.record),
      running: this.#options.running?.(),
    };
    return { current, accepted: accept(input, current.record) };
  }

  /** Waits for reports that may arrive in a moment, so that a request is judged by them. */
  async awaitNews(
    groups: readonly string[] = [...this.#options.view.groups.keys()],
  ): Promise<void> {
    const { clock, store } = this.#options;
    const lacks = (group: string): boolean => {
      const context = this.contextOf(group);
      return context !== null && awaitsNews(context, ...Object.keys(context.record.members));
    };
    const end = clock.now() + NEWS_MS;
    while (groups.some(lacks) && clock.now() < end && store.leadership().self)
      await sleep(NEWS_POLL_MS, undefined, clock);
  }

  async #accept({ group, kind }: { group: string; kind: string }, accept: Accept): Promise<void> {
    if (!BLIND.has(kind)) await this.awaitNews([group]);
    for (let tries = 0; tries < TRIES; tries += 1) {
      const { current, accepted } = this.#tryOn(group, accept);
      if (accepted.record === current.record) return;
      const result = await this.#options.store.compareAndSet(
        groupKey(group),
        current.revision,
        accepted.record,
      );
      if (result.ok) {
        for (const event of accepted.events) this.#options.tell(event);
        this.#bell.ring();
        return;
      }
    }
    throw new PgorbitError('state-conflict', `the record of group ${group} keeps changing`, {
      hint: 'try again in a moment',
    });
  }

  /** What a decision about the group would be based on now; null if it has no record. */
  contextOf(name: string): Context | null {
    const { cluster, groups } = this.#options.view;
    const group = cluster?.document.spec.groups[name];
    const record = groups.get(name)?.record;
    return group && record ? new Context(this.#input(this.#spec(), group, record), record) : null;
  }

  #spec(): ClusterSpec {
    const { cluster } = this.#options.view;
    if (cluster === null)
      throw new PgorbitError('state-conflict', 'this cluster has no manifest yet', {
        hint: 'pgorbit up',
      });
    return cluster.document.spec;
  }

  async #round(): Promise<void> {
    const { view, log } = this.#options;
    if (view.cluster === null || view.cluster.document.stopped) return;
    for (const group of Object.values(view.cluster.document.spec.groups)) {
      try {
        await this.#decide(view.cluster.document.spec, group);
      } catch (error) {
        log.error({ err: error, group: group.name }, 'deciding about the group failed');
      }
    }
    for (const group of Object.keys(view.cluster.document.leaving ?? {}))
      await this.#delete(group).catch((error: unknown) =>
        log.error({ err: error, group }, 'deleting the datanode failed'),
      );
  }

  /** Orders the removal of a removed datanode's members, and then deletes its record. */
  async #delete(group: string): Promise<void> {
    const { view, store, tell } = this.#options;
    const current = view.groups.get(group);
    if (current === undefined || this.#options.isHeld?.(group)) return;
    const record = leaveCluster(current.record, this.seen(group), this.#options.machines?.());
    if (same(record, current.record)) return;
    const { ok } = await store.compareAndSet(groupKey(group), current.revision, record);
    if (!ok || record !== null) return;
    for (const map of [this.#seen, this.#timers, this.#archives]) map.delete(group);
    tell({
      level: 'info',
      kind: 'datanode-removed',
      group,
      message: `removed datanode ${group} with its members and their files`,
    });
  }

  /** A datanode that is added later starts as a copy of the gtm, which has all definitions. */
  #originOf(spec: ClusterSpec, group: string): Pick<GroupRecord, 'copyOf'> {
    const gtm = Object.values(spec.groups).find(({ sharding }) =>
      sharding?.datanodes.includes(group),
    );
    const record = gtm && this.#options.view.groups.get(gtm.name)?.record;
    // Citus itself copies the definitions to a new node.
    return record?.systemIdentifier == null || gtm?.usesCitus ? {} : { copyOf: record.group };
  }

  async #decide(spec: ClusterSpec, group: GroupSpec): Promise<void> {
    const { view, store, tell, isHeld } = this.#options;
    if (isHeld?.(group.name)) return;
    const revision = view.cluster?.revision ?? 0;
    const current = view.groups.get(group.name);
    const before = current?.record ?? null;
    const input = this.#input(spec, group, before);
    const decision = this.#options.decide(input);
    const failing = before === null ? null : hostAboutToFail(new Context(input, before));
    if (failing !== null) this.#options.avoid?.(failing);
    this.#timers.set(group.name, decision.timers);
    if (decision.record === null || same(decision.record, before)) {
      this.#settled.set(group.name, revision);
      for (const event of decision.events) tell(event);
      return;
    }
    const result = await store.compareAndSet(
      groupKey(group.name),
      current?.revision ?? 0,
      before === null
        ? { ...decision.record, ...this.#originOf(spec, group.name) }
        : decision.record,
    );
    // The record has changed, by this write or by a concurrent one, so run another round.
    this.#bell.ring();
    if (!result.ok) return;
    for (const event of decision.events) tell(event);
  }

  #stopping(spec: ClusterSpec, group: GroupSpec): Pick<DecisionInput, 'stopping'> {
    const stopping = [...this.agents].flatMap(([host, heard]) => (heard.stopping ? host : []));
    if (stopping.length === 0) return {};
    const voters = this.#options.voters?.() ?? [];
    const staying = voters.filter((host) => this.hears(host) && !stopping.includes(host));
    const losesStorage = stopping.includes(volumeNamed(spec, group.volume)?.host ?? '');
    return 2 * staying.length > voters.length && !losesStorage ? { stopping } : {};
  }

  #input(spec: ClusterSpec, group: GroupSpec, record: GroupRecord | null): DecisionInput {
    const addresses: Record<string, string> = {};
    for (const host of Object.values(spec.hosts)) addresses[host.name] = host.address;
    const input: DecisionInput = {
      spec: group,
      engine: spec.engine,
      date: Date.now(),
      record,
      seen: this.seen(group.name),
      now: this.#options.clock.now(),
      timers: this.#timers.get(group.name) ?? {},
      leaderFor: this.leaderFor,
      silentBefore: this.#silentBefore,
      addresses,
      standbyHosts: Object.keys(spec.hosts).filter((host) => spec.hosts[host]!.isForStandbys),
      usage: this.#options.usage(group.name),
      archives: archiversOf(record).map((_, index) => this.archive(group.name, index)),
      site: this.#options.site(group.name),
      ...this.#stopping(spec, group),
    };
    const machines = this.#options.machines?.();
    return machines === undefined ? input : withoutLostMachines(input, machines);
  }
}
