/**
 * Decides whether a statement may run on a replica: everything that it names has to be known not to
 * write. The answer comes from the catalogs of the database, and is kept for some seconds. Since
 * DDL may bypass this process, each use of it has to be confirmed.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import { traitsOf } from './statement.ts';
import { StoredCode, type Effects, type Run } from './stored-code.ts';
import type { Traits } from './traits.ts';

/** How long a result is cached. */
const KEPT_MS = 10_000;

const JUST_MS = 100;

let redefinedAt = -Infinity;

/** To be called after a transaction that may have changed which code a statement runs. */
export function forgetReadOnly(): void {
  redefinedAt = performance.now();
}

/** Whether a replica may still have the definitions from before such a transaction. */
export const isNewlyRedefined = (): boolean => performance.now() - redefinedAt < KEPT_MS;

export class ReadOnlyStatements {
  readonly #known = new WeakMap<Traits, { at: number; readOnly: boolean }>();
  /** For the statements of a read-only transaction, if their replica has no connection to spare. */
  readonly code = new StoredCode();
  /** The statements that have had an answer which was too long to be held back. */
  readonly long = new WeakSet<Traits>();
  /** For check(), which may wait for a connection that a user of `code` has. */
  readonly #checked = new StoredCode();
  /** performance.now() of the last success of confirm(). A change of the code leads to other Effects. */
  readonly #confirmed = new WeakMap<Effects, number>();

  /** Returns false for a statement that has not been checked yet. */
  mayRunOnReplica(traits: Traits): boolean {
    return traits.reads && (this.#resultOf(traits)?.readOnly ?? false);
  }

  #resultOf(traits: Traits): { at: number; readOnly: boolean } | undefined {
    const known = this.#known.get(traits);
    return known !== undefined && known.at > redefinedAt ? known : undefined;
  }

  /** Whether check() should be called before the statement runs again. */
  isDue(traits: Traits): boolean {
    const known = this.#resultOf(traits);
    return traits.reads && (known === undefined || performance.now() - known.at > KEPT_MS);
  }

  /**
   * Looks up the objects that the statement names. Meanwhile, the previous result applies. After an
   * error, the statement runs on the primary until the next check.
   */
  async check(traits: Traits, run: Run): Promise<void> {
    const result = { at: performance.now(), readOnly: this.mayRunOnReplica(traits) };
    this.#known.set(traits, result);
    result.readOnly = await this.#judge(traits, run).catch(() => false);
  }

  async #judge(traits: Traits, run: Run): Promise<boolean> {
    if (!(await isReadOnly(traits, run, new Set()))) return false;
    // Its types can lead to casts, comparisons and constraints that it does not name.
    const [effects] = await this.#checked.lookUp([traits], run);
    return suitReplica(effects!);
  }

  /**
   * Whether the statement still only reads. If not, it runs on the primary until the next check.
   * @param effects as the statement's replica has them now
   * @throws the errors of `run`
   */
  async confirm(traits: Traits, effects: Effects, run: Run): Promise<boolean> {
    const briefly: Run = (sql) =>
      run(`set local lock_timeout = 20; set local statement_timeout = 0; ${sql}`);
    const readOnly =
      this.#confirmed.has(effects) ||
      (suitReplica(effects) && (await isReadOnly(traits, briefly, new Set())));
    if (readOnly) this.#confirmed.set(effects, performance.now());
    else this.#known.set(traits, { at: performance.now(), readOnly });
    return readOnly;
  }

  /** Whether confirm() has just found that the statement reads nothing but tables. */
  wasJustPlain(effects: Effects | undefined): boolean {
    if (effects?.runsCode !== false) return false;
    return performance.now() - (this.#confirmed.get(effects) ?? -Infinity) < JUST_MS;
  }
}

export const suitReplica = (effects: Effects): boolean =>
  !effects.needsPrimary && !effects.dependsOnServer;

const EQ = 'operator(pg_catalog.=)';

/**
 * Functions that PostgreSQL declares volatile only because their results vary. Any other volatile
 * function may write, or return information specific to the server on which it runs.
 */
const HARMLESS = ['random', 'clock_timestamp', 'timeofday', 'gen_random_uuid', 'uuidv4', 'uuidv7'];

/**
 * An SQL condition that holds if the function `proc` cannot write. User-defined aggregates, and SQL
 * or PL/pgSQL functions even if declared stable, fail it: they can call a function that writes. So do
 * built-in functions that are not parallel safe, since they depend on their server process.
 */
const harmless = (proc: string): string => `(
  case when ${proc}.pronamespace ${EQ} 'pg_catalog'::pg_catalog.regnamespace
    then ${proc}.provolatile operator(pg_catalog.<>) 'v' and ${proc}.proparallel ${EQ} 's'
        and ${proc}.proname operator(pg_catalog.<>) 'pg_postmaster_start_time'
      or ${proc}.proname ${EQ} any (${names(HARMLESS)})
    else ${proc}.provolatile operator(pg_catalog.<>) 'v' and ${proc}.prokind ${EQ} 'f' and exists (
      select from pg_catalog.pg_language l where l.oid ${EQ} ${proc}.prolang and l.lanname ${EQ} any (${names(['c', 'internal'])}))
  end)`;

const names = (list: readonly string[]): string =>
  `array[${list.map(quoteLiteral).join(', ')}]::pg_catalog.name[]`;

/**
 * A query that returns whether all objects with the given names are safe on a replica, and the
 * definitions of the views among them. Foreign and unlogged tables can't be read on a replica,
 * policies and domains call functions, and system views describe the server on which they are read.
 */
const lookUp = ({ functions, fields, operators, relations, types }: Traits): string => `select
  not exists (select from pg_catalog.pg_proc p
    where p.proname ${EQ} any (${names(functions)}) and not ${harmless('p')})
  and not exists (select from pg_catalog.pg_proc p
    where p.proname ${EQ} any (${names(fields)}) and not ${harmless('p')}
      and p.pronargs operator(pg_catalog.>) 0 and (p.pronargs operator(pg_catalog.-) p.pronargdefaults) operator(pg_catalog.<=) 1
      and (p.provolatile ${EQ} 'v' or p.pronamespace operator(pg_catalog.<>) 'pg_catalog'::pg_catalog.regnamespace))
  and not exists (select from pg_catalog.pg_operator o, pg_catalog.pg_proc p
    where o.oprname ${EQ} any (${names(operators)}) and p.oid ${EQ} o.oprcode and not ${harmless('p')})
  and not exists (select from pg_catalog.pg_type t where t.typname ${EQ} any (${names(types)})
    and (t.typtype ${EQ} 'd' or exists (select from pg_catalog.pg_cast k, pg_catalog.pg_proc p
      where k.casttarget ${EQ} t.oid and p.oid ${EQ} k.castfunc and p.provolatile ${EQ} 'v')))
  and not exists (select from pg_catalog.pg_class c
    where c.relname ${EQ} any (${names(relations)}) and c.relkind ${EQ} any ('{r,p,m,v,f,S}'::"char"[])
      and (c.relkind ${EQ} any ('{f,S}'::"char"[]) or c.relpersistence operator(pg_catalog.<>) 'p' or c.relrowsecurity
        or c.relhassubclass and exists (select from pg_catalog.pg_inherits i, pg_catalog.pg_foreign_table f
          where i.inhrelid ${EQ} f.ftrelid and c.oid ${EQ} any (array[i.inhparent, pg_catalog.pg_partition_root(f.ftrelid)]))
        or c.relnamespace ${EQ} any (array['pg_catalog', 'information_schema']::pg_catalog.regnamespace[]))),
  (select pg_catalog.json_agg(pg_catalog.pg_get_viewdef(c.oid)) from pg_catalog.pg_class c
    where c.relname ${EQ} any (${names(relations)}) and c.relkind ${EQ} 'v'
      and c.relnamespace operator(pg_catalog.<>) all (array['pg_catalog', 'information_schema']::pg_catalog.regnamespace[]))`;

/** @param seen the texts of the views that have been checked */
async function isReadOnly(traits: Traits, run: Run, seen: Set<string>): Promise<boolean> {
  if (!traits.reads || traits.needsPrimary) return false;
  const [[harmlessNames, views] = []] = await run(lookUp(traits));
  if (harmlessNames !== 't') return false;
  for (const text of JSON.parse(views ?? '[]') as string[]) {
    if (seen.has(text)) continue;
    seen.add(text);
    if (!(await isReadOnly(traitsOf(text), run, seen))) return false;
  }
  return true;
}
