/**
 * Tracks a session's state, such as its settings and temporary tables. Reading the state from the
 * server takes a millisecond or more, so it is read only after a change that can't be followed.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Backend } from '../servers/backend.ts';
import { ADVISORY_LOCKS } from '../sql/changes.ts';
import { COMPUTED, IN_PROCESS, LOADED, SEEDED, type Findings } from '../sql/code-words.ts';
import { FollowedChanges } from './followed-changes.ts';
import {
  NO_STATE,
  readState,
  removeTraces,
  restoreName,
  type SessionState,
} from './session-state.ts';
import { readStamps } from './stamps.ts';
import { forgetReadOnly } from '../sql/read-only.ts';
import {
  forgetStoredCode,
  StoredCode,
  type Check,
  type Run,
  type Effects,
} from '../sql/stored-code.ts';
import { ANYTHING, namesAnything, type Traits } from '../sql/traits.ts';
import { isControl } from './transaction.ts';

const UNREAD = 'settings that could not be read';
/** The maximum size of #unchecked. Any further statement is assumed to run any code. */
const MOST_UNCHECKED = 1_000;
/** With more names, a session is tied to its connection. */
const MOST_SETTINGS = 1_000;
/** The ties that DISCARD ALL does not undo. */
const LASTING: ReadonlySet<string | null> = new Set([SEEDED, LOADED, IN_PROCESS, ANYTHING.tie]);
const INTERRUPTED = new Error('the lookup has to be repeated later');

/** The effects of stored code that could not be looked up. */
const UNKNOWN: Effects = {
  version: '',
  runsCode: true,
  leavesState: true,
  showsChange: true,
  dependsOnServer: true,
  customSettings: [],
  readsSettings: [],
  hidesSettings: true,
  tie: UNREAD,
  needsPrimary: true,
};

/** What runs at a commit has been noted with the statement that has deferred it. */
const onlyControls = ({ steps }: Traits): boolean => steps.every(isControl);

/** What was known of a statement when it first ran. */
interface Ran {
  /** The effects that have been noted for it, if any. */
  noted: Effects | null;
  /** performance.now() when its transaction began. That need not hear of later DDL. */
  since: number;
}
type Statements = Map<Traits, Ran>;

function addTo(statements: Statements, traits: Traits, ran: Ran): void {
  if (statements.has(traits)) return;
  if (statements.size < MOST_UNCHECKED) statements.set(traits, ran);
  else statements.set(ANYTHING, { ...ran, noted: null });
}

/** Makes do with a coarser answer if a table is locked. */
const lookUp = (
  code: StoredCode,
  statements: readonly Traits[],
  run: Run,
  check?: Check,
): Promise<Effects[]> =>
  code.lookUp(statements, run, check).catch(async () => {
    const found = await new StoredCode(false).lookUp(statements, run);
    return found.map((effects) => ({ ...effects, leavesState: true }));
  });

export class StateTracker {
  readonly followed = new FollowedChanges({
    onUnknown: () => (this.stale = 'yes'),
    onRelease: (reason) => {
      const { tie } = this.#state;
      if (this.reading !== null || (tie !== null && tie === (reason ?? tie))) this.stale = 'yes';
    },
    onChange: (isDiscard) => {
      // The two changes may concern the same setting.
      if (this.stale === 'likely') this.stale = isDiscard ? 'perhaps' : 'yes';
    },
  });
  /**
   * Whether `state` is outdated. `perhaps`: code has run of which nothing is known. `likely`: stored
   * code has run that spells a change out. `yes`: a statement has changed it.
   */
  stale: 'no' | 'perhaps' | 'likely' | 'yes' = 'no';
  /** The read of the state that is in progress. It never rejects. */
  reading: Promise<void> | null = null;
  /** Likewise the lookup of stored code. It may wait for other sessions, so no read waits for it. */
  #checking: Promise<void> | null = null;
  /** Whether the last server was lost before its stored code had been looked up. */
  hasLostUnchecked = false;
  /** Whether the next connection has to be one that no session has used. */
  needsNewProcess = false;
  /**
   * The process ID that the client's driver reports, and its notifications name. It becomes 0 once
   * the client has asked for the real one, which it then expects there.
   */
  senderPid = 0;
  readonly #id = Symbol();
  /** The state without `followed`. */
  #state: SessionState = NO_STATE;
  /** Whether the session itself may have loaded a library. */
  #hasCalled = false;
  /** Whether `stale` was `likely` or `yes` when `reading` began. */
  #wasStale = false;
  /** Why the session needs its connection, if no query would reveal it: for example, setseed(). */
  #tie: string | null = null;
  #ties = 0;
  /** The session's latest value of Backend.traces. */
  #traces: symbol | null = null;
  /** The statements whose stored code must be looked up before the connection is released. */
  readonly #unchecked: Statements = new Map();
  /**
   * The statements that a cache has judged, although it may be older than their run. Null if the
   * process hears of all DDL.
   */
  readonly #trusted: Statements | null;
  /** performance.now() when the session got a clean connection; -Infinity once it does more than read. */
  #readsSince = -Infinity;
  /** A value of performance.now() at which the last statement had ended; Infinity if none is known. */
  #ranAt = 0;
  /** performance.now() before the present transaction; Infinity between two. */
  #beganAt = Infinity;
  /** Whether the current transaction may have created or changed stored code. */
  #defines = false;
  readonly #customSettings = new Set<string>();
  #redefines = false;
  /** The stored code as the session's transactions see it. */
  #ownCode: StoredCode | null = null;

  constructor(hearsOfAllDdl: boolean) {
    this.#trusted = hearsOfAllDdl ? null : new Map();
  }

  get state(): SessionState {
    try {
      // The answer to a read is going to replace #state.
      if (this.reading === null) this.#state = this.followed.applyTo(this.#state);
    } catch {
      this.#tieBy(UNREAD);
    }
    const tie = this.#anyTie;
    return tie === this.#state.tie ? this.#state : { ...this.#state, tie };
  }

  /** The `tie` of `state`, which costs less. */
  get #anyTie(): string | null {
    return this.#state.tie ?? (this.followed.locks > 0 ? ADVISORY_LOCKS : null);
  }

  /** Whether nothing is known that would keep the session from moving to another server. */
  get mayMove(): boolean {
    return this.stale !== 'yes' && this.#anyTie === null && this.followed.isSettled;
  }

  /** Whether there is nothing left for update() to do. */
  get isCurrent(): boolean {
    const isAsking = (this.reading ?? this.#checking) !== null;
    const isKnown = this.stale === 'no' && this.#unchecked.size === 0;
    return !isAsking && isKnown && !this.followed.hasResetName;
  }

  /** Why the session has to end if its server stops now; null if it can continue. */
  get unrestorable(): string | null {
    return this.state.tie ?? (this.#hasChanged ? UNREAD : null);
  }

  /** The read in progress, if `unrestorable` depends on it. */
  get decisiveRead(): Promise<void> | null {
    return this.#wasStale ? this.reading : null;
  }

  /** Whether update() may find something that would otherwise be lost with the server. */
  get isAtRisk(): boolean {
    return this.reading === null && this.#checking === null && !this.isCurrent;
  }

  get #hasChanged(): boolean {
    return this.stale === 'yes' || this.stale === 'likely';
  }

  /** Whether the session may have another role than that of its login. */
  get mayHaveRole(): boolean {
    const { settings, tie } = this.#state;
    const hasRole = this.#customSettings.has('role') || 'role' in settings;
    return hasRole || this.#hasChanged || tie === 'SET SESSION AUTHORIZATION';
  }

  get traces(): symbol | null {
    return this.#traces;
  }

  /** @param mayHaveCommitted whether the unanswered requests may have */
  lost(mayHaveCommitted = true): void {
    this.followed.settle(mayHaveCommitted ? 'unknown' : 'rolled-back');
    this.followed.hasResetName = false;
    this.#restsSince();
    this.#distrust();
    this.hasLostUnchecked ||= this.#unchecked.size > 0;
  }

  /**
   * On the next connection, finds out whether stored code had changed the state in the lost one.
   * @returns like `unrestorable`
   */
  async reviewLoss(backend: Backend): Promise<string | null> {
    await this.#checkCode(backend, () => true);
    this.hasLostUnchecked = backend.closed;
    return backend.closed ? null : this.unrestorable;
  }

  /**
   * Remembers what a statement that is about to run can change.
   * @param isFollowed whether `followed` watches it
   */
  note(
    traits: Traits,
    backend: Backend,
    functions: { isUserDefined(name: string): boolean },
    isFollowed = false,
  ): void {
    if (this.#beganAt === Infinity) this.#beganAt = performance.now();
    this.#noteFindings(traits);
    if (traits.leavesState && !isFollowed) this.stale = 'yes';
    this.#hasCalled ||= traits.words.length > 0;
    if (traits.defines) this.#noteDefinition(traits);
    // The shared cache does not know what the transaction has defined.
    const effects = this.#defines ? undefined : backend.code.effectsOf(traits);
    this.#ranAt = Infinity;
    if (effects === undefined)
      addTo(this.#unchecked, traits, { noted: null, since: this.#beganAt });
    else {
      this.#noteEffects(effects);
      this.#trust(traits, effects);
    }
    let readsTables = traits.reads && effects?.runsCode === false;
    for (const name of traits.functions) {
      if (name === 'nextval' || name === 'setval') readsTables = false;
      if (name === 'pg_backend_pid') this.senderPid = 0;
      if (name === 'pg_notify') backend.senderPid = this.senderPid;
      if (!functions.isUserDefined(name)) continue;
      this.#hasCalled = true;
      this.doubt();
    }
    const isControlOnly = onlyControls(traits);
    if (!(readsTables || isControlOnly) || this.stale !== 'no') {
      backend.senderPid = this.senderPid;
      this.#readsSince = -Infinity;
    }
    if (traits.leavesState || traits.seesPrepared) this.#readsSince = -Infinity;
    if (!isControlOnly) this.uses(backend);
  }

  /** The server is about to analyze a statement, which may run the constraints of a domain. */
  parses(traits: Traits, { code }: Backend): void {
    if (this.#beganAt === Infinity) this.#beganAt = performance.now();
    if (this.#readsSince === -Infinity || onlyControls(traits)) return;
    const effects = code.effectsOf(traits);
    if (effects?.runsCode === false && !traits.seesPrepared) this.#trust(traits, effects);
    else this.#readsSince = -Infinity;
    this.#ranAt = Infinity;
  }

  /** Has the connection reset before another session gets it, unless handOver() finds no need. */
  uses(backend: Backend): void {
    // nextval() can't run on a replica, so the session's traces on the primary remain current.
    if (backend.isReplica) backend.traces = this.#traces ??= Symbol();
    else this.#traces = backend.traces ??= Symbol();
  }

  #trust(traits: Traits, effects: Effects, since = this.#beganAt): void {
    if (this.#trusted?.has(traits) === false && namesAnything(traits))
      addTo(this.#trusted, traits, { noted: effects, since });
  }

  #restsSince(): number {
    return (this.#ranAt = Math.min(this.#ranAt, performance.now()));
  }

  #distrust(): void {
    if (!this.#trusted?.size) return;
    for (const [traits, ran] of this.#trusted) addTo(this.#unchecked, traits, ran);
    this.#trusted.clear();
  }

  /** Has update() look for DDL that other processes have run. The session rests. */
  recheck(): void {
    this.followed.settle('unknown');
    if (this.#anyTie === null && this.#checking === null) this.#distrust();
  }

  /** The session `isCurrent`, and gives the connection up. Plain reads need no reset. */
  handOver(backend: Backend): void {
    const { state } = this;
    // Otherwise a view may have taken a table's place, if only for a moment.
    if (state === NO_STATE && backend.code.wasInLull(this.#readsSince, this.#ranAt))
      backend.traces = null;
    backend.state = state;
  }

  #noteDefinition({ redefines, replaces }: Traits): void {
    this.#defines = true;
    this.#redefines ||= redefines;
    this.#ownCode = null;
    this.doubt();
    // It is too late to look up what such a function has done.
    for (const name of replaces)
      for (const { functions, defines } of this.#unchecked.keys())
        if (!defines && functions.includes(name)) this.#tieBy(UNREAD);
  }

  /**
   * Looks up at once what a statement that has been noted can do, even within a transaction.
   * @throws like Backend.run()
   */
  async effectsOf(traits: Traits, backend: Backend): Promise<Effects> {
    const known = this.#defines ? undefined : backend.code.effectsOf(traits);
    if (known !== undefined) return known;
    const [effects] = await (backend.status === 'I'
      ? lookUp(backend.code, [traits], (sql) => backend.runPlainly(sql))
      : lookUp((this.#ownCode ??= new StoredCode()), [traits], (sql) =>
          backend
            .run(`savepoint pgorbit_code; ${sql}`)
            .finally(() => backend.run('rollback to pgorbit_code; release pgorbit_code')),
        ));
    this.#noteEffects(effects!);
    if (!traits.defines) this.#unchecked.delete(traits);
    return effects!;
  }

  /** The session's process has got these settings by other means than a statement that is noted. */
  assigned(names: readonly string[]): void {
    for (const name of names)
      if (name.includes('.') || name === 'role') this.#customSettings.add(name);
    this.stale = 'yes';
  }

  /**
   * Whether a setting may have been refused because of a library that another session has loaded. It
   * reserves its prefix, and checks the values and privileges of its own settings.
   */
  blamesOthers({ served }: Backend, errorCode: string | null): boolean {
    if (served !== 'several' || this.#anyTie !== null) return false;
    return errorCode === '42602' || (!this.#hasCalled && /^(?:22023|42501)$/.test(errorCode ?? ''));
  }

  doubt(): void {
    if (this.stale === 'no') this.stale = 'perhaps';
  }

  #tieBy(reason: string): void {
    this.#ties += 1;
    if (!LASTING.has(this.#tie)) this.#tie = reason;
    this.#state = { ...this.#state, tie: this.#tie };
  }

  /** For DISCARD ALL. Returns what has to be called if it succeeds. */
  discarding(): () => void {
    const ties = this.#ties;
    return () => {
      if (ties === this.#ties && !LASTING.has(this.#tie)) this.#tie = null;
    };
  }

  transactionEnded(): void {
    this.followed.settle('unknown');
    this.#beganAt = Infinity;
    if (this.#defines) forgetStoredCode();
    if (this.#redefines) forgetReadOnly();
    this.#defines = this.#redefines = false;
  }

  /**
   * Resets the connection, so that currval() returns neither another session's value nor an old one.
   * @returns like removeTraces(); null if there is nothing to do
   */
  clean(backend: Backend): Promise<void> | null {
    backend.served = (backend.served ?? this.#id) === this.#id ? this.#id : 'several';
    this.needsNewProcess = false;
    const isForeign = backend.traces !== null && backend.traces !== this.#traces;
    const reset = isForeign ? removeTraces(backend) : null;
    this.#readsSince = backend.traces === null ? performance.now() : -Infinity;
    return reset;
  }

  /** For the end of the session. Returns whether another one may get the connection. */
  leave(backend: Backend): boolean | Promise<boolean> {
    if (this.#checking !== null && this.#trusted !== null)
      return this.#checking.then(() => !backend.closed && this.leave(backend));
    this.recheck();
    if (this.#unchecked.size === 0 || !this.#leave(backend)) return this.#leave(backend);
    // Its code may have left what no reset removes.
    return this.#checkCode(backend, () => true).then(() => !backend.closed && this.#leave(backend));
  }

  #leave(backend: Backend): boolean {
    if (this.isCurrent && this.#trusted !== null) this.handOver(backend);
    backend.state = this.stale === 'no' && backend.traces === null ? this.state : null;
    // Close a tied session's connection: DISCARD ALL leaves traces, such as the temporary schema.
    return (
      (this.reading ?? this.#checking) === null && this.stale !== 'yes' && this.state.tie === null
    );
  }

  /**
   * Takes the next step towards `isCurrent`. While StoredCode.isLocked, there may be none.
   * @param rests whether the client is still idle, so that no lookup runs inside its transaction
   */
  update(backend: Backend, rests: () => boolean): Promise<void> {
    if (this.reading !== null) return this.reading;
    if (this.#checking !== null) return this.#checking;
    if (this.#unchecked.size > 0)
      return (this.#checking = this.#checkCode(backend, () => rests() && !backend.code.isLocked));
    return this.stale === 'no'
      ? (this.restoreName(backend) ?? Promise.resolve())
      : this.read(backend);
  }

  /** Undoes what RESET has done to Backend.borrowedName. Returns null if there is nothing to do. */
  restoreName(backend: Backend): Promise<void> | null {
    const { followed } = this;
    if (!followed.hasResetName) return null;
    followed.hasResetName = false;
    const isReset = backend.parameters.get('application_name') === backend.initialName;
    if (!isReset || followed.hasSet('application_name', this.#state)) return null;
    followed.explainsReports = true;
    this.#wasStale = false;
    return (this.reading = restoreName(backend).then(() => void (this.reading = null)));
  }

  /**
   * Reads the state from the server. If the server stops meanwhile, `state` stays outdated. If the
   * query fails, say from a very short statement_timeout, the session is tied to its connection.
   */
  read(backend: Backend): Promise<void> {
    this.#wasStale = this.#hasChanged;
    this.#state = this.state;
    this.followed.locks = 0;
    this.followed.hasResetName = false;
    this.stale = 'no';
    backend.resume();
    this.reading = readState(backend, this.#customSettings).then(
      (state) => {
        this.reading = null;
        this.#state = this.#tie === null ? state : { ...state, tie: this.#tie };
      },
      () => {
        this.reading = null;
        if (!backend.closed || this.#wasStale) this.#state = { ...this.#state, tie: UNREAD };
      },
    );
    return this.reading;
  }

  async #checkCode(backend: Backend, rests: () => boolean): Promise<void> {
    const statements = [...this.#unchecked.keys()];
    const asOf = this.#restsSince();
    backend.resume();
    try {
      const run: Run = (sql) => (rests() ? backend.runPlainly(sql) : Promise.reject(INTERRUPTED));
      const check: Check = {
        asOf,
        readStamps: (names) => (rests() ? readStamps(backend, names) : Promise.reject(INTERRUPTED)),
      };
      const found = await lookUp(backend.code, statements, run, this.#trusted ? check : undefined);
      for (const [i, effects] of found.entries()) {
        const traits = statements[i]!;
        const { noted, since = asOf } = this.#unchecked.get(traits) ?? {};
        if (!isDeepStrictEqual(effects, noted)) this.#noteEffects(effects);
        if (this.#trusted !== null && namesAnything(traits))
          this.#noteUnseen(backend, traits, since);
        // The client has gone on meanwhile.
        if (this.#ranAt > asOf) this.#trust(traits, effects, asOf);
      }
    } catch (error) {
      if (error === INTERRUPTED || backend.closed) return;
      this.#noteEffects(UNKNOWN);
    } finally {
      this.#checking = null;
    }
    for (const traits of statements) this.#unchecked.delete(traits);
  }

  /**
   * After a change, a statement may have run a version of its code that no lookup has seen. The next
   * read of the state therefore tries all custom settings that anybody has named.
   */
  #noteUnseen(backend: Backend, traits: Traits, since: number): void {
    const change = backend.code.changeSince(traits, since);
    if (change === 'none') return;
    this.doubt();
    for (const name of backend.code.settings)
      if (this.#customSettings.size < MOST_SETTINGS / 2) this.#customSettings.add(name);
    if (change === 'unknown') return;
    // That version may have left what no reset removes.
    backend.isSpent = true;
    for (const findings of backend.code.versionsSince(traits, since)) this.#noteFindings(findings);
  }

  #noteEffects(effects: Effects): void {
    if (effects.showsChange && this.stale !== 'yes') this.stale = 'likely';
    if (effects.leavesState) this.doubt();
    this.#noteFindings(effects);
  }

  #noteFindings({ tie, customSettings }: Findings): void {
    if (tie !== null) this.#tieBy(tie);
    for (const name of customSettings)
      if (this.#customSettings.size < MOST_SETTINGS) this.#customSettings.add(name);
      else this.#tieBy(COMPUTED);
  }
}
