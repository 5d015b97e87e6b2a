/**
 * Sends this host's reports to the leading agent: at once when something has changed, otherwise
 * every second.
 */
import type { Clock } from '../../system/clock.ts';
import { identify } from '../../system/proc.ts';
import { Bell, sleep, type Lifecycle } from '../../system/lifecycle.ts';
import type { LeaseGrant, MemberReport } from '../../model/report.ts';
import type { Monitor } from '../monitoring/monitor.ts';
import type { Log } from '../../system/log.ts';
import { RELEASE } from '../../contract/release.ts';
import type { ReportRequest } from '../../contract/reports.ts';

const HEARTBEAT_MS = 1_000;
/**
 * If other data are about to be sent to the leading agent, a report is sent with them when the last
 * one is at least this old.
 */
const ALONG_MS = 700;
/** The interval between reports while a primary here needs the lease, which reports renew. */
const LEASED_MS = 400;
/** The pause after a report was refused by an agent that has no mandate yet, or no longer leads. */
const REFUSED_MS = 100;
/** After this time without an answer, a warning is logged. */
const PATIENCE_MS = 2_000;
/** How many unanswered reports are remembered at most. */
const OPEN_AT_MOST = 64;

const THIS_PROCESS = {
  pid: process.pid,
  started: Number(identify(process.pid)?.startTime ?? 0),
};

export interface ReporterOptions {
  host: string;
  reports: () => MemberReport[];
  /** The reports about this host's archivers and routers, host names, and the agent's recovery. */
  services?: () => Pick<
    ReportRequest,
    | 'archives'
    | 'routers'
    | 'names'
    | 'notices'
    | 'certificates'
    | 'time'
    | 'lockOut'
    | 'recovering'
    | 'stopping'
  >;
  /** Adds to each report, and learns of the answers of a leading agent. */
  monitor?: Pick<Monitor, 'report' | 'answered'>;
  /** True while a member of this host needs the lease. */
  leases: () => boolean;
  /**
   * Sends a report to the leading agent, if there is one. The answer is passed to answered() with
   * the same `id`.
   */
  send: (id: number, request: ReportRequest) => void;
  clock: Clock;
  /** Identifies the sending process in each report. The default is this process. */
  process?: Pick<ReportRequest, 'pid' | 'started'>;
  log: Log;
  /** Called when a leading agent has acknowledged a report, with the leases in its answer. */
  onTaken?: (sent: Sent, leases: readonly LeaseGrant[] | undefined) => void;
}

/** A report that has not been answered yet. */
export interface Sent {
  id: number;
  at: number;
  reports: readonly MemberReport[];
}

/** The answer to a report. */
export interface ReportAnswer {
  /** Whether the receiver was the leading agent, with a valid mandate, and has accepted the report. */
  known: boolean;
  /** The groups for which it grants the report's claims. */
  granted?: string[];
  /** Missing if the receiver does not tell. */
  leases?: LeaseGrant[];
}

export class Reporter {
  readonly #options: ReporterOptions;
  readonly #bell: Bell;
  #open: Sent[] = [];
  #id = 0;
  #takenAt = -Infinity;
  #since = -Infinity;
  #silent = false;
  #refused = false;
  #news = false;
  #sentAt = -Infinity;

  constructor(options: ReporterOptions) {
    this.#options = options;
    this.#bell = new Bell(options.clock);
  }

  start(life: Lifecycle): void {
    life.run('reporting', async (signal) => {
      this.#since = this.#options.clock.now();
      while (!signal.aborted) {
        if (this.#news || this.#due() <= 0) this.#once();
        await this.#bell.wait(this.#due(), signal);
        if (!this.#refused) continue;
        this.#refused = false;
        await sleep(REFUSED_MS, signal, this.#options.clock);
      }
    });
  }

  soon(): void {
    this.#news = true;
    this.#bell.ring();
  }

  /**
   * Called when other data are about to be sent to the leading agent: sends the next report with
   * them if it is due soon and no lease depends on it.
   */
  along(): void {
    if (!this.#options.leases() && this.#options.clock.now() - this.#sentAt >= ALONG_MS)
      this.#once();
  }

  /** Milliseconds until the next report is due. */
  #due(): number {
    return (
      this.#sentAt + (this.#options.leases() ? LEASED_MS : HEARTBEAT_MS) - this.#options.clock.now()
    );
  }

  answered(id: number, { known, granted = [], leases }: ReportAnswer): void {
    const { clock, monitor } = this.#options;
    const sent = this.#open.find((one) => one.id === id);
    this.#open = this.#open.filter((one) => one.id > id);
    if (known) {
      this.#takenAt = Math.max(this.#takenAt, sent?.at ?? -Infinity);
      if (this.#silent) this.#options.log.info({}, 'the leading agent answers again');
      this.#silent = false;
      if (sent === undefined) return;
      monitor?.answered(id, () => clock.now() - sent.at, granted);
      this.#options.onTaken?.(sent, leases);
    } else {
      this.#refused = true;
      this.soon();
    }
  }

  /** Milliseconds since the newest acknowledged report was sent; Infinity if there is none. */
  acknowledgedMsAgo(): number {
    return this.#options.clock.now() - this.#takenAt;
  }

  #once(): void {
    const { clock, host, reports, services, send, log, process = THIS_PROCESS } = this.#options;
    this.#news = false;
    this.#sentAt = clock.now();
    this.#id += 1;
    const members = reports();
    this.#open.push({ id: this.#id, at: this.#sentAt, reports: members });
    if (this.#open.length > OPEN_AT_MOST) this.#open.shift();
    send(this.#id, {
      host,
      release: RELEASE,
      pid: process.pid,
      started: process.started,
      number: this.#id,
      reports: members,
      ...this.#options.monitor?.report(this.#id, members),
      ...services?.(),
    });
    // There may be no leading agent for a while: log that once, and once more when one answers
    // again.
    if (this.#silent || clock.now() - Math.max(this.#takenAt, this.#since) < PATIENCE_MS) return;
    this.#silent = true;
    log.warn({}, 'the leading agent does not accept reports, or there is none');
  }
}
