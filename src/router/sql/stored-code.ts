/**
 * Determines whether a statement can change its session's state through stored code: triggers,
 * views, rules, policies, defaults, constraints, casts, operators, domains, and the functions that
 * these call. Each word of such code is looked up in the catalogs as a possible name of more code.
 */
import { UpstreamError } from '../../wire/client.ts';
import { ANY, codeQuery, DDL, FIELD, IMPLICIT, type CodeKind } from './code-query.ts';
import { findingsIn, IN_PROCESS, namesIn, setsForSession, type Findings } from './code-words.ts';
import { SOME_NAME, unfold } from './dynamic-sql.ts';
import { RUNS_SQL, type Traits } from './traits.ts';

/** Runs statements in one transaction, and returns their rows, like Backend.runPlainly(). */
export type Run = (sql: string) => Promise<Rows>;
type Rows = (string | null)[][];

export interface Effects extends Findings {
  /** Whether the relations and functions that the statement names run any stored code. */
  runsCode: boolean;
  /** Whether the code may change the session's state, and whether it spells such a change out. */
  leavesState: boolean;
  showsChange: boolean;
  /** Whether the code may have another result or effect on a replica. */
  dependsOnServer: boolean;
}

interface Code extends Effects {
  /** Whether it runs only if its relation is written to. */
  onWrite: boolean;
  writes: boolean;
  names: readonly string[];
}

/** How long results are cached. Until then, only a recheck notices DDL that bypasses this process. */
const KEPT_MS = 10_000;
/** The share of the time that the rechecks of one cache may take, and how much they may save up. */
const RECHECKS = { share: 0.02, savedMs: 500 };

let definitionsChangedAt = 0;

/** To be called after a transaction that may have created or changed code. */
export function forgetStoredCode(): void {
  definitionsChangedAt = performance.now();
}

const printOf = (rows: Rows): string => rows.map(String).sort().join();

/** A cache of the stored code of one database on one server. */
export class StoredCode {
  /** performance.now() before which no change of the cached code can have been missed. */
  checkedAt = 0;
  readonly #byName = new Map<string, Code[]>();
  /** What the catalogs have said about each name. */
  readonly #prints = new Map<string, string>();
  /** performance.now() by which the rechecks so far will have been within their share. */
  #earnedAt = 0;
  #effects = new WeakMap<Traits, Effects>();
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
    if (this.isOutdated) return undefined;
    const known = this.#effects.get(traits);
    if (known !== undefined || this.#tried.has(traits)) return known;
    this.#tried.add(traits);
    return this.#derive(traits, new Set());
  }

  /**
   * Reads what is not known yet from the catalogs. Only one session does so at a time.
   * @param asOf if `mayRecheck`, the answer includes all DDL before this value of performance.now()
   * @throws the errors of `run`
   */
  async lookUp(statements: readonly Traits[], run: Run, asOf = 0): Promise<Effects[]> {
    while (this.#lookingUp !== null) await Promise.allSettled([this.#lookingUp]);
    this.#lookingUp = this.#complete(statements, run, asOf);
    try {
      await this.#lookingUp;
      return statements.map((traits) => this.#effects.get(traits)!);
    } finally {
      this.#lookingUp = null;
    }
  }

  get isOutdated(): boolean {
    return this.#since <= definitionsChangedAt || performance.now() - this.#since > KEPT_MS;
  }

  get mayRecheck(): boolean {
    return (this.#earnedAt - performance.now()) * RECHECKS.share < RECHECKS.savedMs;
  }

  /** Reads all cached names again, in one query. */
  async #recheck(run: Run): Promise<void> {
    const began = performance.now();
    const names = [...this.#prints.keys()];
    const found = await this.#read(names, run).catch((error: unknown) => {
      // A table is locked, perhaps by DDL.
      if (error instanceof UpstreamError) return null;
      throw error;
    });
    const now = performance.now();
    this.#earnedAt = Math.max(this.#earnedAt, now) + (now - began) / RECHECKS.share;
    if (found?.every((rows, i) => printOf(rows) === this.#prints.get(names[i]!)) === true)
      this.checkedAt = began;
    else this.#since = -Infinity;
  }

  /** Returns the rows of each name, without its number. */
  async #read(names: readonly string[], run: Run): Promise<Rows[]> {
    const found = names.map((): Rows => []);
    for (const [number, ...row] of await run(codeQuery(names, this.#mayLock)))
      found[Number(number) - 1]!.push(row);
    return found;
  }

  async #complete(statements: readonly Traits[], run: Run, asOf: number): Promise<void> {
    if (this.checkedAt < asOf && !this.isOutdated && this.mayRecheck) await this.#recheck(run);
    if (this.isOutdated) {
      this.#byName.clear();
      this.#prints.clear();
      this.#effects = new WeakMap();
      this.#tried = new WeakSet();
      this.#since = this.checkedAt = performance.now();
    }
    for (;;) {
      const missing = new Set<string>();
      for (const traits of statements)
        if (!this.#effects.has(traits)) this.#derive(traits, missing);
      if (missing.size === 0) return;
      const names = [...missing];
      for (const [i, rows] of (await this.#read(names, run)).entries()) {
        const name = names[i]!;
        const codes = rows.map(([onWrite, kind, text]) => ({
          ...codeOf(kind as CodeKind, Buffer.from(text!, 'hex').toString()),
          onWrite: onWrite === 't',
          ...(name === ANY && { names: [], showsChange: false, needsPrimary: false }),
        }));
        this.#byName.set(name, codes);
        this.#prints.set(name, printOf(rows));
      }
    }
  }

  /** Returns undefined if there are `missing` names, which it adds. */
  #derive(traits: Traits, missing: Set<string>): Effects | undefined {
    const { relations, functions, operators, types, words, fields } = traits;
    const names = [IMPLICIT, ...relations, ...functions, ...operators, ...types, ...words];
    for (const name of fields) names.push(FIELD + name);
    if (traits.isOpaque) names.push(ANY);
    if (traits.defines) names.push(DDL);
    const all = this.#reach(
      names.filter((name) => !name.includes('\ufffd')),
      !traits.reads,
      missing,
    );
    if (missing.size > 0) return undefined;
    const effects = {
      runsCode: all.some(({ runsCode }) => runsCode),
      leavesState: all.some(({ leavesState }) => leavesState) || traits.isOpaque,
      showsChange: all.some(({ showsChange }) => showsChange),
      customSettings: all.flatMap(({ customSettings }) => customSettings),
      hidesSettings: all.some(({ hidesSettings }) => hidesSettings),
      dependsOnServer: all.some(({ dependsOnServer }) => dependsOnServer),
      tie: all.find(({ tie }) => tie !== null)?.tie ?? null,
      needsPrimary: all.some(({ needsPrimary }) => needsPrimary),
    };
    this.#effects.set(traits, effects);
    return effects;
  }

  /** Returns the code reachable from the names `first`. Adds uncached names to `missing`. */
  #reach(first: readonly string[], writes: boolean, missing: Set<string>): Code[] {
    const reached: Code[] = [];
    const names = new Set(first);
    for (const name of names) {
      if (!this.#byName.has(name)) missing.add(name);
      for (const code of this.#byName.get(name) ?? []) {
        if (code.onWrite && !writes) continue;
        if (code.writes && !writes) return this.#reach(first, true, missing);
        reached.push(code);
        for (const further of code.names) names.add(further);
      }
    }
    return reached;
  }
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
