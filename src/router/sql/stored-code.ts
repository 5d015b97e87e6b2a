/**
 * Determines whether a statement can change its session's state through stored code: triggers,
 * views, rules, policies, defaults, constraints, and the functions that these call. The code is not
 * parsed: it is searched for keywords, and each word is looked up as a possible name of more code.
 */
import { findingsIn, type Findings } from './code-words.ts';
import { RUNS_SQL, type Traits } from './traits.ts';

/** Runs statements and returns their rows as text, like Backend.run(). */
export type Run = (sql: string) => Promise<(string | null)[][]>;

export interface Effects extends Findings {
  /** Whether the relations and functions that the statement names run any stored code. */
  runsCode: boolean;
  /** Whether the code may change the session's state, and whether it spells such a change out. */
  leavesState: boolean;
  showsChange: boolean;
}

interface Code extends Omit<Effects, 'runsCode'> {
  /** Whether it runs only if its relation is written to. */
  onWrite: boolean;
  writes: boolean;
  names: readonly string[];
}

/** How long results are cached. DDL that bypasses this process goes unnoticed for this long. */
const KEPT_MS = 10_000;
/** Stands for casts, operators and domains, which any statement may use without naming them. */
const IMPLICIT = '';
/** Stands for all code of the database that sets something, for a statement whose names are unknown. */
const ANY = '*';

/** The code of a sequence or an unlogged table, whose contents differ on a replica. */
const NOT_REPLICATED = '?';

let definitionsChangedAt = 0;

/** To be called after a transaction that may have created or changed code. */
export function forgetStoredCode(): void {
  definitionsChangedAt = performance.now();
}

/** A cache of the stored code of one database on one server. */
export class StoredCode {
  readonly #byName = new Map<string, Code[]>();
  #effects = new WeakMap<Traits, Effects>();
  #since = 0;
  #lookingUp: Promise<void> | null = null;

  /** Undefined if the statement's names have not been looked up recently. */
  effectsOf(traits: Traits): Effects | undefined {
    if (this.#isOutdated()) return undefined;
    // Most opaque statements occur only once.
    return (
      this.#effects.get(traits) ?? (traits.isOpaque ? this.#derive(traits, new Set()) : undefined)
    );
  }

  /**
   * Reads what is not known yet from the catalogs. Only one session does so at a time.
   * @throws the errors of `run`
   */
  async lookUp(statements: readonly Traits[], run: Run): Promise<Effects[]> {
    while (this.#lookingUp !== null) await Promise.allSettled([this.#lookingUp]);
    this.#lookingUp = this.#complete(statements, run);
    try {
      await this.#lookingUp;
      return statements.map((traits) => this.#effects.get(traits)!);
    } finally {
      this.#lookingUp = null;
    }
  }

  #isOutdated(): boolean {
    return this.#since <= definitionsChangedAt || performance.now() - this.#since > KEPT_MS;
  }

  async #complete(statements: readonly Traits[], run: Run): Promise<void> {
    if (this.#isOutdated()) {
      this.#byName.clear();
      this.#effects = new WeakMap();
      this.#since = performance.now();
    }
    for (;;) {
      const missing = new Set<string>();
      for (const traits of statements)
        if (!this.#effects.has(traits)) this.#derive(traits, missing);
      if (missing.size === 0) return;
      const names = [...missing];
      const rows = await run(codeQuery(names));
      for (const name of names) this.#byName.set(name, []);
      for (const [number, onWrite, text] of rows) {
        const name = names[Number(number) - 1]!;
        const code = codeOf(Buffer.from(text ?? '', 'hex').toString(), onWrite === 't');
        this.#byName
          .get(name)!
          .push(
            name === ANY ? { ...code, names: [], showsChange: false, needsPrimary: false } : code,
          );
      }
    }
  }

  /** Returns undefined if there are `missing` names, which it adds. */
  #derive(traits: Traits, missing: Set<string>): Effects | undefined {
    const names = [...traits.relations, ...traits.functions, ...(traits.isOpaque ? [ANY] : [])];
    const named = this.#reach(names, !traits.reads, missing);
    const all = [...named, ...this.#reach([IMPLICIT], false, missing)];
    if (missing.size > 0) return undefined;
    const effects = {
      runsCode: named.length > 0,
      leavesState: all.some(({ leavesState }) => leavesState) || traits.isOpaque,
      showsChange: all.some(({ showsChange }) => showsChange),
      customSettings: all.flatMap(({ customSettings }) => customSettings),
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

const LEAVES_STATE =
  /\b(?:set_config|pg_(?:try_)?advisory_lock\w*|temp|temporary|pg_temp|listen|prepare|hold|reset|execute)\b/i;
const SHOWS_CHANGE =
  /\bpg_(?:try_)?advisory_lock|\btemp(?:orary)?\s+(?:table|view|sequence)\b|\bwith\s+hold\b|\b(?:listen|reset)\s+\w|\bset_config\b[^;]{0,1000}?\bfalse\b/i;
/** Matches SET only at the beginning of a statement, to exclude UPDATE ... SET. */
const SETS =
  /(?:^|;|\*\/|--.{0,500}\n|\b(?:begin|then|else|loop))\s*set\s+(?!\s|local\s|constraints\s)/i;
/** NAMEDATALEN - 1 of PostgreSQL. */
const NAME_LENGTH = 63;

function codeOf(text: string, onWrite: boolean): Code {
  const folded = text.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  const words = folded.match(/[a-z_\u0080-\uffff][\w$\u0080-\uffff]*/g) ?? [];
  // A stray quote in a comment would shift the pairs, so take the text between any two quotes.
  const quoted = text.split('"').slice(1, -1);
  return {
    onWrite,
    writes: /\b(?:insert|update|delete|merge|truncate|copy)\b/i.test(text),
    leavesState:
      LEAVES_STATE.test(text) || SETS.test(text) || words.some((word) => RUNS_SQL.test(word)),
    showsChange: SHOWS_CHANGE.test(text) || SETS.test(text),
    ...findingsIn(text),
    ...(text === NOT_REPLICATED && { needsPrimary: true }),
    names: [
      ...new Set([...words, ...quoted.filter(({ length }) => length > 0 && length <= NAME_LENGTH)]),
    ],
  };
}

/** FirstNormalObjectId of PostgreSQL: objects with lower OIDs come from initdb. */
const USER_OID = 16384;
/** Selects the texts in which findingsIn() may find a setting. */
const MAY_FIND = `set_config|setseed|set[[:space:]]+(session[[:space:]]+)?([^[:space:]=]*[.%'']|role)`;
/** A condition that holds if a stored expression calls set_config() or setseed(). */
const calls = (column: string): string => `${column}::text ~ ':funcid (2078|1599) '`;

/**
 * A query whose rows have the position of a name in `names`, Code.onWrite, and the text of code for
 * that name. It runs with a client's settings, so names and texts are in hex, which is safe in every
 * encoding. Deparsing a definition locks its relation; lock_timeout keeps the client from waiting.
 */
const codeQuery = (names: readonly string[]): string => `
  set transaction isolation level read committed; set local search_path = pg_catalog, pg_temp;
  set local lock_timeout = 20; set local jit = off;
  select distinct number, on_write, encode(convert_to(code, 'UTF8'), 'hex')
  from json_array_elements_text(convert_from(decode('${Buffer.from(JSON.stringify(names)).toString('hex')}', 'hex'), 'UTF8')::json)
    with ordinality as names(word, number),
  lateral (
    select on_write, code from pg_class c, lateral (
      select ev_type <> '1', pg_get_ruledef(oid) from pg_rewrite
        where ev_class = c.oid and c.relkind <> 'm' and (oid >= ${USER_OID} or ev_type <> '1')
      union all select false, concat_ws(' ', pg_get_expr(polqual, c.oid), pg_get_expr(polwithcheck, c.oid))
        from pg_policy where polrelid = c.oid
      -- t.f can mean f(t).
      union all select false, objid::regproc::text from pg_depend
        where refclassid = 'pg_type'::regclass and refobjid = c.reltype and classid = 'pg_proc'::regclass
          and c.reltype = (select proargtypes[0] from pg_proc where oid = objid)
      union all select true, case when not tgisinternal then replace(pg_get_triggerdef(oid), ' EXECUTE FUNCTION ', ' ')
          when tgfoid::regproc::text ~ '_(cascade|set)' then tgconstrrelid::regclass::text end
        from pg_trigger where tgrelid = c.oid
      union all select true, pg_get_expr(adbin, c.oid) from pg_attrdef where adrelid = c.oid
      union all select true, pg_get_expr(conbin, c.oid) from pg_constraint where conrelid = c.oid
      union all select false, '${NOT_REPLICATED}' where c.relkind = 'S' or c.relpersistence = 'u'
      union all select true, inhrelid::regclass::text from pg_inherits where inhparent = c.oid
    ) as attached(on_write, code) where relname = word::name
    union all select false, concat_ws(' ',
        case when lanname in ('sql', 'plpgsql') then prosrc when lanname not in ('c', 'internal') then 'execute' end,
        pg_get_function_sqlbody(p.oid), pg_get_expr(proargdefaults, 0),
        (select concat_ws(' ', aggtransfn, aggfinalfn) from pg_aggregate where aggfnoid = p.oid))
      from pg_proc p join pg_language l on l.oid = prolang
      where proname = word::name and p.oid >= ${USER_OID} and (lanname <> 'c' or provolatile = 'v')
    union all select false, code from (
      select castfunc::regproc::text from pg_cast where oid >= ${USER_OID}
      union all select oprcode::text from pg_operator where oid >= ${USER_OID}
      union all select pg_get_expr(conbin, 0) from pg_constraint where contypid >= ${USER_OID}
      union all select typdefault from pg_type where oid >= ${USER_OID} and typtype = 'd'
    ) as implicit(code) where word = '${IMPLICIT}'
    union all select false, code from (
      select prosrc from pg_proc where oid >= ${USER_OID} and prosrc ~* '${MAY_FIND}'
      union all select pg_get_function_sqlbody(oid) from pg_proc where oid >= ${USER_OID} and ${calls('prosqlbody')}
      union all select pg_get_ruledef(oid) from pg_rewrite where oid >= ${USER_OID} and ${calls('ev_action')}
      union all select pg_get_expr(polqual, polrelid) from pg_policy where ${calls('polqual')}
      union all select pg_get_expr(adbin, adrelid) from pg_attrdef where ${calls('adbin')}
      union all select pg_get_expr(conbin, conrelid) from pg_constraint where ${calls('conbin')}
    ) as anywhere(code) where word = '${ANY}'
  ) as found where code is not null`;
