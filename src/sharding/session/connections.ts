/**
 * A session's connections to the nodes. The one to the gtm comes first, and its process identifies the
 * session. Outside a transaction, the session gives them all up when another one needs them, under the
 * same conditions as the session of a router.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  isTermination,
  serverErrorOf,
  TERMINATED,
  unconfirmed,
  type FatalError,
} from '../../router/client-errors.ts';
import type { Backend, Loss } from '../../router/servers/backend.ts';
import { afterCancel } from '../../router/servers/durability.ts';
import type { AcquireOptions } from '../../router/servers/servers.ts';
import type { Meter } from '../../router/session/meter.ts';
import { NO_STATE, restoreState, type SessionState } from '../../router/session/session-state.ts';
import { StateTracker } from '../../router/session/state-tracker.ts';
import { FATAL_CODES, stateLost } from '../../router/session/backend-lease.ts';
import type { Effects } from '../../router/sql/stored-code.ts';
import { FUNCTION_CALL, type Traits } from '../../router/sql/traits.ts';
import type { Lsn } from '../../system/lsn.ts';
import { UpstreamError } from '../../wire/client.ts';
import { MAP_SETTING } from '../catalog/datanode.sql.ts';
import { marking, markingGtm, spareMark } from '../commit/deadlocks.ts';
import { GTM } from '../nodes.ts';
import { DatanodeSettings } from './datanode-settings.ts';
import { SYNC } from './exchange.ts';
import { Interrupts } from './interrupts.ts';
import { Line, type LineClient, type LineHolder } from './line.ts';
import { park, unpark } from './parked.ts';

/** The source of a session's server connections. */
export interface Nodes {
  /** Returns a connection that has the given session state, or that of a new connection. */
  acquire(
    node: string,
    options: Pick<AcquireOptions, 'state' | 'traces' | 'isUrgent' | 'needsNewProcess'>,
  ): Promise<Backend>;
  /** The session is outside a transaction: others may take the connection. */
  rests(node: string, backend: Backend): void;
  release(node: string, backend: Backend, usable: boolean): void;
  /** As in Durability. */
  confirm(node: string, backend: Backend, written: Lsn | null): Promise<void> | undefined;
  /** Whether the node has a primary. */
  isUp(node: string): boolean;
  isGtmRunning(): Promise<boolean>;
  /** Whether the function is not built in, so that it may change the session's state. */
  isUserDefined(functionName: string): boolean;
  /** The newest version of the map of row locations that the coordinator knows. */
  map(): number;
}

export interface Tenant extends LineClient {
  readonly meter: Meter;
  /** The session can't go on. */
  end(error: FatalError): void;
}

export class Connections implements LineHolder {
  readonly nodes: Nodes;
  readonly interrupts = new Interrupts(() => [...this.lines].map(({ backend }) => backend));
  readonly datanodeSettings = new DatanodeSettings();
  /** The session's settings, as the datanodes are to have them. */
  state: SessionState = NO_STATE;
  /** Default settings for the connections to datanodes. The session's settings override them. */
  datanodeDefaults: Record<string, string> = {};
  /** The ID of the session's process on the gtm. */
  pid = 0;
  /**
   * Identifies the session among all coordinators (deadlocks.ts). It is `pid`, unless the session has
   * no process on the gtm, or has got it while it was using datanodes, which have the former mark.
   */
  mark = 0;
  /** The application_name of the session's login, if a connection may have begun with another. */
  #name: string | undefined;
  /** Whether the connection to the gtm was lost since the session's view was last read. */
  hasLostGtm = false;
  /** Work that decides whether the session keeps its connections, or goes on at all. */
  pending: Promise<unknown> | null = null;
  readonly #tenant: Tenant;
  readonly #tracker = new StateTracker(true);
  readonly #lines = new Map<string, Line>();
  readonly #opening = new Map<string, Promise<Line>>();
  /** What the datanodes get for `state` and `mark`. */
  #applied = { of: NO_STATE, mark: 0, state: NO_STATE };
  #rests = false;
  /** Whether the session has rested since the last call of mayBeIdle(). */
  #wasIdle = false;
  /** Whether code has run that may have left something in a server process. */
  #isSoiled = false;

  /** @param gtm the connection with which the session begins */
  constructor(nodes: Nodes, tenant: Tenant, gtm: Backend, clientPid: number) {
    this.#tracker.senderPid = clientPid;
    this.nodes = nodes;
    this.#tenant = tenant;
    // The login has reset the connection.
    void this.#clean(gtm);
    this.#take(gtm);
  }

  get lines(): Iterable<Line> {
    return this.#lines.values();
  }

  lineTo(node: string): Line | undefined {
    return this.#lines.get(node);
  }

  /** The open connection to the gtm. */
  get gtm(): Backend | null {
    const backend = this.#lines.get(GTM)?.backend;
    return backend?.closed === false ? backend : null;
  }

  // ------------------------------------------------------------------ getting connections

  /**
   * To be called before a statement. Waiting here, with nothing held, cannot deadlock. A session
   * that has lost the gtm goes on with its datanodes for as long as they suffice.
   * @param isIdle whether no transaction is open
   */
  hold(isIdle: boolean): Promise<unknown> | undefined {
    const needsGtm = this.#lines.size === 0 || (isIdle && this.gtm?.retired === true);
    return needsGtm ? this.open(GTM, false) : undefined;
  }

  /**
   * Opens a connection, or replaces one that is closed or retired.
   * @param isUrgent whether the session has locks, for which all other sessions may be waiting
   */
  open(node: string, isUrgent: boolean): Promise<Line> {
    let opening = this.#opening.get(node);
    if (opening === undefined) {
      opening = node === GTM ? this.#openGtm(isUrgent) : this.#openDatanode(node);
      this.#opening.set(node, (opening = opening.finally(() => this.#opening.delete(node))));
    }
    return opening;
  }

  async #openDatanode(node: string): Promise<Line> {
    await this.hold(false);
    const old = this.#lines.get(node);
    if (old?.backend.closed === false && !old.backend.retired) return old;
    this.#drop(node);
    return this.#add(node, await this.#acquire(node, { state: NO_STATE }));
  }

  async #openGtm(isUrgent: boolean): Promise<Line> {
    const tracker = this.#tracker;
    const old = this.gtm;
    this.#markGtm(false);
    if (old !== null && !(await this.#canLeave(old, () => true)) && !old.closed) {
      this.#markGtm(true);
      return this.#lines.get(GTM)!;
    }
    await this.pending;
    const isReplacement = this.#lines.size > 0;
    this.#drop(GTM);
    if (this.#lines.size === 0) this.#forgetPid();
    try {
      for (;;) {
        const { state, traces, needsNewProcess } = tracker;
        const backend = await this.#acquire(GTM, { state, traces, isUrgent, needsNewProcess });
        if (!(await this.#restore(backend))) continue;
        // The statement that is under way has been noted for the old connection.
        if (isReplacement) tracker.note(FUNCTION_CALL, backend, this.nodes);
        return this.#take(backend);
      }
    } catch (error) {
      const report = serverErrorOf(error);
      if (FATAL_CODES.test(report.code)) this.#tenant.end(report);
      throw error;
    }
  }

  async #acquire(node: string, options: Parameters<Nodes['acquire']>[1]): Promise<Backend> {
    const { nodes } = this;
    const { meter } = this.#tenant;
    this.interrupts.check();
    meter.waits(true);
    return this.interrupts
      .during(nodes.acquire(node, options), (late) => nodes.release(node, late, true))
      .finally(() => meter.waits(false));
  }

  /** Gives a connection to the gtm the session's state. Returns false if the server has stopped. */
  async #restore(backend: Backend): Promise<boolean> {
    const tracker = this.#tracker;
    try {
      await this.#clean(backend);
      const missing = tracker.hasLostUnchecked ? await tracker.reviewLoss(backend) : null;
      if (missing !== null) throw stateLost(missing);
      if (backend.state !== tracker.state) await restoreState(backend, tracker.state);
    } catch (error) {
      const hasStopped = backend.closed;
      this.nodes.release(GTM, backend, false);
      tracker.needsNewProcess = error instanceof UpstreamError && backend.served === 'several';
      if (!hasStopped && !tracker.needsNewProcess) throw error;
    }
    return !backend.closed;
  }

  /** Each write is noted for the gtm's connection, but most never reach it. */
  #clean(gtm: Backend): Promise<void> | null {
    if (!gtm.hasRequests) gtm.traces = null;
    return this.#tracker.clean(gtm);
  }

  #take(gtm: Backend): Line {
    this.pid = gtm.connection.pid;
    if (this.#lines.values().every(({ isOffered }) => isOffered)) this.mark = this.pid;
    this.#name = gtm.borrowedName ?? gtm.initialName;
    const line = this.#add(GTM, gtm);
    this.#markGtm(true);
    // A server process checks the version of the map only once per table (datanode.sql.ts), so one
    // that another session has used might not refuse an outdated map.
    const map = this.state.settings[MAP_SETTING];
    const isOutdated = map !== undefined && Number(map) < this.nodes.map();
    for (const [node, backend] of unpark(gtm))
      if (isOutdated || this.#lines.has(node)) backend.terminate();
      else if (!backend.closed) this.#add(node, backend);
    return line;
  }

  /** The gtm needs a mark only if that is not the ID of its process. It would count as a tie. */
  #markGtm(isMarked: boolean): void {
    const { gtm, mark } = this;
    if (mark !== this.pid) gtm?.runPlainly(markingGtm(mark, isMarked)).catch(() => gtm.cut());
  }

  /** Another session may get a process with that ID, also on the gtm's next primary. */
  #forgetPid(): void {
    this.pid = 0;
    this.mark = spareMark();
  }

  #add(node: string, backend: Backend): Line {
    const line = new Line(node, backend, this.#tenant, this);
    this.#lines.set(node, line);
    return line;
  }

  #drop(node: string): void {
    const backend = this.#lines.get(node)?.backend;
    this.#lines.delete(node);
    if (backend?.isAnswered === true) backend.terminate();
    else backend?.close();
  }

  // ------------------------------------------------------------------ state

  /** Whether a connection to a datanode, which is about to be used, has the session's settings. */
  hasSettings(backend: Backend): boolean {
    this.datanodeSettings.uses(backend);
    const wanted = this.#wanted;
    if (backend.state !== wanted && isDeepStrictEqual(backend.state, wanted))
      backend.state = wanted;
    return backend.state === wanted;
  }

  /** Returns the connection that has them: a library in a process may refuse a setting that a new one takes. */
  async applySettings(line: Line): Promise<Line> {
    const { node, backend } = line;
    try {
      await this.#apply(backend);
      return line;
    } catch (error) {
      const isRefused =
        error instanceof UpstreamError && /^(?:42602|42501|22023)$/.test(error.state);
      if (!isRefused || backend.status !== 'I') throw error;
    }
    this.#drop(node);
    const next = this.#add(
      node,
      await this.#acquire(node, { state: NO_STATE, needsNewProcess: true }),
    );
    this.datanodeSettings.uses(next.backend);
    await this.#apply(next.backend);
    return next;
  }

  async #apply(backend: Backend): Promise<void> {
    const wanted = this.#wanted;
    backend.state = null;
    await (this.datanodeSettings.applyLocally(backend, wanted.settings) ??
      Promise.all([
        backend.run(`reset session authorization; reset role; reset all; ${marking(this.mark)}`),
        restoreState(backend, wanted),
      ]));
    backend.state = wanted;
  }

  get #wanted(): SessionState {
    const { state, mark } = this;
    if (this.#applied.of !== state || this.#applied.mark !== mark) {
      const settings = {
        ...(this.#name !== undefined && { application_name: this.#name }),
        ...this.datanodeDefaults,
        ...state.settings,
        // A connection that has another session's mark thus has other settings too.
        'pgorbit.session': String(mark),
      };
      this.#applied = { of: state, mark, state: { settings, tie: null } };
    }
    return this.#applied.state;
  }

  /**
   * Remembers what a statement that is about to run can leave in the session. Call hold() first.
   * @returns what has to be called if it succeeds
   */
  note(traits: Traits): (() => void) | null {
    const { backend } = this.#lines.get(GTM) ?? this.#lines.values().next().value!;
    this.#tracker.note(traits, backend, this.nodes);
    return traits.discards ? this.#tracker.discarding() : null;
  }

  effectsOf(traits: Traits, gtm: Backend): Promise<Effects> {
    return this.#tracker.effectsOf(traits, gtm);
  }

  /** Code may have run that has not been looked up, so the processes need a reset. */
  doubt(): void {
    this.#tracker.doubt();
  }

  assigned(names: readonly string[]): void {
    this.#tracker.assigned(names);
  }

  /**
   * Has the next statement run in new processes, if these may accept a setting that the gtm has refused.
   * The coordinator's own temporary tables fix temp_buffers, too.
   */
  startAfresh({ state, message }: UpstreamError): boolean {
    const { gtm } = this;
    const tracker = this.#tracker;
    if (gtm === null || tracker.state.tie !== null) return false;
    if (!tracker.blamesOthers(gtm, state) && !message.includes('temp_buffers')) return false;
    for (const { backend } of this.lines) backend.retired = true;
    tracker.needsNewProcess = true;
    return true;
  }

  /**
   * Waits for the quorum of each node on which a cancel request may have met a commit.
   * @throws ClientError 08007
   */
  confirmCanceled(): Promise<void> | undefined {
    let confirming: Promise<boolean>[] | undefined;
    for (const { node, backend } of this.#lines.values()) {
      if (backend.mayLackQuorum && backend.status === 'I')
        (confirming ??= []).push(afterCancel(this.nodes.confirm(node, backend, null)));
      backend.mayLackQuorum = false;
    }
    return (
      confirming &&
      Promise.all(confirming).then((confirmed) => {
        if (confirmed.includes(false)) throw unconfirmed();
      })
    );
  }

  /** Restarts the gtm's timers for idle sessions. Unlike a query, Sync takes no snapshot. */
  keepAlive(): void {
    const { gtm } = this;
    if (gtm?.isAnswered === true && !gtm.copiesIn)
      gtm.exchange(SYNC, () => undefined).catch(() => undefined);
  }

  // ------------------------------------------------------------------ giving connections up

  /** The session is outside a transaction, and has answered all requests. */
  rest(): void {
    const { gtm } = this;
    const tracker = this.#tracker;
    this.#rests = true;
    tracker.transactionEnded();
    this.#markGtm(false);
    if (gtm !== null) this.mark = this.pid;
    if (gtm === null || tracker.stale !== 'yes' || tracker.reading !== null) return this.#offer();
    // Read the state at once, because the session would not survive its server without it.
    this.#isSoiled = true;
    void tracker.read(gtm).then(() => this.#offer());
  }

  /** A request begins. `pending` has to be awaited first. */
  wake(): void {
    if (this.#rests && this.pid !== 0 && this.gtm === null) this.#forgetPid();
    this.#rests = this.#wasIdle = false;
  }

  #offer(): void {
    for (const line of this.lines) {
      if (!this.#rests || line.isOffered || line.backend.closed) continue;
      // The gtm's pool has to hear of each rest, because others may be waiting.
      line.isOffered = line.node !== GTM;
      this.nodes.rests(line.node, line.backend);
    }
  }

  /** Uses a pause of the client to read what a crash would lose. */
  mayBeIdle({ node }: Line): void {
    const { gtm } = this;
    if (!this.#rests || (gtm !== null && node !== GTM)) return;
    const isIdle = this.#wasIdle;
    this.#wasIdle = true;
    if (!isIdle) return;
    // Without a connection to the gtm, nobody would ever ask for those to the datanodes.
    if (gtm === null && this.nodes.isUp(GTM)) this.#dropAll();
    if (gtm !== null && this.#tracker.isAtRisk) void this.#update(gtm, () => this.#rests);
  }

  async yield({ node }: Line): Promise<boolean> {
    if (!this.#rests || this.pending !== null) return false;
    const { gtm } = this;
    if (node !== GTM || gtm === null) {
      this.#drop(node);
      return true;
    }
    const tracker = this.#tracker;
    if (tracker.isCurrent) return tracker.state.tie === null && this.#handOver(gtm);
    // The next request waits for this, or else a busy client would keep its connections for ever.
    return this.#decide(async () => {
      const canLeave = await this.#canLeave(gtm, () => this.#rests);
      return canLeave && this.#rests && this.#handOver(gtm);
    });
  }

  #decide<T>(work: () => Promise<T>): Promise<T> {
    const result = work();
    const pending = Promise.allSettled([this.pending, result]).then(() => {
      if (this.pending === pending) this.pending = null;
    });
    this.pending = pending;
    return result;
  }

  #update(gtm: Backend, mayAsk: () => boolean): Promise<void> {
    this.#isSoiled ||= this.#tracker.stale !== 'no';
    return this.#tracker.update(gtm, mayAsk);
  }

  /** Finds out whether all that the session has on the gtm can move to another process. */
  async #canLeave(gtm: Backend, mayAsk: () => boolean): Promise<boolean> {
    const tracker = this.#tracker;
    if (tracker.state.tie !== null && tracker.stale !== 'yes' && tracker.reading === null)
      return false;
    while (!tracker.isCurrent && !gtm.closed && mayAsk()) await this.#update(gtm, mayAsk);
    return tracker.isCurrent && !gtm.closed && tracker.state.tie === null;
  }

  #handOver(gtm: Backend, state: SessionState | null = this.#tracker.state): true {
    this.#lines.delete(GTM);
    const open = [...this.lines].filter(({ backend }) => !backend.closed);
    const datanodes = new Map(open.map(({ node, backend }) => [node, backend]));
    this.#lines.clear();
    park(gtm, datanodes, this.#isSoiled || state === null);
    this.#isSoiled = false;
    this.#forgetPid();
    gtm.user = null;
    gtm.state = state;
    this.nodes.release(GTM, gtm, true);
    return true;
  }

  #dropAll(): void {
    for (const node of this.#lines.keys()) this.#drop(node);
    this.#forgetPid();
  }

  lost({ node, backend }: Line, { error }: Loss): void {
    if (node !== GTM) return;
    const tracker = this.#tracker;
    this.hasLostGtm = true;
    void this.#decide(async () => {
      // The gtm has enforced a time limit of the transaction.
      if (error?.code === '25P03' || error?.code === '25P04') return this.#tenant.end(error);
      // The answer with the session's state may have arrived together with the server's end.
      await tracker.decisiveRead;
      tracker.lost();
      const tie = tracker.unrestorable;
      if (tie !== null) return this.#tenant.end(serverErrorOf(stateLost(tie, error)));
      // A shutdown gives the same error as pg_terminate_backend(), but the session survives it.
      const isSuspect = isTermination(error) && !backend.retired;
      if (isSuspect && (await this.nodes.isGtmRunning())) this.#tenant.end(TERMINATED);
    });
  }

  /** The session has ended. */
  leave(): void {
    const { gtm } = this;
    const isQuiet = this.#rests && [...this.lines].every(({ backend }) => backend.isAnswered);
    this.#rests = false;
    const finish = (isUsable: boolean): unknown =>
      isUsable ? this.#handOver(gtm!, gtm!.state) : this.#dropAll();
    const isUsable = gtm !== null && isQuiet && this.#tracker.leave(gtm);
    if (typeof isUsable === 'boolean') finish(isUsable);
    else void isUsable.then(finish);
  }
}
