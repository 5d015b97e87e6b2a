/**
 * Determines from the words in their source code what functions and procedures need. This chooses the
 * node on which they run, and refuses most of those that use distributed tables before they have
 * begun. The guards in the servers (guards.sql.ts) refuse the rest.
 */
import { ClientError } from '../../wire/server.ts';
import { withoutComments } from '../../wire/sql-scanner.ts';
import { USES_NO_TABLES } from './definitions.sql.ts';
import { Unread } from './unread.ts';

export interface Routine {
  oid?: string;
  /** Whether `body` is not the real one (unread.ts). */
  isUnread?: boolean;
  name: string;
  immutable: boolean;
  /** Whether its owner has marked it with the comment USES_NO_TABLES. */
  usesNoTables: boolean;
  /** The source code. It is empty for functions in C, which are assumed not to use tables. */
  body: string;
  /** Whether it returns one value of a definite type. */
  isScalar?: boolean;
  /** Whether it is volatile, and written in a language whose calls are not understood. */
  isOpaque?: boolean;
  /** What its argument can be, if it can be called with just one. */
  takes?: Argument | null;
  /** The names of the users' types that it takes or returns. */
  types?: readonly string[];
  /** Its SET clauses, as `name=value`. */
  settings?: readonly string[] | null;
}

type Argument = 'row' | 'value';

/**
 * Why two nodes may get different results from a call. `clock` is the time of the transaction, and
 * `moment` that of the call.
 */
type Variation = 'random' | 'moment' | 'clock' | null;

/** The names of PostgreSQL's own relations and functions. */
export interface BuiltIn {
  relations: ReadonlySet<string>;
  immutable: ReadonlySet<string>;
  volatile: ReadonlySet<string>;
  /** The functions of one argument, each as its name, a space and an Argument. */
  unary: ReadonlySet<string>;
}

/** @param document the result of READ_BUILT_IN */
export function readBuiltIn(document: string): BuiltIn {
  const { relations, immutable, volatile, unary } = JSON.parse(document) as Record<
    string,
    string[]
  >;
  return {
    relations: new Set(relations),
    immutable: new Set(immutable),
    volatile: new Set(volatile),
    unary: new Set(unary),
  };
}

/** Built-in functions whose results depend on sequences, on the session or on the server. */
const NEEDS_GTM =
  /^(?:nextval|currval|lastval|setval|set_config|txid_.*|lo_.*|loread|lowrite|has_.*|to_reg.*|ts_rewrite|format_type|\w+_description|version|inet_(?:client|server)_.*|pgxc_.*|pg_(?!typeof|size_pretty|column_|collation_for|sleep|input_|lsn).*)$/;
const USES_SEQUENCE = /^(?:(?:pgxc_)?nextval|currval|lastval|setval)$/;
/** The words of code that may evaluate the default of a column. */
const USES_DEFAULTS = /\b(?:insert|copy|execute)\b|\bupdate\b.*\bdefault\b/is;
/** Built-in functions that execute a query which they get as a string. */
const RUNS_QUERIES = /^(?:(?:query|table|schema|database)_to_xml.*|ts_stat|crosstab\d?|connectby)$/;
/** Built-in functions that are not immutable only because they depend on the session's settings. */
const DEPENDS_ON_SETTINGS =
  /^(?:current_setting|extract|date|date_(?:part|trunc)|timezone|to_(?:char|date|number|timestamp|jsonb?|tsvector)|\w*to_tsquery|length|concat(?:_ws)?|format|array_to_string|row_to_json|jsonb?_build_\w+)$/;
/** Table names are searched for only after the first of these keywords in the source code. */
const BEFORE_TABLE = /\b(?:from|into|update|table|truncate|copy|lock)\b/i;
export const DEFINES = /\b(?:create|alter|drop|grant|revoke)(?:\s|\/\*|--)/i;
const DYNAMIC_SQL = /\b(?:execute\b(?!\s+(?:function|procedure|on)\b)|spi_exec)/i;
const NOTIFIES = /(?<![.\w"])notify(?:\s*"[^"]+"|\s+[\p{L}_][\p{L}\p{N}_$]*)\s*(?:[;,']|$)/iu;
const READS_CLOCK =
  /\b(?:now\s*[(']|(?:(?:transaction|statement|current)_timestamp|current_(?:date|time)|localtime(?:stamp)?)\b)/i;
const READS_MOMENT = /^(?:clock_timestamp|timeofday)$/;
/** The body of an aggregate only lists its functions (definitions.sql.ts). */
const AGGREGATE = /^(?:\S+\(\) ){3}$/;
const PICKS_ROWS = /\b(?:limit|offset|fetch|tablesample)\b/i;
const FIELD = /\b(?:new|old)\.(?:\w+|"[^"]+")/gi;
const WORD = /"([^"\n]+)"|[\p{L}_][\p{L}\p{N}_$]*/gu;
export const OPERATOR = /[-+*/<>=~!@#%^&|`?]+/g;
const CALL = new RegExp(String.raw`(?:${WORD.source})(?=\s*\()`, 'gu');

/** Text in double quotes is an identifier in SQL, and a string in most other languages. */
export const wordsIn = (text: string, pattern = WORD): string[] =>
  [...text.matchAll(pattern)].flatMap(([word, quoted]) =>
    quoted === undefined ? [word.toLowerCase()] : [quoted, ...wordsIn(quoted)],
  );

/** Returns the names of the functions that source code may call. */
export function callsIn(code: string): string[] {
  // A comment can stand before the parenthesis, also in quoted code. The code is searched as it is
  // too, because another language may mean something else by what looks like a comment.
  const texts = [...new Set([code, withoutComments(code, 3)])];
  return texts.flatMap((text) => [
    ...wordsIn(text, CALL),
    ...(NOTIFIES.test(text) ? ['pg_notify'] : []),
  ]);
}

/** Stands among the functions of a statement for code that uses temporary relations, and so needs the gtm. */
export const TEMPORARY = 'pg_temp';

/** Whether source code may name a relation: in any letter case, quoted or not, and truncated or not. */
function namesRelation(code: string, name: string): boolean {
  const from = code.search(BEFORE_TABLE);
  if (from < 0) return false;
  const plain = (text: string): string => text.replaceAll(/["']/g, '').toLowerCase();
  const letters = plain(name).replaceAll(/[^\p{L}\p{N}_]/gu, '[^]');
  const end = Buffer.byteLength(name) < 60 ? String.raw`(?!\w)` : '';
  const pattern = new RegExp(String.raw`(?<!\w|(?<!pg_temp)\.)${letters}${end}`, 'u');
  return [plain(code.slice(from)), code.slice(from).toLowerCase()].some((one) => pattern.test(one));
}

export class Routines {
  /** Whether one of them has the comment USES_NO_TABLES. */
  readonly hasMarked: boolean;
  readonly #builtIn: BuiltIn;
  readonly #byName = new Map<string, Routine[]>();
  readonly #isDistributed: (name: string) => boolean;
  readonly #codeBehind: (word: string) => string[];
  readonly #variations = new Map<string, Variation>();

  /**
   * @param isDistributed whether a table or view of this name has rows on datanodes
   * @param codeBehind returns the code of the views, operators and casts that a word may mean
   */
  constructor(
    all: Iterable<Routine>,
    builtIn: BuiltIn,
    isDistributed: (name: string) => boolean,
    codeBehind: (word: string) => string[],
  ) {
    this.#codeBehind = codeBehind;
    this.#builtIn = builtIn;
    this.#isDistributed = isDistributed;
    for (const one of all) this.#byName.set(one.name, [...this.named(one.name), one]);
    this.hasMarked = [...this.#byName.values()].flat().some(({ usesNoTables }) => usesNoTables);
  }

  /** Returns the routines of this name that are not built in. */
  named(name: string): readonly Routine[] {
    return this.#byName.get(name) ?? [];
  }

  /** Returns the given names, and those of all functions that they call, directly or not. */
  reachedFrom(names: Iterable<string>): string[] {
    const reached = new Set(names);
    for (const name of reached)
      for (const { body } of this.named(name)) for (const one of callsIn(body)) reached.add(one);
    return [...reached];
  }

  /** Returns the source code of these functions, and of all that they call. */
  codeOf(names: Iterable<string>): string {
    return this.reachedFrom(names)
      .flatMap((name) => this.named(name).map(({ body }) => body))
      .join(' ');
  }

  /** Whether a function is no aggregate, and has the same result on every node. */
  isPortable(name: string): boolean {
    const own = this.named(name);
    if (own.length > 0) return own.every(({ immutable }) => immutable);
    return this.#builtIn.immutable.has(name) || DEPENDS_ON_SETTINGS.test(name);
  }

  /** Whether two calls with the same arguments may have different results. */
  isVolatile(name: string): boolean {
    const isSteady = ({ immutable, body }: Routine): boolean =>
      immutable || (AGGREGATE.test(body) && callsIn(body).every((one) => this.isPortable(one)));
    return this.#builtIn.volatile.has(name) || !this.named(name).every(isSteady);
  }

  /** Whether a function of this name can be called like a field of a table's row, or of any value. */
  takes(name: string, argument: Argument): boolean {
    return ['row', argument].some(
      (kind) =>
        this.#builtIn.unary.has(`${name} ${kind}`) ||
        this.named(name).some(({ takes = 'row' }) => takes === kind),
    );
  }

  /** Whether all functions of this name are a user's, and return one value. */
  isScalar(name: string): boolean {
    return this.named(name).length > 0 && this.named(name).every(({ isScalar }) => isScalar);
  }

  mayAggregate(name: string): boolean {
    return !this.isPortable(name) && !this.isScalar(name);
  }

  /**
   * Whether two nodes may get different results from one of the functions. Most functions are
   * volatile only because that is the default, so their code decides.
   */
  mayVary(names: readonly string[]): boolean {
    return names.some((name) => this.#variationOf(name) !== null);
  }

  /** Like mayVary(), but the time of the transaction does not count. */
  areRandom(names: readonly string[]): boolean {
    return this.drawLots(names) || names.some((name) => this.#variationOf(name) === 'moment');
  }

  /** Like mayVary(), but no time counts. */
  drawLots(names: readonly string[]): boolean {
    return names.some((name) => this.#variationOf(name) === 'random');
  }

  #variationOf(name: string): Variation {
    if (this.#builtIn.volatile.has(name)) return READS_MOMENT.test(name) ? 'moment' : 'random';
    if (this.named(name).length === 0) return READS_CLOCK.test(`${name}(`) ? 'clock' : null;
    if (!this.#variations.has(name)) this.#variations.set(name, this.#searchVariation(name));
    return this.#variations.get(name)!;
  }

  #searchVariation(name: string): Variation {
    let found: Variation = null;
    const words = new Set([name]);
    for (const word of words) {
      const routines = this.named(word);
      if (routines.some((one) => one.isOpaque ?? (one.body === '' && !one.immutable)))
        return 'random';
      for (const code of [...routines.map(({ body }) => body), ...this.#codeBehind(word)]) {
        const picks = PICKS_ROWS.test(code) && this.mentionsTables(code);
        // pg_sleep() is volatile, but has no result.
        const calls = callsIn(code).filter((one) => !one.startsWith('pg_sleep'));
        const volatile = calls.filter((one) => this.#builtIn.volatile.has(one));
        if (picks || volatile.some((one) => !READS_MOMENT.test(one))) return 'random';
        if (volatile.length > 0) found = 'moment';
        if (READS_CLOCK.test(code)) found ??= 'clock';
        for (const one of [...wordsIn(code), ...(code.match(OPERATOR) ?? [])]) words.add(one);
      }
    }
    return found;
  }

  /** Whether one of the functions has to run on the gtm. */
  needGtm(names: Iterable<string>): boolean {
    return this.reachedFrom(names).some((name) => NEEDS_GTM.test(name));
  }

  /** Whether the gtm has to compute a value of new rows. A user's function then reads one clock. */
  computeOnGtm(names: readonly string[]): boolean {
    const readsClock = (name: string): boolean =>
      this.isCode(name) &&
      this.#variationOf(name) === 'clock' &&
      // It may read replicated tables, which it can't on the gtm.
      !this.mentionsTables(this.codeOf([name]));
    return this.needGtm(names) || names.some(readsClock);
  }

  /** Whether a function of this name can execute SQL. */
  isCode(name: string): boolean {
    return name === 'ts_rewrite' || this.named(name).some(({ body }) => body !== '');
  }

  /**
   * Returns one of the relations that these functions may name.
   */
  firstNamed(relations: readonly string[], names: Iterable<string>): string | undefined {
    const routines = this.reachedFrom(names).flatMap((one) => this.named(one));
    return relations.find((name) => routines.some(({ body }) => namesRelation(body, name)));
  }

  get hasCode(): boolean {
    return [...this.#byName.keys()].some((name) => this.isCode(name));
  }

  /** Whether one of the functions may write on the gtm, if it runs there. */
  writeOnGtm(names: Iterable<string>): boolean {
    return this.reachedFrom(names).some((name) =>
      /^(?:(?:pgxc_)?nextval|setval|lo_.*|lowrite)$/.test(name),
    );
  }

  areOpaque(names: readonly string[]): boolean {
    return names.some((name) => this.named(name).some(({ isOpaque }) => isOpaque));
  }

  /** Whether one of the functions may return or store the value of a sequence. */
  useSequences(names: Iterable<string>): boolean {
    return this.reachedFrom(names).some(
      (name) =>
        USES_SEQUENCE.test(name) || this.named(name).some(({ body }) => USES_DEFAULTS.test(body)),
    );
  }

  /** Whether one of the functions may take an advisory lock. */
  takeAdvisoryLocks(names: Iterable<string>): boolean {
    return this.reachedFrom(names).some((name) => /^pg_(?:try_)?advisory_(?!unlock)/.test(name));
  }

  /** Whether source code itself may use distributed tables, apart from the functions it calls. */
  mentionsTables(code: string): boolean {
    return DYNAMIC_SQL.test(code) || this.namesTables(code);
  }

  /** Whether source code has the name of a distributed table where it could use one. */
  namesTables(code: string): boolean {
    const from = code.search(BEFORE_TABLE);
    return from >= 0 && wordsIn(code.slice(from).replaceAll(FIELD, '')).some(this.#isDistributed);
  }

  /** @throws ClientError if one of the functions may use distributed tables or execute DDL */
  check(names: Iterable<string>): void {
    const name = this.reachedFrom(names).find((one) => {
      const all = this.named(one);
      const unread = all.find(({ isUnread }) => isUnread);
      if (unread !== undefined) throw new Unread('pg_proc', unread);
      const searched = all.filter(({ usesNoTables }) => !usesNoTables);
      // Of several functions with one name, the guards refuse those that use tables, but not DDL.
      return (
        RUNS_QUERIES.test(one) ||
        searched.some(({ body }) => DEFINES.test(body) || DYNAMIC_SQL.test(body)) ||
        (all.length > 0 &&
          searched.filter(({ body }) => this.mentionsTables(body)).length === all.length)
      );
    });
    if (name === undefined) return;
    throw new ClientError(
      '0A000',
      `function ${name} is not supported because it may use distributed tables`,
      {
        detail: 'A function runs on one node and sees only the rows there.',
        hint: `Send its statements to the coordinator one by one. If it uses no distributed table, declare this with COMMENT ON FUNCTION ${name} IS '${USES_NO_TABLES}'.`,
      },
    );
  }
}
