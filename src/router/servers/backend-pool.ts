/**
 * The pool of connections to one server. A session keeps its connection until the pool runs out;
 * then the session that has rested (been idle outside a transaction) longest releases its own.
 * While the server refuses further connections, sessions share those that the pool has, or wait.
 */
import { once } from 'node:events';
import { PgorbitError } from '../../system/errors.ts';
import type { RouterLimit } from '../../model/spec.ts';
import type { Counted } from '../limits.ts';
import { isFull, Refusals, RETRY_FULL_MS, type Refusal } from './refusals.ts';
import type { Backend } from './backend.ts';
import {
  checkSpent,
  NEW_SEED,
  NO_STATE,
  removeTraces,
  replaces,
  type SessionState,
} from '../session/session-state.ts';

/** A class of interchangeable connections. Sessions share only connections of the same kind. */
export interface Kind extends Counted {
  /** Equal for equal users, databases and startup parameters, except application_name. */
  key: string;
  /** A connection that has this name already is preferred. */
  applicationName?: string | undefined;
  /** Whether another server will do, so that an empty pool passes a refusal on. */
  hasAlternative?: boolean;
  open(signal: AbortSignal): Promise<Backend>;
}

interface Free {
  backend: Backend;
  key: string;
  /** performance.now() when sweep() first found it unused. */
  since: number | null;
}

/** What a session has left in its last connection. One that still has it is preferred. */
interface Left {
  state: SessionState;
  traces?: symbol | null;
  needsNewProcess?: boolean;
}

interface Waiting {
  kind: Kind;
  left: Left;
  /** The time at which the wait times out, as a value of performance.now(). */
  until: number;
  resolve: (backend: Backend) => void;
  reject: (error: unknown) => void;
}

export const TIMED_OUT = new Error('the time is up');
const vacated = (): PgorbitError =>
  new PgorbitError('host-unreachable', 'the server is not used any more');

const MOST_LEFT = 100;
/** After this many, at least half a second has passed. */
const STALLED_SWEEPS = 2;
/** For how long #opensEnough() limits the number of connections that are opened concurrently. */
const HEAD_START_MS = 200;
/** How long a connection attempt may continue after the session's wait has timed out. */
const OPEN_MS = 1_000;

/**
 * Sessions that have rested this long give their connections back, until the pool is down to a
 * fraction of its limit. The few sessions of a quiet router thus keep their processes.
 */
const IDLE_MS = 20_000;
const KEPT_FRACTION = 0.2;
/** A server with fewer unused connections is crowded. */
const CROWDED_BELOW = 3;
/** There, connections are given back after this time, except one each for a few kinds with clients. */
const CROWDED_IDLE_MS = 900;
const CROWDED_KEPT = 3;
/** Those few make room for another kind only after this idle time, since the room may go to anybody. */
const IN_USE_MS = 3_000;
/**
 * Other routers may be waiting for a full server. A busy pool therefore closes a fraction of its
 * connections now and then, and gives them time to try. Large pools give more, so the shares even out.
 */
const SHARE = { everyMs: 3_000, fraction: 0.1, holdOffMs: 1_200 };

export class BackendPool {
  /** The maximum number of connections. If it is lowered, the pool shrinks as sessions rest. */
  limit: number;
  /** How many more connections the server accepted at the last look. */
  room = Infinity;
  /** The keys of the kinds whose connections may all have been closed for other reasons than disuse. */
  readonly displaced = new Set<string>();
  /** The connections that are open, with the keys of their kinds. */
  readonly #keys = new Map<Backend, string>();
  /** Who has opened them. */
  readonly #openers = new WeakMap<Backend, Counted>();
  /** Backend.code by key. DDL may spend all connections of a kind, just when its past matters. */
  readonly #leftCode = new Map<string, Backend['code']>();
  readonly #free: Free[] = [];
  /** The connections of resting sessions, the one that has rested longest first. */
  readonly #resting = new Set<Backend>();
  /** The sessions that wait for a connection. The first one is served first. */
  #waiting: Waiting[] = [];
  /** The sessions for which a connection is being opened. */
  readonly #opening = new Map<Waiting, AbortController>();
  #serving = false;
  /** Whether something has changed since the first waiting session could not be served. */
  #changed = false;
  /** The number of connections, including those that are being opened, and #abandoned. */
  #count = 0;
  /** The closed connections whose server processes still work. */
  readonly #abandoned = new Set<Backend>();
  readonly #refusals = new Refusals();
  /** The time of the last sweep(), which is exact enough for idle times. */
  #now = performance.now();
  /** How many connections are still to be closed for SHARE, and when that was decided. */
  #owed = 0;
  #sharedAt = 0;
  /** performance.now() when the pool last began to open a connection while it was empty. */
  #firstAt = 0;
  /** At how many sweeps sessions have waited, since a connection was last opened or given up. */
  #stalledSweeps = 0;
  readonly #forAdmins: BackendPool | undefined;

  /** @param forAdmins serves superusers while this pool serves nobody */
  constructor(limit: number, forAdmins?: BackendPool) {
    this.limit = limit;
    this.#forAdmins = forAdmins;
  }

  /** @param limits only those that have `connections` */
  useLimits(limits: readonly RouterLimit[]): void {
    this.#refusals.configured = limits;
  }

  get size(): number {
    return this.#count;
  }
  get backends(): Backend[] {
    return [...this.#keys.keys()];
  }
  get free(): number {
    return this.#free.length;
  }
  get waiting(): number {
    return this.#waiting.length;
  }
  get isCrowded(): boolean {
    return this.room < CROWDED_BELOW;
  }
  /** The time at which the first session's wait times out. */
  get firstTimeout(): number {
    return this.#waiting[0]?.until ?? Infinity;
  }

  countOf(key: string): number {
    return [...this.#keys.values()].filter((one) => one === key).length;
  }

  has(backend: Backend): boolean {
    return this.#keys.has(backend);
  }

  /**
   * Returns a connection that no session uses. It has the given state, none, or an earlier one of the
   * same session, which restoreState() replaces.
   * @param until performance.now() after which sweep() ends the wait
   * @throws the errors of `open`, TIMED_OUT, and `host-unreachable` after vacate()
   */
  acquire(kind: Kind, left: Left, until: number): Promise<Backend> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ kind, left, until, resolve, reject });
      if (kind.isSuperuser === true) this.#rescueAdmins();
      this.#serve();
    });
  }

  #rescueAdmins(): void {
    const other = this.#forAdmins;
    if (other === undefined || this.#stalledSweeps < STALLED_SWEEPS) return;
    while (other.size - other.free + other.waiting < other.limit) {
      const at = this.#waiting.findIndex(
        ({ kind }) => kind.isSuperuser === true && this.#refusals.reached(kind).length === 0,
      );
      if (at < 0) return;
      const { kind, left, until, resolve, reject } = this.#waiting.splice(at, 1)[0]!;
      other.acquire(kind, left, until).then(resolve, reject);
    }
  }

  /**
   * Rejects the waits that have timed out, and closes connections that were unused for `unusedMs`.
   * Call this periodically: a timer for each wait would cost more than a short transaction.
   * @param attended the keys of the kinds whose last connection stays open
   */
  sweep(now: number, unusedMs: number, attended?: ReadonlyMap<string, unknown>): void {
    this.#now = now;
    this.#refusals.expire(now);
    for (const { until, reject } of this.#waiting) if (until <= now) reject(TIMED_OUT);
    this.#waiting = this.#waiting.filter(({ until }) => until > now);
    if (this.#waiting.length > 0) this.#stalledSweeps += 1;
    this.#rescueAdmins();
    for (const [{ until }, opening] of this.#opening)
      if (until + OPEN_MS <= now) opening.abort(TIMED_OUT);
    for (const key of this.displaced) if (!attended?.has(key)) this.displaced.delete(key);
    for (const free of this.#free) free.since ??= now;
    if (this.isCrowded) this.#closeSpare(attended);
    else
      for (const { backend, key } of this.#free.filter(({ since }) => now - since! >= unusedMs))
        if (!attended?.has(key) || this.countOf(key) > 1) backend.terminate();
    while (this.#count > this.limit && this.#free.length > 0) this.#free[0]!.backend.terminate();
    this.#share();
    let excess = this.#count - this.limit;
    const [idleMs, kept] = this.isCrowded
      ? [CROWDED_IDLE_MS, 0]
      : [IDLE_MS, Math.ceil(this.limit * KEPT_FRACTION)];
    let spare = this.#keys.size - this.#free.length - kept;
    for (const backend of this.#resting)
      if ((excess -= 1) >= 0 || (now - backend.restedAt >= idleMs && (spare -= 1) >= 0)) {
        this.#resting.delete(backend);
        void backend.user?.yieldBackend();
      } else backend.user?.mayBeIdle?.();
    this.#serve();
  }

  /** Closes the free connections on a crowded server. A client might not get its last one back. */
  #closeSpare(attended?: ReadonlyMap<string, unknown>): void {
    const kept = new Set<string>();
    for (const { backend, key, since } of this.#free.toReversed())
      if (attended?.has(key) && !kept.has(key) && kept.size < CROWDED_KEPT) kept.add(key);
      else if (since !== this.#now) {
        this.displaced.add(key);
        backend.terminate();
      }
  }

  /** Only connections that change hands count, and the last of them stays. */
  #share(): void {
    if (this.room > 0) this.#owed = 0;
    if (this.room > 0 || this.#now - this.#sharedAt < SHARE.everyMs) return;
    const since = Math.max(this.#sharedAt, this.#now - 2 * SHARE.everyMs);
    const busy = this.backends.filter(({ restedAt }) => restedAt >= since).length;
    this.#sharedAt = this.#now;
    if (busy > 1) this.#owed = Math.ceil(busy * SHARE.fraction);
  }

  /** Records that the connection's session is resting, so it may be asked to release it. */
  rests(backend: Backend): void {
    const isScarce = this.#count >= this.limit;
    backend.restedAt = this.#now;
    // The order matters only when connections are scarce.
    if (isScarce) this.#resting.delete(backend);
    if (backend.retired || this.#owed > 0 || (isScarce && this.#waiting.length > 0))
      void backend.user?.yieldBackend();
    else {
      this.#resting.add(backend);
      this.#serve();
    }
  }

  /**
   * Takes back a connection, and closes it if it is not usable. If the session may have left more
   * than settings in it, such as locks, the connection is reset at once.
   */
  release(backend: Backend, usable: boolean): void {
    const key = this.#keys.get(backend);
    if (key === undefined) return;
    this.#stalledSweeps = 0;
    this.#resting.delete(backend);
    // The socket may still be paused because the last client was slow to read.
    backend.resume();
    if (!usable || backend.isSpent) this.#displace(backend);
    else if (backend.state !== null) this.#offer(backend, key);
    else
      Promise.all([reset(backend), checkSpent(backend)]).then(
        () => this.#offer(backend, key),
        () => backend.close(),
      );
  }

  #displace(backend: Backend): void {
    if (!backend.closed) this.displaced.add(this.#keys.get(backend)!);
    backend.close();
  }

  /** Gives a clean connection to the first waiter if the kinds match, or else marks it free. */
  #offer(backend: Backend, key: string): void {
    const isExcess =
      this.#count > this.limit || this.#refusals.reached(this.#openers.get(backend)!, 0).length > 0;
    if (backend.retired || backend.closed || backend.isSpent || isExcess)
      return this.#displace(backend);
    if (this.#owed > 0) {
      this.#owed -= 1;
      if (this.#keys.size > CROWDED_KEPT || this.countOf(key) > 1) {
        this.#refusals.holdOff(performance.now() + SHARE.holdOffMs);
        return this.#displace(backend);
      }
    }
    const first = this.#waiting[0];
    if (first?.kind.key === key && !first.left.needsNewProcess && backend.state === NO_STATE)
      this.#waiting.shift()!.resolve(backend);
    else this.#free.push({ backend, key, since: null });
    this.#serve();
  }

  /**
   * Closes each connection as soon as its session can release it: at once, or at the end of the
   * transaction. Waiting sessions have to choose a server again.
   */
  vacate(): void {
    for (const { reject } of this.#waiting.splice(0)) reject(vacated());
    for (const opening of this.#opening.values()) opening.abort(vacated());
    for (const backend of this.#keys.keys()) backend.retired = true;
    for (const { backend } of this.#free.splice(0)) this.#displace(backend);
    for (const backend of this.#resting) void backend.user?.yieldBackend();
  }

  /** Closes all connections at once. Their sessions learn that the server is lost. */
  close(): void {
    this.vacate();
    for (const backend of [...this.#keys.keys(), ...this.#abandoned]) backend.cut();
  }

  /** Serves the waiting sessions, as far as possible. To be called after every change. */
  #serve(): void {
    this.#changed = true;
    if (this.#serving || this.#waiting.length === 0) return;
    if (this.#count >= this.limit && this.#free.length + this.#resting.size === 0) return;
    this.#serving = true;
    void this.#serveAll();
  }

  async #serveAll(): Promise<void> {
    while (this.#changed) {
      this.#changed = false;
      /** The key of the last session that has to go on waiting. Many more may follow it. */
      let blocked: string | undefined;
      for (let at = 0; at < this.#waiting.length;) {
        const next = this.#waiting[at]!;
        if (next.kind.key === blocked) at += 1;
        else if (this.#reuse(next)) this.#dequeue(at);
        else if (this.#opensEnough()) break;
        else if (this.#open(next)) this.#dequeue(at);
        else {
          const resting = this.#longestResting(next.kind);
          if (resting === undefined) {
            if (!this.#refusals.arePartial && !this.#hasFewLeft) break;
            if (next.left.needsNewProcess !== true) blocked = next.kind.key;
            at += 1;
            continue;
          }
          this.#resting.delete(resting);
          const yielded = resting.user?.yieldBackend();
          if (resting.user !== null) await yielded;
        }
      }
    }
    this.#serving = false;
  }

  #dequeue(at: number): void {
    if (at === 0) this.#waiting.shift();
    else this.#waiting.splice(at, 1);
  }

  #reuse({ kind, left, resolve, reject }: Waiting): boolean {
    const { state, traces, needsNewProcess } = left;
    if (this.#free.length === 0 || needsNewProcess) return false;
    let found: Free | undefined;
    const isOwn = (backend: Backend): boolean => traces != null && backend.traces === traces;
    const rankOf = ({ backend }: Free): number =>
      8 * Number(backend.state === state) +
      4 * Number(isOwn(backend)) +
      2 * Number(backend.state === NO_STATE) +
      Number((backend.borrowedName ?? backend.initialName) === kind.applicationName);
    for (const free of this.#free)
      if (free.key === kind.key && (found === undefined || rankOf(free) >= rankOf(found)))
        found = free;
    if (found === undefined) return false;
    this.#free.splice(this.#free.indexOf(found), 1);
    const { backend } = found;
    // On `split`, the session has changed a setting on the primary since its last read.
    if (backend.state !== state && isOwn(backend) && !replaces(state, backend.state!)) {
      for (const statement of backend.prepared.values()) statement.isShareable = false;
      void removeTraces(backend).then(() => resolve(backend));
    } else if (backend.state === state || backend.state === NO_STATE || isOwn(backend))
      resolve(backend);
    else
      reset(backend).then(
        () => resolve(backend),
        (error: unknown) => {
          backend.close();
          reject(error);
        },
      );
    return true;
  }

  /**
   * After a failover, all sessions need a connection. If all were opened concurrently, the first
   * would be ready hardly sooner than the last. The pool therefore doubles its size step by step.
   */
  #opensEnough(): boolean {
    return (
      this.#opening.size > this.#keys.size && performance.now() - this.#firstAt < HEAD_START_MS
    );
  }

  #open(waiting: Waiting): boolean {
    const { kind, resolve, reject } = waiting;
    const passesOn = (): boolean => kind.hasAlternative === true && this.#count === 0;
    const refusal = passesOn() ? undefined : this.#refusals.of(kind);
    let vacating: Promise<unknown> | undefined;
    if (this.#count >= this.limit || performance.now() < (refusal?.retryAt ?? 0)) {
      // Make room by closing a free connection of another kind.
      const other = this.#free.find(({ backend }) => this.#mayReplace(backend, refusal));
      if (other === undefined) return false;
      if (refusal === undefined && !this.isCrowded) this.#displace(other.backend);
      else {
        // The server has room only when that process has exited.
        this.displaced.add(other.key);
        vacating = other.backend.abandon();
      }
    } else if (refusal !== undefined) refusal.retryAt = performance.now() + RETRY_FULL_MS;
    if (this.#count === 0) this.#firstAt = performance.now();
    this.#count += 1;
    this.#refusals.count(kind, 1);
    const opening = new AbortController();
    const { signal } = opening;
    this.#opening.set(waiting, opening);
    const opened =
      vacating === undefined
        ? kind.open(signal)
        : Promise.race([vacating, once(signal, 'abort')]).then(() => kind.open(signal));
    opened.then(
      (backend) => {
        if (refusal !== undefined && vacating === undefined) refusal.retryAt = performance.now();
        this.#opening.delete(waiting);
        backend.retired = signal.aborted;
        backend.code = this.#leftCode.get(kind.key) ?? backend.code;
        this.#leftCode.delete(kind.key);
        for (const [other, key] of this.#keys) if (key === kind.key) backend.code = other.code;
        this.#keys.set(backend, kind.key);
        this.#openers.set(backend, kind);
        this.#stalledSweeps = 0;
        backend.onClosed(() => this.#closed(backend));
        resolve(backend);
        this.#serve();
      },
      (error: unknown) => {
        this.#count -= 1;
        this.#refusals.count(kind, -1);
        this.#opening.delete(waiting);
        if (signal.aborted) reject(signal.reason);
        else if (isFull(error) && !passesOn()) {
          this.#refusals.note(error, kind, performance.now());
          this.#waiting.unshift(waiting);
        } else reject(error);
        this.#serve();
      },
    );
    return true;
  }

  #closed(backend: Backend): void {
    if (this.#leftCode.size >= MOST_LEFT) this.#leftCode.clear();
    if (backend.isSpent) this.#leftCode.set(this.#keys.get(backend)!, backend.code);
    this.#keys.delete(backend);
    this.#resting.delete(backend);
    const free = this.#free.findIndex((one) => one.backend === backend);
    if (free >= 0) this.#free.splice(free, 1);
    const ended = (): void => {
      this.#abandoned.delete(backend);
      this.#count -= 1;
      this.#refusals.count(this.#openers.get(backend)!, -1);
      this.#stalledSweeps = 0;
      this.#serve();
    };
    if (backend.countsUntil === null) return ended();
    this.#abandoned.add(backend);
    void backend.countsUntil.then(ended);
  }

  get #hasFewLeft(): boolean {
    return this.isCrowded && this.#keys.size <= CROWDED_KEPT && this.#keys.size < this.limit;
  }

  /** Whether the connection may be closed, so that one of another kind can be opened. */
  #mayReplace(backend: Backend, refusal: Refusal | undefined): boolean {
    const isInUse = this.#hasFewLeft && this.#now - backend.restedAt < IN_USE_MS;
    return (
      (refusal?.covers(this.#openers.get(backend)!) ?? true) &&
      !(isInUse && this.countOf(this.#keys.get(backend)!) === 1)
    );
  }

  /** Prefers a connection of this kind, because any other would have to be reopened. */
  #longestResting(kind: Kind): Backend | undefined {
    const { key } = kind;
    const refusal = this.#refusals.of(kind);
    let first: Backend | undefined;
    for (const backend of this.#resting) {
      if (this.#keys.get(backend) === key) return backend;
      if (first === undefined && this.#mayReplace(backend, refusal)) first = backend;
    }
    return first;
  }
}

async function reset(backend: Backend): Promise<void> {
  backend.prepared.clear();
  backend.borrowedName = null;
  backend.cork();
  await Promise.all([
    backend.run('discard all'),
    // The role may lack the privilege. Its sessions then get new processes.
    backend.runPlainly(`select ${NEW_SEED}`).catch(() => backend.cut()),
  ]);
  backend.state = NO_STATE;
  backend.traces = null;
}
