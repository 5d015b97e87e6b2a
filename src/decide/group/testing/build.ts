/**
 * Specs, records and reports for tests. The default is a healthy group with the primary n1 and the
 * replicas n2 and n3.
 */
import { runningIn, type Running, type Stores } from '../../operation/running.ts';
import { Context, type DecisionInput, type GroupUsage, type Seen } from '../context.ts';
import { decideGroup } from '../decide.ts';
import { GROUP } from '../../../manifest/defaults.ts';
import { acceptMaintenance } from '../maintenance.ts';
import { acceptRequest, type GroupRequest } from '../request.ts';
import type { GroupRecord, MaintenanceRequest, MemberRecord } from '../../../model/record.ts';
import type { ArchiveReport, MemberReport } from '../../../model/report.ts';
import type { EngineSpec, GroupSpec, MemberSpec } from '../../../model/spec.ts';

export const memberSpec = (name: string, patch: Partial<MemberSpec> = {}): MemberSpec => ({
  name,
  host: 'h1',
  role: name === 'n1' ? 'primary' : 'replica',
  port: 5431 + Number(name.slice(1)),
  volume: null,
  path: null,
  source: null,
  rate: null,
  ...patch,
});

export function specOf(names: string[], patch: Partial<GroupSpec> = {}): GroupSpec {
  return {
    ...GROUP,
    name: 'main',
    volume: 'main',
    settings: {},
    recloneAbove: 0.5,
    members: Object.fromEntries(names.map((name) => [name, memberSpec(name)])),
    ...patch,
  };
}

export const memberRecord = (name: string, patch: Partial<MemberRecord> = {}): MemberRecord => ({
  name,
  host: 'h1',
  address: '127.0.0.1',
  port: 5431 + Number(name.slice(1)),
  role: 'replica',
  incarnation: 1,
  restarts: 1,
  reloads: 0,
  goal: { kind: 'stop' },
  joined: true,
  provenIn: 1,
  reinitAttempts: 0,
  reinitMethod: 'copy',
  ...patch,
});

export function reportOn(name: string, patch: Partial<MemberReport> = {}): MemberReport {
  const primary = name === 'n1';
  return {
    group: 'main',
    member: name,
    host: 'h1',
    incarnation: 1,
    term: 1,
    empty: false,
    restarts: 1,
    state: primary ? 'running' : 'streaming',
    step: null,
    pid: 100,
    ready: true,
    inRecovery: !primary,
    systemIdentifier: '7',
    timeline: 1,
    lsn: '0/100',
    received: primary ? null : '0/100',
    streamingFrom: primary ? null : '127.0.0.1:5432',
    heardMs: primary ? null : 100,
    oldest: null,
    retained: {},
    followers: [],
    promised: null,
    synchronousNames: null,
    change: null,
    history: null,
    lagMs: null,
    synchronous: false,
    pendingRestart: [],
    release: null,
    problems: [],
    reached: primary ? 'primary' : 'follow',
    goalTerm: 1,
    sessions: 0,
    cleanStop: null,
    stoppedAt: null,
    error: null,
    failures: 0,
    ...patch,
  };
}

/** The usage of members with 4 GB of data, of which they have these fractions to themselves. */
export function usageWith(shares: Record<string, number>, record: GroupRecord | null): GroupUsage {
  const logical = 4 * 1024 ** 3;
  const members = Object.values(record?.members ?? {})
    .filter(({ joined }) => joined)
    .map(({ name, incarnation }) => ({
      name,
      incarnation,
      logical,
      exclusive: (shares[name] ?? 0) * logical,
    }));
  const occupied = members.reduce((sum, { exclusive }) => sum + exclusive, logical);
  return { members, occupied, hasRoom: true, hasSnapshots: true };
}

export const FULL: Partial<MemberReport> = { disk: { freeBytes: 0, totalBytes: 1e10, full: true } };
export const ROOMY: Partial<MemberReport> = {
  disk: { freeBytes: 5e9, totalBytes: 1e10, full: false },
};

/** A postgres that is down; `cleanStop` says whether it was shut down cleanly. */
export const down = (cleanStop: boolean): Partial<MemberReport> => ({
  pid: null,
  ready: false,
  inRecovery: null,
  streamingFrom: null,
  state: 'stopped',
  reached: null,
  cleanStop,
});

/** A standby whose upstream has removed the WAL that it needs. */
export const LACKS_WAL: Partial<MemberReport> = {
  streamingFrom: null,
  error: { code: 'wal-invalid', message: 'n1 has already removed a segment' },
};

/**
 * A group with its clock. Tests change the reports and call decide(), which stores the decision in
 * the record.
 */
export class Scene {
  engine: EngineSpec = { kind: 'postgres', version: 15, bin: null };
  spec: GroupSpec;
  record: GroupRecord | null;
  now = 100_000;
  reports: Record<string, MemberReport>;
  timers: DecisionInput['timers'] = {};
  shares: Record<string, number> = {};
  /** Takes the place of `shares`. */
  usage: GroupUsage | null = null;
  archives: (ArchiveReport | null)[] = [];
  site: DecisionInput['site'] = null;
  /** What runs outside the group, apart from the hand-over in `site`. */
  stores: Partial<Stores> = {};
  events: string[] = [];
  /** The flush position of the followers, as the primary reports it. */
  flush: string | null = null;
  /** The upstream of each member that does not stream from the primary. */
  cascades: Record<string, string> = {};
  /** The last reports of members that have become silent. */
  #quiet: Record<string, Seen> = {};
  #ledSince = 0;

  constructor(names: string[] = ['n1', 'n2', 'n3']) {
    this.spec = specOf(names);
    this.reports = Object.fromEntries(names.map((name) => [name, reportOn(name)]));
    this.record = {
      group: 'main',
      systemIdentifier: '7',
      term: 1,
      primary: 'n1',
      promotion: null,
      voters: [],
      voterChange: null,
      voterChanges: 0,
      timelines: [],
      operation: null,
      results: [],
      members: Object.fromEntries(names.map((name) => [name, memberRecord(name)])),
    };
    this.decide();
  }

  stopping: string[] = [];
  standbyHosts: string[] = [];

  input(): DecisionInput {
    const followersOf = (upstream: string | null) =>
      Object.values(this.reports)
        .filter(
          (report) =>
            report.streamingFrom !== null && (this.cascades[report.member] ?? null) === upstream,
        )
        .map(({ member }) => ({
          name: member,
          term: this.record?.term ?? null,
          replay: null,
          flush: this.flush,
          synchronous: false,
        }));
    const seen = { ...this.#quiet };
    for (const [name, report] of Object.entries(this.reports)) {
      const followers = followersOf(report.inRecovery === false ? null : name);
      seen[name] = { report: { ...report, followers }, at: this.now };
    }
    return {
      spec: this.spec,
      engine: this.engine,
      record: this.record,
      seen,
      now: this.now,
      timers: this.timers,
      leaderFor: this.now - this.#ledSince,
      standbyHosts: this.standbyHosts,
      addresses: { h1: '127.0.0.1' },
      usage: this.usage ?? usageWith(this.shares, this.record),
      archives: this.archives,
      site: this.site,
      stopping: this.stopping,
      running: this.operations(),
    };
  }

  operations(): Running {
    const step = this.site?.handOver;
    return runningIn({
      records: this.record === null ? [] : [this.record],
      changes: undefined,
      handOver: step && { epoch: 2, to: 'b', step, ends: {} },
      adoption: undefined,
      lock: null,
      ...this.stores,
    });
  }

  /** Another agent begins to lead, which has only the present reports. */
  lead(): void {
    this.#ledSince = this.now;
    this.#quiet = {};
    this.timers = {};
  }

  context(): Context {
    return new Context(this.input(), this.record!);
  }

  report(name: string, patch: Partial<MemberReport>): this {
    this.reports[name] = { ...(this.reports[name] ?? reportOn(name)), ...patch };
    return this;
  }

  quiet(name: string): this {
    const seen = this.input().seen[name];
    if (seen !== undefined) this.#quiet[name] = seen;
    delete this.reports[name];
    return this;
  }

  /**
   * Lets `afterMs` pass and decides.
   * @returns the new record
   */
  decide(afterMs = 0): GroupRecord {
    this.now += afterMs;
    const decision = decideGroup(this.input());
    this.record = decision.record;
    this.timers = decision.timers;
    this.events = decision.events.map(({ kind }) => kind);
    if (this.record === null) throw new Error('no record was decided');
    return this.record;
  }

  /** Decides now, which starts the timers, and again after `ms`. */
  wait(ms: number): GroupRecord {
    this.decide();
    return this.decide(ms);
  }

  /** Adds a member to both the manifest and the record, or replaces it. */
  add(name: string, role: MemberRecord['role'], source: string | null = null): this {
    this.spec.members[name] = memberSpec(name, { role, source });
    this.record!.members[name] = memberRecord(name, { role });
    return this;
  }

  /** Starts an operation, as a user would. */
  ask(request: GroupRequest): void {
    if (this.record !== null)
      ({ record: this.record } = acceptRequest(this.input(), this.record, request, 'op'));
  }

  /** Pauses or resumes the group, or stops or starts a member, as a user would. */
  maintain(request: MaintenanceRequest): this {
    ({ record: this.record } = acceptMaintenance(this.input(), this.record!, request));
    return this;
  }

  /** Records that the present processes of these members have caught up with the primary. */
  witness(...names: string[]): this {
    for (const name of names) this.member(name).caughtUp = String(this.reports[name]?.pid);
    return this;
  }

  member(name: string): MemberRecord {
    const member = this.record?.members[name];
    if (member === undefined) throw new Error(`no member ${name}`);
    return member;
  }
}
