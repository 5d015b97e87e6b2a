/**
 * Finds code that changes a setting and then uses the datanodes, which would still have the former value.
 * Citus can pass on SET LOCAL in PL/pgSQL, but no other change. Pure.
 */
import { SOME_NAME, unfold } from '../../router/sql/dynamic-sql.ts';
import { callsIn, wordsIn, type Routine } from '../catalog/routines.ts';
import { isReplicated, type Tables } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { SqlText } from '../plan/sql-text.ts';
import { neededName } from './settings.ts';
import { blockOf, CHANGES_ROWS } from './stored-code.ts';

/** Stands for a setting whose name is computed. */
const SOME_SETTING = 'a setting';

/** What a piece of code may do, in any of its branches. */
export interface Course {
  usesDatanodes: boolean;
  /** The settings that it changes with a SET LOCAL that Citus can pass on, and those that it changes otherwise. */
  local: ReadonlySet<string>;
  hidden: ReadonlySet<string>;
  /** Those of `local` and of `hidden` after whose change it uses the datanodes. */
  toPassOn: ReadonlySet<string>;
  missed: ReadonlySet<string>;
  /** The SET clauses, as `name=value`, of the functions that use the datanodes. */
  clauses: ReadonlySet<string>;
  /** Whether Citus would do harm by passing on all its SET LOCAL commands. */
  forbidsPassing: boolean;
}

const NONE: ReadonlySet<string> = new Set();
const NOTHING: Course = {
  usesDatanodes: false,
  local: NONE,
  hidden: NONE,
  toPassOn: NONE,
  missed: NONE,
  clauses: NONE,
  forbidsPassing: false,
};

const inTurn = (all: readonly Course[]): Course =>
  all.reduce(
    (a, b) =>
      b === NOTHING
        ? a
        : {
            usesDatanodes: a.usesDatanodes || b.usesDatanodes,
            local: a.local.union(b.local),
            hidden: a.hidden.union(b.hidden),
            toPassOn: a.toPassOn.union(b.toPassOn).union(b.usesDatanodes ? a.local : NONE),
            missed: a.missed.union(b.missed).union(b.usesDatanodes ? a.hidden : NONE),
            clauses: a.clauses.union(b.clauses),
            forbidsPassing: a.forbidsPassing || b.forbidsPassing,
          },
    NOTHING,
  );

const repeated = (all: readonly Course[]): Course => inTurn([...all, ...all]);

/** The same code, if the datanodes do not keep its SET LOCAL after its end. */
const forgotten = (one: Course): Course => ({ ...one, hidden: one.hidden.union(one.local) });

/** The same code, if Citus cannot pass on anything while it runs. */
export const unaided = (one: Course): Course => ({
  ...forgotten(one),
  missed: one.missed.union(one.toPassOn),
});

/**
 * Citus sends the datanodes qualified names, and the gtm itself enforces `row_security`.
 * @returns the setting, unless they need not hear of its change
 */
function namesFor(written: string): Set<string> {
  const name = written.replaceAll('"', '').replace(/^time\s+zone$/i, 'timezone');
  if (/%|^$|\.$/.test(name)) return new Set([SOME_SETTING]);
  const needed = neededName(name);
  return new Set(needed === null || /^(?:search_path|row_security)$/.test(needed) ? [] : [needed]);
}

const SET =
  /^(re)?set\s+(?:(local)\s+|session\s+(?!authorization))?(time\s+zone|[\p{L}\p{N}_$."%]*)/iu;
const CURSOR = /(\S+)\s+(?:(?:no\s+)?scroll\s+)?cursor\b|^open\s+([^\s(]+)/i;
const BUILDS_NOTHING = /^(?:raise|assert|insert|update|delete|return)$/;
const SET_CONFIG = /^\s*'([^']+)'\s*(?:::\s*\w+\s*)?$/;

/** @param isAlone whether the command is a query text of its own. Citus passes on the whole text. */
function courseOfSet(command: string, isAlone: boolean): Course {
  const [, reset, local, name] = SET.exec(command)!;
  const names = reset && /^all$/i.test(name!) ? new Set([SOME_SETTING]) : namesFor(name!);
  // A datanode has defaults and current values of its own.
  const isPlain = isAlone && local && !/\b(?:default|current|local)\s*$/i.test(command);
  return {
    ...NOTHING,
    ...(isPlain && !names.has(SOME_SETTING) ? { local: names } : { hidden: names }),
    forbidsPassing:
      (local ?? reset) !== undefined && (!isAlone || /^(?:role|session\w*|all)$/i.test(name!)),
  };
}

class Search {
  readonly #tables: Tables;
  readonly #known = new Map<Routine, Course>();
  readonly #begun = new Set<Routine>();
  readonly #recursive = new Set<Routine>();

  constructor(tables: Tables) {
    this.#tables = tables;
  }

  /** For SQL or PL/pgSQL. */
  ofCode(code: string): Course {
    const sql = new SqlText(code);
    const words = sql.tokens.map(({ word }) => word);
    const blocks = words.filter((word) => word === 'begin').length;
    const catches = words.some((word, at) => word === 'exception' && words[at + 1] === 'when');
    /** The statements so far, and those of each loop that has begun. */
    const levels: Course[][] = [[]];
    /** The query of a cursor runs where later statements name it. */
    const cursors = new Map<string, Course>();
    for (let from = 0, at = 0, cases = 0; at <= words.length; at += 1) {
      const word = words[at] ?? ';';
      if (word === 'case' && at > from && words[at - 1] !== 'end') cases += 1;
      if (word === 'end' && cases > 0) cases -= 1;
      const isBranch = /^(?:then|else)$/.test(word) && cases === 0 && words[from] !== 'merge';
      if (!isBranch && !/^(?:;|begin|loop)$/.test(word)) continue;
      const isEnd = word === 'loop' && words[at - 1] === 'end';
      if (word === 'loop' && !isEnd) levels.push([]);
      const text = sql.slice(from, at);
      const fetched = wordsIn(text).map((name) => cursors.get(name) ?? NOTHING);
      const one = inTurn([...fetched, this.#ofStatement(text, blocks > 0)]);
      const [, declared, opened] = CURSOR.exec(text) ?? [];
      for (const name of wordsIn(declared ?? opened ?? '')) cursors.set(name, one);
      // Citus forgets SET LOCAL at the end of a subtransaction.
      levels.at(-1)!.push(catches && blocks > 1 ? forgotten(one) : one);
      if (isEnd && levels.length > 1) levels.at(-2)!.push(repeated(levels.pop()!));
      [from, cases] = [at + 1, 0];
    }
    const all = inTurn(levels.flat());
    return catches ? forgotten(all) : all;
  }

  #ofStatement(text: string, isProcedural: boolean): Course {
    if (SET.test(text) && !/^\w+\s*:?=/.test(text)) return courseOfSet(text, isProcedural);
    const block = blockOf(text);
    if (block !== null) return this.ofCode(block);
    const sql = new SqlText(text);
    const words = sql.tokens.map(({ word }) => word);
    const strings = words.flatMap((word, at) =>
      word === "'"
        ? sql.slice(at, at + 1).replaceAll(/^(?:e?'|\$\w*\$)\s*|(?:'|\$\w*\$)$/gi, '')
        : [],
    );
    const executes = isProcedural && words.includes('execute');
    // A string may also be executed later, from a variable. One that continues a command is no SET.
    const mayBuild = isProcedural && (executes || !BUILDS_NOTHING.test(words[0] ?? ''));
    const begins = (i: number): boolean =>
      i === 0 ? !sql.slice(0, words.indexOf("'")).includes('||') : /;\s*$/.test(strings[i - 1]!);
    const sets = (mayBuild ? strings : [])
      .flatMap((one, i) => one.split(/;\s*/).slice(begins(i) ? 0 : 1))
      .filter((one) => SET.test(one) && (executes || /=|\sto\s/i.test(one)))
      .map((one) =>
        courseOfSet(
          one,
          words[0] === 'execute' && strings[0] === one && !strings.join().includes(';'),
        ),
      );
    if (!executes) return inTurn([this.#ofQuery(sql, words), ...sets]);
    if (sets.some(({ local }) => local.size > 0))
      return inTurn([this.#ofQuery(sql, words), ...sets]);
    const { text: built, isComplete } = unfold(text);
    const isUnknown = !isComplete && !SET.test(strings[0] ?? '');
    const hides = isUnknown || (built.includes(SOME_NAME) && sets.length === 0);
    return inTurn([
      ...sets,
      ...strings.map((one) => (SET.test(one) && !one.includes(';') ? NOTHING : this.ofCode(one))),
      this.#ofQuery(sql, words),
      { ...NOTHING, usesDatanodes: hides, forbidsPassing: isUnknown && strings.length === 0 },
    ]);
  }

  #ofQuery(sql: SqlText, words: readonly string[]): Course {
    const { routines } = this.#tables;
    const text = words.map((word, at) => (word === '"' ? sql.slice(at, at + 1) : word)).join(' ');
    const named = new Set(wordsIn(text));
    for (const name of named)
      for (const { definition } of this.#tables.named(name))
        for (const word of wordsIn(definition ?? '')) named.add(word);
    const relations = [...named].flatMap((word) => this.#tables.named(word));
    const writes = CHANGES_ROWS.test(text) || words[0] === 'alter';
    // The gtm reads its own copy of a replicated table.
    const usesDatanodes =
      routines.namesTables(text.replaceAll(' . ', '.')) &&
      relations.some(
        (one) => one.isUnread || (one.kind === 'table' && (writes || !isReplicated(one))),
      );
    const calls: Course[] = [];
    const opened: number[] = [];
    // A call follows those in its arguments.
    for (const [at, word] of words.entries()) {
      if (word === '(') opened.push(at);
      const open = word === ')' ? (opened.pop() ?? 0) : 0;
      if (open === 0) continue;
      for (const name of callsIn(sql.slice(open - 1, open + 1)))
        calls.push(
          name === 'set_config'
            ? { ...NOTHING, hidden: namesFor(SET_CONFIG.exec(sql.list(open)[0]!)?.[1] ?? '') }
            : this.#ofCall(name),
        );
    }
    for (const relation of /\b(?:from|into|update|table|truncate|copy)\b/.test(text)
      ? relations
      : []) {
      for (const name of callsIn(relation.definition ?? '')) calls.push(this.#ofCall(name));
      for (const table of writes ? this.#tables.changedWith(relation) : [])
        for (const name of words[0] === 'truncate' ? table.truncateTriggers : table.triggers)
          calls.push(table.defersTriggers ? unaided(this.#ofCall(name)) : this.#ofCall(name));
    }
    const called = writes || words.includes('from') ? repeated(calls) : inTurn(calls);
    const own = usesDatanodes ? { ...NOTHING, usesDatanodes } : NOTHING;
    // Other calls get the statement's rows.
    return inTurn(words[0] === 'with' || / from \S+ \(/.test(text) ? [called, own] : [own, called]);
  }

  #ofCall(name: string): Course {
    // It turns the passing on off.
    if (name === 'pgxc_use_two_phases') return { ...NOTHING, forbidsPassing: true };
    if (name === 'set_limit')
      return { ...NOTHING, hidden: namesFor('pg_trgm.similarity_threshold') };
    return inTurn(this.#tables.routines.named(name).map((one) => this.#ofRoutine(one)));
  }

  #ofRoutine(routine: Routine): Course {
    const known = this.#known.get(routine);
    if (known !== undefined) return known;
    if (this.#begun.has(routine)) {
      this.#recursive.add(routine);
      return NOTHING;
    }
    this.#begun.add(routine);
    let course = this.ofCode(routine.body);
    if (this.#recursive.has(routine)) course = repeated([course]);
    const clauses = (routine.settings ?? []).filter((one) => namesFor(one.split('=')[0]!).size > 0);
    if (clauses.length > 0) course = forgotten(course);
    if (course.usesDatanodes)
      course = { ...course, clauses: course.clauses.union(new Set(clauses)) };
    this.#known.set(routine, course);
    return course;
  }
}

/** Returns what a statement may do, together with the functions and triggers that it runs. */
export function courseOf(text: string, tables: Tables): Course {
  const course = new Search(tables).ofCode(text);
  // A clause is compared with the session's value, which the code may have changed by then.
  const changed = course.local.union(course.hidden);
  const overridden = [...course.clauses].flatMap((one) => [...namesFor(one.split('=')[0]!)]);
  const missed = course.missed.union(changed.intersection(new Set(overridden)));
  return course.forbidsPassing ? unaided({ ...course, missed }) : { ...course, missed };
}

export const missedChange = (name: string): Error =>
  notSupported(
    `code that changes ${name} cannot use distributed tables afterwards, because the datanodes would keep the former value`,
    "Change it with a statement of its own before the call. PL/pgSQL that neither commits nor changes the role can also use SET LOCAL, as in EXECUTE format('SET LOCAL app.tenant = %L', value), outside inner blocks with EXCEPTION and deferred triggers.",
  );
