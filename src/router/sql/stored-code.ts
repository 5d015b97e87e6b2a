/**
 * Determines whether a statement can change its session's state through stored code: triggers,
 * views, rules, policies, defaults, constraints, casts, operators, domains, and the functions that
 * these call. Each word of such code is looked up in the catalogs as a possible name of more code.
 */
import { setImmediate } from 'node:timers/promises';
import { ANY, codeQuery, DDL, FIELD, IMPLICIT, type CodeKind } from './code-query.ts';
import { findingsIn, IN_PROCESS, namesIn, setsForSession, type Findings } from './code-words.ts';
import { SOME_NAME, unfold } from './dynamic-sql.ts';
import { RUNS_SQL, type Traits } from './traits.ts';

/** Runs statements in one transaction, and returns their rows, like Backend.runPlainly(). */
export type Run = (sql: string) => Promise<Rows>;
type Rows = (string | null)[][];

export interface Stamps {
  /** For each name, a text that changes with its code. */
  stamps: readonly string[];
  /**
   * Null if a transaction may be writing. Otherwise the ID after that of the last completed one, so
   * if two answers have the same, nothing at all was committed between them.
   */
  lull: string | null;
}

/** Asks for an answer that includes all DDL, of any process, before `asOf`. */
export interface Check {
  /** A value of performance.now(). */
  asOf: number;
  readStamps(names: readonly string[]): Promise<Stamps>;
}

export interface Effects extends Findings {
  /** Differs if the code has changed between two lookups with a Check. */
  version: string;
  /** Whether the relations and functions that the statement names run any stored code. */
  runsCode: boolean;
  /** Whether the code may change the session's state, and whether it spells such a change out. */
  leavesState: boolean;
  showsChange: boolean;
  /** Whether the code may have another result or effect on a replica. */
  dependsOnServer: boolean;
}

interface Code extends Omit<Effects, 'version'> {
  /** Whether it runs only if its relation is written to. */
  onWrite: boolean;
  writes: boolean;
  names: readonly string[];
}

/** A statement's effects, and the names on which they rest. */
interface Derived {
  effects: Effects;
  names: ReadonlySet<string>;
}

/** What the catalogs have said about a name. */
interface Entry {
  codes: Code[];
  stamp: string | undefined;
  /** performance.now() before which no change can have been missed, and the Stamps.lull of that time. */
  checkedAt: number;
  lull: string | null;
}

/** What may have happened to a statement's objects. `unknown`: a name had not been looked up before. */
type Change = 'none' | 'unknown' | 'changed';

/** The latest stamp of a name, and performance.now() when a lookup first found it. */
interface Sighting {
  stamp: string;
  at: number;
  codes: readonly Code[];
  /** The code that the name had with the stamp before, if that is known. */
  former: readonly Code[] | undefined;
}

/** How long results are cached. Until then, only a Check notices DDL that bypasses this process. */
const KEPT_MS = 10_000;

const MOST_SETTINGS = 200;
const MOST_SIGHTINGS = 50_000;

const UNCHECKED = { stamps: undefined, checkedAt: 0, lull: null };

let definitionsChangedAt = 0;

/** To be called after a transaction that may have created or changed code. */
export function forgetStoredCode(): void {
  definitionsChangedAt = performance.now();
}

/** A cache of the stored code of one database on one server. */
export class StoredCode {
  /** performance.now() until which a Check is expected to fail, because a catalog is locked. */
  lockedUntil = 0;
  /** The custom settings that statements and their code have named. A server can't list them. */
  readonly settings = new Set<string>();
  readonly #byName = new Map<string, Entry>();
  #known = new WeakMap<Traits, Derived>();
  /** Like #known, but it outlasts #forget(), as #sightings do. */
  readonly #last = new WeakMap<Traits, Derived>();
  readonly #sightings = new Map<string, Sighting>();
  /** The statements that wait for a Check. The next question covers all of them. */
  readonly #waiting = new Set<Traits>();
  /** The last Stamps.lull, and values of performance.now() between which it has certainly lasted. */
  #lull = { id: null as string | null, from: Infinity, to: 0 };
  /** The statements for which effectsOf() has searched the names that are known. */
  #tried = new WeakSet<Traits>();
  #since = 0;
  #lookingUp: Promise<void> | null = null;
  readonly #mayLock: boolean;

  /** @param mayLock as for codeQuery() */
  constructor(mayLock = true) {
    this.#mayLock = mayLock;
  }

  /** Undefined if the statement's names have not been looked up recently. */
  effectsOf(traits: Traits): Effects | undefined {
    if (this.#isOutdated) return undefined;
    const known = this.#known.get(traits)?.effects;
    if (known !== undefined || this.#tried.has(traits)) return known;
    this.#tried.add(traits);
    return this.#derive(traits, new Set());
  }

  /** Like effectsOf(), however old the answer is. */
  lastEffectsOf(traits: Traits): Effects | undefined {
    return this.effectsOf(traits) ?? this.#last.get(traits)?.effects;
  }

  /**
   * Reads what is not known yet from the catalogs. Only one session does so at a time.
   * @throws the errors of `run` and `check`
   */
  async lookUp(statements: readonly Traits[], run: Run, check?: Check): Promise<Effects[]> {
    const isKnown = (traits: Traits): boolean =>
      this.effectsOf(traits) !== undefined && this.#unchecked([traits], check?.asOf).length === 0;
    while (this.#lookingUp !== null && !statements.every(isKnown)) {
      if (check !== undefined) for (const traits of statements) this.#waiting.add(traits);
      await this.#lookingUp.catch(() => undefined);
    }
    if (!statements.every(isKnown))
      try {
        await (this.#lookingUp = this.#complete(statements, run, check));
      } finally {
        this.#lookingUp = null;
      }
    return statements.map((traits) => this.#known.get(traits)!.effects);
  }

  /**
   * The most that may have happened since a value of performance.now(), to a statement that lookUp()
   * has just returned for a Check.
   */
  changeSince(traits: Traits, since: number): Change {
    let change: Change = 'none';
    for (const name of this.#last.get(traits)?.names ?? []) {
      const { at = Infinity, former } = this.#sightings.get(name) ?? {};
      if (at <= since) continue;
      if (former !== undefined) return 'changed';
      change = 'unknown';
    }
    return change;
  }

  /** Like changeSince(), but returns the known code that the statement may have run, former and present. */
  versionsSince(traits: Traits, since: number): Findings[] {
    const [all] = reach(namesOf(traits), !traits.reads, (name) => {
      const { at = 0, codes = [], former = [] } = this.#sightings.get(name) ?? {};
      return at > since ? [...former, ...codes] : codes;
    });
    return all;
  }

  /** Whether Checks have shown that nothing was committed between two values of performance.now(). */
  wasInLull(from: number, to: number): boolean {
    return this.#lull.from <= from && to < this.#lull.to;
  }

  get isLocked(): boolean {
    return performance.now() < this.lockedUntil;
  }

  get #isOutdated(): boolean {
    return this.#since <= definitionsChangedAt || performance.now() - this.#since > KEPT_MS;
  }

  /** The names of these statements whose code may have changed before `asOf`. */
  #unchecked(statements: Iterable<Traits>, asOf = -Infinity): string[] {
    const { id, to } = this.#lull;
    const found = new Set<string>();
    for (const traits of statements)
      for (const name of this.#known.get(traits)?.names ?? []) {
        const { checkedAt, lull } = this.#byName.get(name)!;
        if ((lull !== null && lull === id ? to : checkedAt) <= asOf) found.add(name);
      }
    return [...found];
  }

  #forget(): void {
    this.#byName.clear();
    this.#known = new WeakMap();
    this.#tried = new WeakSet();
    this.#since = performance.now();
  }

  async #complete(statements: readonly Traits[], run: Run, check?: Check): Promise<void> {
    if (this.#isOutdated) this.#forget();
    for (;;) {
      const missing = new Set<string>();
      for (const traits of statements) if (!this.#known.has(traits)) this.#derive(traits, missing);
      if (missing.size > 0) await this.#read([...missing], run, check);
      else if (this.#unchecked(statements, check?.asOf).length === 0) return;
      else await this.#check(statements, check!);
    }
  }

  async #read(names: readonly string[], run: Run, check?: Check): Promise<void> {
    // The stamps come first, so that they are never newer than the code.
    const { stamps = [], ...when } =
      check === undefined ? UNCHECKED : await this.#ask(names, check);
    const entries = names.map((_, i): Entry => ({ codes: [], stamp: stamps[i], ...when }));
    for (const [number, onWrite, kind, text] of await run(codeQuery(names, this.#mayLock))) {
      const i = Number(number) - 1;
      entries[i]!.codes.push({
        ...codeOf(kind as CodeKind, Buffer.from(text!, 'hex').toString()),
        onWrite: onWrite === 't',
        ...(names[i] === ANY && { names: [], showsChange: false, needsPrimary: false }),
      });
    }
    // The code may be newer, though, and so hide the version that has run.
    const later = check === undefined ? [] : (await this.#ask(names, check)).stamps;
    for (const [i, name] of names.entries()) {
      this.#byName.set(name, entries[i]!);
      for (const stamp of [stamps[i], later[i]]) this.#sight(name, stamp, entries[i]!.codes);
    }
  }

  #sight(name: string, stamp: string | undefined, codes: readonly Code[]): void {
    const former = this.#sightings.get(name);
    if (stamp === undefined || stamp === former?.stamp) return;
    if (this.#sightings.size >= MOST_SIGHTINGS) this.#sightings.clear();
    this.#sightings.set(name, { stamp, at: performance.now(), codes, former: former?.codes });
  }

  /** Forgets everything if one name has changed, because a renamed object changes the text of others. */
  async #check(statements: readonly Traits[], check: Check): Promise<void> {
    // Other sessions may be coming to rest in the same turn of the event loop.
    await setImmediate();
    const names = this.#unchecked([...statements, ...this.#waiting], Infinity);
    this.#waiting.clear();
    const entries = names.map((name) => this.#byName.get(name)!);
    const { id, from, to } = this.#lull;
    const mayLast = from < to && entries.every(({ lull }) => lull === id);
    const { stamps, checkedAt, lull } = await this.#ask(mayLast ? [] : names, check);
    for (const [i, stamp] of stamps.entries()) {
      if (entries[i]!.stamp !== stamp) return this.#forget();
      Object.assign(entries[i]!, { checkedAt, lull });
    }
  }

  async #ask(names: readonly string[], check: Check): Promise<Stamps & { checkedAt: number }> {
    const checkedAt = performance.now();
    const { stamps, lull } = await check.readStamps(names);
    if (lull !== null && lull === this.#lull.id) this.#lull.to = checkedAt;
    else
      this.#lull = { id: lull, from: lull === null ? Infinity : performance.now(), to: checkedAt };
    return { stamps, lull, checkedAt };
  }

  /** Returns undefined if there are `missing` names, which it adds. */
  #derive(traits: Traits, missing: Set<string>): Effects | undefined {
    const [all, reached] = reach(namesOf(traits), !traits.reads, (name) => {
      if (!this.#byName.has(name)) missing.add(name);
      return this.#byName.get(name)?.codes ?? [];
    });
    if (missing.size > 0) return undefined;
    const effects = {
      version: [...reached]
        .map((name) => this.#byName.get(name)!.stamp ?? '?')
        .sort()
        .join(),
      runsCode: all.some(({ runsCode }) => runsCode),
      leavesState: all.some(({ leavesState }) => leavesState) || traits.isOpaque,
      showsChange: all.some(({ showsChange }) => showsChange),
      customSettings: all.flatMap(({ customSettings }) => customSettings),
      readsSettings: all.flatMap(({ readsSettings }) => readsSettings),
      hidesSettings: all.some(({ hidesSettings }) => hidesSettings),
      dependsOnServer: all.some(({ dependsOnServer }) => dependsOnServer),
      tie: all.find(({ tie }) => tie !== null)?.tie ?? null,
      needsPrimary: all.some(({ needsPrimary }) => needsPrimary),
    };
    this.#known.set(traits, { effects, names: reached });
    this.#last.set(traits, { effects, names: reached });
    for (const { customSettings, readsSettings } of [traits, effects])
      for (const name of [...customSettings, ...readsSettings])
        if (name.includes('.') && this.settings.size < MOST_SETTINGS) this.settings.add(name);
    return effects;
  }
}

function namesOf(traits: Traits): string[] {
  const { relations, functions, operators, types, words, fields } = traits;
  const names = [IMPLICIT, ...relations, ...functions, ...operators, ...types, ...words];
  for (const name of fields) names.push(FIELD + name);
  if (traits.isOpaque) names.push(ANY);
  if (traits.defines) names.push(DDL);
  return names.filter((name) => !name.includes('\ufffd'));
}

/** Returns the code and the names reachable from `first`. */
function reach(
  first: readonly string[],
  writes: boolean,
  codesOf: (name: string) => readonly Code[],
): [Code[], Set<string>] {
  const reached: Code[] = [];
  const names = new Set(first);
  for (const name of names)
    for (const code of codesOf(name)) {
      if (code.onWrite && !writes) continue;
      if (code.writes && !writes) return reach(first, true, codesOf);
      reached.push(code);
      for (const further of code.names) names.add(further);
    }
  return [reached, names];
}

/** SQL and PL/pgSQL cannot leave anything in a session without one of these words. */
const LEAVES_STATE =
  /\b(?:set(?<!\bupdate (?:\S+ \. )?[^\s;]+ set)|reset|set_config|discard|execute|create|into (?:local |global )?temp(?:orary)?|pg_temp|listen|prepare|deallocate|hold|pg_(?:try_)?advisory_lock\w*)\b/;
const SHOWS_CHANGE =
  /\bpg_(?:try_)?advisory_lock|\btemp(?:orary)? (?:table|view|sequence)\b|\bwith hold\b|\blisten [\w"]/;
const TELLS_SERVER =
  /\b(?:pg_(?!catalog|typeof|input_|column_)\w+ \(|txid_|inet_server_|currval|lastval|in_hot_standby|transaction_read_only)/;

const HARMLESS: Omit<Code, 'onWrite'> = {
  runsCode: true,
  writes: false,
  leavesState: false,
  showsChange: false,
  dependsOnServer: false,
  customSettings: [],
  readsSettings: [],
  hidesSettings: false,
  tie: null,
  needsPrimary: false,
  names: [],
};

function codeOf(kind: CodeKind, source: string): Omit<Code, 'onWrite'> {
  if (kind === 'link') return { ...HARMLESS, runsCode: false, names: [source] };
  if (kind === 'local') return { ...HARMLESS, needsPrimary: true };
  if (kind === 'keeps') return { ...HARMLESS, tie: IN_PROCESS, needsPrimary: true };
  if (kind === 'native') return { ...HARMLESS, leavesState: true };
  if (kind === 'sets')
    return { ...HARMLESS, leavesState: true, showsChange: true, dependsOnServer: true };
  const code = unfold(source);
  const { text, isComplete } = code;
  const names = namesIn(`${source} ${text}`);
  const hidesNames = text.includes(SOME_NAME) || names.some((name) => RUNS_SQL.test(name));
  const writes = /\b(?:insert|update|delete|merge|truncate|copy)\b/i.test(`${source} ${text}`);
  return {
    ...findingsIn({ text, isComplete: isComplete || kind === 'declared' }),
    runsCode: true,
    writes,
    leavesState: hidesNames || !isComplete || LEAVES_STATE.test(text),
    showsChange: SHOWS_CHANGE.test(text) || setsForSession(code),
    // An exception handler could hide that a replica has refused a write.
    dependsOnServer: TELLS_SERVER.test(text) || (writes && /\bexception when\b/.test(text)),
    names: hidesNames && kind !== 'declared' ? [...names, ANY] : names,
  };
}
