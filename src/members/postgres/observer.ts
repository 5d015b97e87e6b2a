/**
 * Asks a member's server about its state, keeps the answers, and reports what is new in them. It
 * changes neither the server nor its files.
 */
import type { DataLook, DataDirectory } from '../../engine/data-directory.ts';
import { failsSessions, isAway, whyUnanswered } from '../../engine/sql.ts';
import type { TimelineFork } from '../../model/record.ts';
import type { Crash } from '../../model/report.ts';
import { errnoOf, type ErrorReport } from '../../system/errors.ts';
import { ActivityMeter } from './activity.ts';
import type { Facts } from './next-step.ts';
import type { Observation } from './observe.ts';
import { ProblemList } from './problem-list.ts';
import { CLIENTS_KEPT_OUT } from './problems.ts';
import { SettingsInForce } from './settings-in-force.ts';
import { SilentStreams } from './silent-streams.ts';
import type { Runtime } from '../../contract/member-files.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import type { Connections } from './connections.ts';
import type { ServerProcess } from './server-process.ts';
import type { PostgresClient } from './client.ts';
import type { Configurator } from './configurator.ts';
import { Inspector } from './top/inspector.ts';
import { ExtensionWatch } from './extensions.ts';

type Parts = MemberBase<MemberEnvironment> & {
  data: DataDirectory;
  server: ServerProcess;
  connections: Connections;
  configurator: Configurator;
  folder: { lastLook: DataLook | null };
  suspension: { isOn: boolean; hasEnded: boolean };
  now(): number;
  sql(): PostgresClient;
};

/** The SQLSTATE with which a server refuses connections while it starts, recovers or stops. */
const CANNOT_CONNECT_NOW = '57P03';

export class Observer {
  /** The settings of the running server, as they were read last. */
  readonly settings: SettingsInForce;
  readonly problems: ProblemList;
  readonly meter = new ActivityMeter();
  readonly inspector: Inspector;
  readonly #member: Parts;
  readonly #streams: SilentStreams;
  readonly #extensions: ExtensionWatch;
  #isRefused = false;
  /** Whether the server has answered the last failed query with an error of its own. */
  #hasFailed = false;
  #observation: Observation | null = null;
  #unanswered: ErrorReport | null = null;
  #damage: string | null = null;
  #crash: Crash | null = null;
  /** As in the last answer of the present or the last postmaster; null until it has answered. */
  #checkpointerStart: string | null = null;
  /** Whether the log has shown a crash since that answer. */
  #isCrashLogged = false;
  #history: { timeline: number; begins: TimelineFork[] } | null = null;

  constructor(member: Parts) {
    const { environment, place } = member;
    this.#member = member;
    this.#streams = new SilentStreams(environment.machine.ping);
    this.#extensions = new ExtensionWatch((database) => member.connections.forReading(database));
    this.inspector = new Inspector(
      (database) => member.connections.forReading(database),
      () => member.now(),
    );
    this.settings = new SettingsInForce(environment, place.homeDir);
    this.problems = new ProblemList(
      (database) => member.connections.asClient(database),
      environment.machine.clock,
      environment.wake,
    );
  }

  get observation(): Observation | null {
    return this.#observation;
  }

  /** Why the running server does not answer the agent; null if it does, or is only starting. */
  get unanswered(): ErrorReport | null {
    return this.#unanswered;
  }

  /** The error with which the running server ends every session; null if it does not. */
  get damage(): string | null {
    return this.#damage;
  }

  get crash(): Crash | null {
    return this.#crash;
  }

  /** Whether the server refuses connections because it has not finished its recovery. */
  get recovers(): boolean {
    const { server, folder } = this.#member;
    return this.#isRefused && !server.stopping && folder.lastLook?.pidFile?.status !== 'stopping';
  }

  /** The timeline history of a running primary. */
  get history(): TimelineFork[] | null {
    const history = this.#history;
    return history !== null && history.timeline === this.#observation?.timeline
      ? history.begins
      : null;
  }

  /**
   * Asks the server about its state and its settings, and keeps the answers.
   * @returns the state of the process, and the error if the server did not answer
   */
  async observe(): Promise<{ process: Facts['process']; error?: unknown }> {
    const member = this.#member;
    const { server, environment } = member;
    if (server.postmaster === null) {
      this.#observation = null;
      return { process: 'none' };
    }
    if (server.stopping) return { process: 'stopping' };
    if (member.suspension.isOn) return { process: 'starting' };
    try {
      const seen = await this.#query();
      this.meter.take(seen, member.now(), member.connections.statements);
      this.inspector.watch(seen.counters);
      // Under other goals the settings are not read, so that a promotion does not wait for the
      // query.
      const { kind } = member.orders.goal;
      if (kind === 'primary' || kind === 'follow')
        await this.settings.look(member.sql(), environment.secrets.superuser, seen.loadedAt);
      await this.#reportCrash(seen);
      this.#unanswered = this.#damage = null;
      this.#observation = seen;
      return { process: 'ready' };
    } catch (error) {
      if (member.suspension.isOn) return { process: 'starting' };
      environment.log.debug({ err: error }, 'postgres does not answer yet');
      member.connections.adaptTo(error);
      this.#isRefused ||= errnoOf(error) === CANNOT_CONNECT_NOW;
      this.meter.interrupt();
      await this.#reportCrash(null);
      this.#unanswered = whyUnanswered(error);
      this.#hasFailed = this.#unanswered !== null && !isAway(error);
      this.#damage = failsSessions(error) ? error.message : null;
      this.#observation = null;
      return { process: server.postmaster === null ? 'none' : 'starting', error };
    }
  }

  /** Asks the server about its state only. @throws if it does not answer */
  async ask(): Promise<Observation> {
    this.#observation = await this.#query();
    return this.#observation;
  }

  async #query(): Promise<Observation> {
    const member = this.#member;
    const seen = await member.sql().observe();
    this.#isRefused = false;
    return this.#streams.apply(seen, member.orders, member.now());
  }

  /** Reads the history if the server is a primary on another timeline than before. */
  async updateHistory(): Promise<void> {
    const observation = this.#observation;
    // Cache the history only on a primary: a later promotion may reuse the timeline number.
    if (observation?.inRecovery !== false) this.#history = null;
    else if (this.#history?.timeline !== observation.timeline) {
      const { timeline } = observation;
      this.#history = { timeline, begins: await this.#member.data.history(timeline) };
    }
  }

  /** Updates the list of problems, and reports an event when a problem begins and when it ends. */
  updateProblems(data: DataLook | null, { refused }: Runtime): void {
    const member = this.#member;
    const { server, place } = member;
    const observation = this.#observation;
    const inForce = this.settings.value;
    if (server.postmaster === null) this.problems.forget();
    // A server that stops, or does not answer for a moment, keeps its problems.
    if (server.postmaster === null || server.stopping || member.suspension.isOn) return;
    if (observation === null && this.#hasFailed) this.#tell(this.problems.lookAtLogins());
    if (observation === null || inForce === null) return;
    const { quorum, written } = member.configurator.expected;
    const limits = data !== null && 'limits' in data.control ? data.control.limits : null;
    const changes = this.problems.look(
      { member: place.member, quorum, observation, inForce, refused, limits },
      written,
      [
        ...(member.configurator.keepsClientsOut ? [CLIENTS_KEPT_OUT] : []),
        ...(member.configurator.fitted?.problems ?? []),
        ...(observation.inRecovery
          ? []
          : this.#extensions.look(member.orders.spec, inForce.cronDatabase ?? null, member.now())),
      ],
    );
    this.#tell(changes);
  }

  #tell(events: ReturnType<ProblemList['look']>): void {
    const member = this.#member;
    for (const event of events)
      member.tell({ ...event, message: `${member.place.member}: ${event.message}` });
  }

  /** Called when a server has been started or adopted. */
  started(): void {
    this.#checkpointerStart = null;
    this.#isCrashLogged = false;
    this.problems.started();
  }

  /** Called when a process of the server has died. Before its first answer, it had no sessions. */
  noteCrash(): void {
    const { orders, suspension } = this.#member;
    if (this.#checkpointerStart !== null && !suspension.hasEnded)
      this.#crash = { time: new Date().toISOString(), term: orders.term };
  }

  /** Called when the server has exited. */
  forget(): void {
    this.#damage = null;
    this.#isRefused = this.#hasFailed = false;
    this.#observation = null;
    this.settings.forget();
  }

  /**
   * The log names the process at once, if it is in English. The answer is the proof.
   * @param seen null if the server has not answered
   */
  async #reportCrash(seen: Observation | null): Promise<void> {
    const member = this.#member;
    const logged = await member.server.log.crash(seen !== null);
    const start = seen?.checkpointerStart ?? null;
    const hasRecovered = start !== null && start !== (this.#checkpointerStart ?? start);
    if (hasRecovered) this.noteCrash();
    if (logged !== null || (hasRecovered && !this.#isCrashLogged))
      member.tell({
        level: 'warning',
        kind: 'server-crashed',
        message: `${member.place.member}: ${logged ?? 'a process has crashed'}; PostgreSQL ends all sessions and recovers`,
      });
    this.#isCrashLogged = !hasRecovered && (this.#isCrashLogged || logged !== null);
    this.#checkpointerStart = start ?? this.#checkpointerStart;
  }
}
