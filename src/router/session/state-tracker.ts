/**
 * Tracks a session's state, such as its settings and temporary tables. Reading the state from the
 * server takes a millisecond or more, so it is read only after statements that may have changed it.
 */
import type { Backend } from '../servers/backend.ts';
import { COMPUTED, IN_PROCESS, SEEDED, type Findings } from '../sql/code-words.ts';
import { NO_STATE, readState, removeTraces, type SessionState } from './session-state.ts';
import { forgetStoredCode, type Effects } from '../sql/stored-code.ts';
import { ANYTHING, LOADED, type Traits } from '../sql/traits.ts';

const UNREAD = 'settings that could not be read';
/** The maximum size of #unchecked. Any further statement is assumed to change the state. */
const MOST_UNCHECKED = 1_000;
/** With more names, a session is tied to its connection. */
const MOST_SETTINGS = 1_000;
/** The ties that DISCARD ALL does not undo. */
const LASTING: ReadonlySet<string | null> = new Set([SEEDED, LOADED, IN_PROCESS, ANYTHING.tie]);
const INTERRUPTED = new Error('the client has sent another request');

/** The effects of stored code that could not be looked up, as when its table is locked. */
const UNKNOWN: Effects = {
  runsCode: true,
  leavesState: true,
  showsChange: true,
  customSettings: [],
  tie: null,
  needsPrimary: true,
};

export class StateTracker {
  state: SessionState = NO_STATE;
  /**
   * Whether `state` is outdated. `perhaps`: code has run of which nothing is known. `likely`: stored
   * code has run that spells a change out. `yes`: a statement has changed it.
   */
  stale: 'no' | 'perhaps' | 'likely' | 'yes' = 'no';
  /** The read of the state or lookup of stored code that is in progress. It never rejects. */
  reading: Promise<void> | null = null;
  /** Whether the last server was lost before its stored code had been looked up. */
  hasLostUnchecked = false;
  /** Whether `stale` was `likely` or `yes` when `reading` began. */
  #wasStale = false;
  /** Why the session needs its connection, if no query would reveal it: for example, setseed(). */
  #tie: string | null = null;
  #ties = 0;
  /** The session's latest value of Backend.traces. */
  #traces: symbol | null = null;
  /** The statements whose stored code must be looked up before the connection is released. */
  readonly #unchecked = new Set<Traits>();
  /** Whether the current transaction may have created or changed stored code. */
  #defines = false;
  readonly #customSettings = new Set<string>();
  /** The user-defined functions that the session has called. */
  readonly #functions = new Set<string>();

  /** Whether there is nothing left for update() to do. */
  get isCurrent(): boolean {
    return this.reading === null && this.stale === 'no' && this.#unchecked.size === 0;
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
    return this.reading === null && (this.#hasChanged || this.#unchecked.size > 0);
  }

  get #hasChanged(): boolean {
    return this.stale === 'yes' || this.stale === 'likely';
  }

  /** Whether the session may have another role than that of its login. */
  get mayHaveRole(): boolean {
    const { settings, tie } = this.state;
    const hasRole = this.#customSettings.has('role') || 'role' in settings;
    return hasRole || this.#hasChanged || tie === 'SET SESSION AUTHORIZATION';
  }

  get traces(): symbol | null {
    return this.#traces;
  }

  lost(): void {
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

  /** Remembers what a statement that is about to run can change. */
  note(
    traits: Traits,
    backend: Backend,
    functions: { isUserDefined(name: string): boolean },
  ): void {
    this.#noteFindings(traits);
    if (traits.leavesState) this.stale = 'yes';
    this.#defines ||= traits.defines;
    if (traits.defines) this.doubt();
    const effects = backend.code.effectsOf(traits);
    if (effects !== undefined) this.#noteEffects(effects);
    else if (this.#unchecked.size < MOST_UNCHECKED) this.#unchecked.add(traits);
    else this.stale = this.stale === 'yes' ? 'yes' : 'likely';
    let readsTables = traits.reads && effects?.runsCode === false;
    for (const name of traits.functions) {
      if (name === 'nextval' || name === 'setval') readsTables = false;
      if (!functions.isUserDefined(name)) continue;
      this.#functions.add(name);
      this.doubt();
    }
    // Only plain reads leave no traces. Even harmless stored code may have changed since its
    // lookup.
    if (readsTables && this.stale === 'no') return;
    // nextval() can't run on a replica, so the session's traces on the primary remain current.
    if (backend.isReplica) backend.traces = this.#traces ??= Symbol();
    else this.#traces = backend.traces ??= Symbol();
  }

  doubt(): void {
    if (this.stale === 'no') this.stale = 'perhaps';
  }

  #tieBy(reason: string): void {
    this.#ties += 1;
    if (!LASTING.has(this.#tie)) this.#tie = reason;
    this.state = { ...this.state, tie: this.#tie };
  }

  /** For DISCARD ALL. Returns what has to be called if it succeeds. */
  discarding(): () => void {
    const ties = this.#ties;
    return () => {
      if (ties === this.#ties && !LASTING.has(this.#tie)) this.#tie = null;
    };
  }

  transactionEnded(): void {
    if (this.#defines) forgetStoredCode();
    this.#defines = false;
  }

  /** Resets the connection, so that currval() returns neither another session's value nor an old one. */
  clean(backend: Backend): void {
    if (backend.traces !== null && backend.traces !== this.#traces) removeTraces(backend);
  }

  /** For the end of the session. Returns whether another one may get the connection. */
  leave(backend: Backend): boolean {
    backend.state = this.stale === 'no' && backend.traces === null ? this.state : null;
    // Close a tied session's connection: DISCARD ALL leaves traces, such as the temporary schema.
    return this.reading === null && this.stale !== 'yes' && this.state.tie === null;
  }

  /**
   * Takes the next step towards `isCurrent`.
   * @param rests whether the client is still idle, so that no lookup runs inside its transaction
   */
  update(backend: Backend, rests: () => boolean): Promise<void> {
    if (this.reading !== null) return this.reading;
    if (this.#unchecked.size === 0) return this.read(backend);
    return (this.reading = this.#checkCode(backend, rests));
  }

  /**
   * Reads the state from the server. If the server stops meanwhile, `state` stays outdated. If the
   * query fails, say from a very short statement_timeout, the session is tied to its connection.
   */
  read(backend: Backend): Promise<void> {
    this.#wasStale = this.#hasChanged;
    this.stale = 'no';
    backend.resume();
    this.reading = readState(backend, this.#customSettings, this.#functions).then(
      (state) => {
        this.reading = null;
        this.state = this.#tie === null ? state : { ...state, tie: this.#tie };
      },
      () => {
        this.reading = null;
        if (!backend.closed || this.#wasStale) this.state = { ...this.state, tie: UNREAD };
      },
    );
    return this.reading;
  }

  async #checkCode(backend: Backend, rests: () => boolean): Promise<void> {
    const statements = [...this.#unchecked];
    this.#wasStale = false;
    backend.resume();
    try {
      const found = await backend.code.lookUp(statements, (sql) =>
        rests() ? backend.run(sql) : Promise.reject(INTERRUPTED),
      );
      for (const effects of found) this.#noteEffects(effects);
    } catch (error) {
      if (error === INTERRUPTED || backend.closed) return;
      this.#noteEffects(UNKNOWN);
    } finally {
      this.reading = null;
    }
    for (const traits of statements) this.#unchecked.delete(traits);
  }

  #noteEffects(effects: Effects): void {
    const isNew = effects.customSettings.some((name) => !this.#customSettings.has(name));
    if ((effects.showsChange || isNew) && this.stale !== 'yes') this.stale = 'likely';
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
