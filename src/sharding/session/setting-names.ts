/**
 * Finds the custom settings, such as `app.tenant`, that the datanodes need. PostgreSQL cannot list
 * them, so they have to be read by name. Usually the name is in the code that sets them. If that code
 * computes it, the names are taken from the code that may read them. Pure.
 */
import type { FuncCall, Node } from 'libpg-query';
import { DYNAMIC, findingsIn, setsForSession, type Findings } from '../../router/sql/code-words.ts';
import { unfold } from '../../router/sql/dynamic-sql.ts';
import { traitsOf } from '../../router/sql/statement.ts';
import type { Relation, SearchPath, Tables } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { namesBehind } from '../plan/hidden-calls.ts';
import { inspect, type Scope } from '../plan/inspect.ts';
import { lastName, parseStatement, tryParse, usesIn, walk } from '../plan/tree.ts';

const NAME = /[a-z_\u0080-\uffff][\w\u0080-\uffff]*(?:\.[a-z_\u0080-\uffff][\w$\u0080-\uffff]*)+/gi;
const LITERAL = String.raw`\s*'+[^'\\]+'+\s*(?:::\s*\w+\s*)?[,)]`;
const READS_COMPUTED = new RegExp(String.raw`current_setting"?\s*\((?!${LITERAL})`, 'i');
const USES_ROW = /\b(?:new|old)\./i;
/** A string that a name may consist of, up to a placeholder of format(). */
const PART = /'(?:set\s+(?:local\s+|session\s+)?)?([\w.$\u0080-\uffff]{1,100})(?=['%])/gi;
const MOST_NAMES = 20_000;

const unknownNames = (): Error =>
  notSupported(
    'cannot find out which custom settings the statement reads',
    'Write the name of the setting as a constant in set_config() or in current_setting().',
  );

/** The functions of Citus name its hidden settings, which are no custom ones. */
const isCustom = (name: string): boolean =>
  !name.startsWith('citus.') && name.match(NAME)?.[0] === name;

const partsIn = (code: string): string[] =>
  [...code.matchAll(PART)].map(([, part]) => part!.toLowerCase());

interface Stored {
  parts: readonly string[];
  readsComputed: boolean;
}

const stored = new WeakMap<Tables, Stored>();

/** Searches the functions, views, policies, defaults and constraints. */
function storedIn(tables: Tables): Stored {
  let found = stored.get(tables);
  if (found === undefined) {
    const { code } = tables;
    found = { parts: [...new Set(partsIn(code))], readsComputed: READS_COMPUTED.test(code) };
    stored.set(tables, found);
  }
  return found;
}

/** Whether stored code may read the setting. */
export function isRead(name: string, tables: Tables): boolean {
  const read = String.raw`(?:current_setting"?\s*\(\s*'+|\bshow\s+"?)${RegExp.escape(name)}\b`;
  return storedIn(tables).readsComputed || new RegExp(read, 'i').test(tables.code);
}

/** The stored code that a statement may run. */
interface Behind {
  functions: string[];
  /** Those of constraints, policies, defaults and views. */
  expressions: string[];
}

function codeBehind(
  tree: unknown,
  scope: Scope,
  found: Behind = { functions: [], expressions: [] },
): Behind {
  const { tables } = scope;
  const { relations, targets } = inspect(tree, scope);
  const used = [...relations.values(), ...targets.flatMap((one) => tables.changedWith(one))];
  found.functions.push(tables.routines.codeOf(namesBehind(tree, used, tables)));
  for (const { checks, policies, columns, definition } of used) {
    found.expressions.push(...checks, ...policies, ...columns.flatMap((one) => one.default ?? []));
    if (definition === null) continue;
    found.expressions.push(definition);
    codeBehind(parseStatement(definition), scope, found);
  }
  return found;
}

/** The sources of what a statement may run. Unlike codeBehind(), it takes code that would be refused. */
export function sourcesBehind(text: string, tables: Tables, path: SearchPath): Set<string> {
  const { reads } = traitsOf(text);
  const reached = (one: Relation): readonly Relation[] =>
    reads ? [{ ...one, triggers: [], checks: [], columns: [] }] : tables.changedWith(one);
  const sources = new Set<string>();
  const queries = new Set([text]);
  for (const query of queries) {
    const tree = tryParse(query);
    if (tree == null) continue;
    const used = [...usesIn(tree, tables, path).relations.values()].flatMap(reached);
    for (const name of namesBehind(tree, used, tables))
      for (const { body } of tables.routines.named(name)) sources.add(body);
    for (const { checks, policies, columns, definition } of used) {
      if (definition !== null) queries.add(definition);
      for (const one of [definition, ...checks, ...policies, ...columns.map((c) => c.default)])
        if (one !== null) sources.add(one);
    }
  }
  return sources;
}

/** Whether some sources change settings in a way for which a statement with the former ones is not watched. */
export function setsMore(former: ReadonlySet<string>, present: ReadonlySet<string>): boolean {
  const waysIn = (source: string): string[] => {
    const code = unfold(source);
    const { customSettings, hidesSettings } = findingsIn({ ...code, isComplete: true });
    const ways = [...customSettings];
    if (hidesSettings) ways.push('computed');
    if (setsForSession(code)) ways.push('session', 'any');
    if (/\bset local\b|\bset_config\b/.test(code.text)) ways.push('any');
    return ways;
  };
  const ways = new Set([...present.difference(former)].flatMap(waysIn));
  return ways.size > 0 && !ways.isSubsetOf(new Set([...former].flatMap(waysIn)));
}

/** Whether a statement fires a trigger that may take a name from its row. */
function readsByRow(tree: unknown, scope: Scope): boolean {
  const { tables } = scope;
  const changed = inspect(tree, scope).targets.flatMap((one) => tables.changedWith(one));
  return tables.routines
    .reachedFrom(changed.flatMap(({ triggers }) => triggers))
    .flatMap((name) => tables.routines.named(name))
    .some(({ body }) => READS_COMPUTED.test(body) && USES_ROW.test(body));
}

/** Computes a string that is put together from constants and parameters. Null for any other expression. */
function spelled(node: Node | undefined, values: readonly string[]): string | null {
  const all = (nodes: readonly (Node | undefined)[] = []): string[] | null => {
    const parts = nodes.map((one) => spelled(one, values));
    return parts.includes(null) ? null : (parts as string[]);
  };
  if (node === undefined) return null;
  if ('A_Const' in node)
    return node.A_Const.sval?.sval ?? node.A_Const.ival?.ival?.toString() ?? null;
  if ('ParamRef' in node) return values[node.ParamRef.number! - 1] ?? null;
  if ('TypeCast' in node) return spelled(node.TypeCast.arg, values);
  if ('A_Expr' in node && lastName(node.A_Expr.name) === '||')
    return all([node.A_Expr.lexpr, node.A_Expr.rexpr])?.join('') ?? null;
  if (!('FuncCall' in node)) return null;
  const [name, parts] = [lastName(node.FuncCall.funcname), all(node.FuncCall.args)];
  if (parts === null || (name !== 'concat' && name !== 'format')) return null;
  if (name === 'concat') return parts.join('');
  const format = parts.shift();
  if (format === undefined || /%(?![sI])/.test(format)) return null;
  return format.replaceAll(/%[sI]/g, () => parts.shift() ?? '');
}

const isConstant = (node: Node): boolean =>
  'TypeCast' in node ? isConstant(node.TypeCast.arg!) : 'A_Const' in node;

function callsOf(tree: unknown): { name: string; args: Node[] }[] {
  const calls: FuncCall[] = [];
  walk([tree], (kind, fields) => void (kind === 'FuncCall' && calls.push(fields)));
  return calls.map(({ funcname, args = [] }) => ({ name: lastName(funcname), args }));
}

/** How long settings last; null if there are none. */
type Lasting = 'transaction' | 'session' | null;

function longest(before: Lasting, found: readonly Findings[]): Lasting {
  const hiding = found.filter(({ hidesSettings, tie }) => hidesSettings && tie !== DYNAMIC);
  if (hiding.some(({ tie }) => tie !== null)) return 'session';
  return before ?? (hiding.length > 0 ? 'transaction' : null);
}

export class SettingNames {
  /** The names that have a value, and those that have not been tried yet. */
  readonly names = new Set<string>();
  /** The words of the calls that have set something under a computed name; null if none has. */
  #words: Set<string> | null = null;
  /** What has been tried since the settings last changed. */
  readonly #tried = new Set<string>();
  #triedIn: Tables | null = null;
  /** The settings whose names may be only in the rows of tables. */
  #fromRows: Lasting = null;
  /** Those whose names a server has computed otherwise. They are found if their reader spells them. */
  #unknown: Lasting = null;

  /**
   * @param text a statement that may have changed settings
   * @param values its parameters
   * @param found what is known about it and about its stored code
   */
  changed(text: string, values: readonly string[], found: readonly Findings[]): void {
    for (const { customSettings } of found) for (const name of customSettings) this.names.add(name);
    this.#tried.clear();
    this.#triedIn = null;
    if (!found.some(({ hidesSettings }) => hidesSettings)) return;
    for (const [name] of [text, ...values].join(' ').replaceAll('"', '').matchAll(NAME))
      this.names.add(name.toLowerCase());
    const words = (this.#words ??= new Set());
    for (const word of partsIn(quoted(text, values))) {
      words.delete(word);
      words.add(word);
    }
    // The values are among the words, and a long session has ever new ones.
    for (const word of words) if (words.size > 200) words.delete(word);
  }

  /** To be called for a statement that uses tables. */
  mayComeFromRows(found: readonly Findings[]): void {
    this.#fromRows = longest(this.#fromRows, found);
  }

  /** To be called for any other statement. `own` is the part of `found` that is about its text. */
  mayBeUnknown(
    text: string,
    values: readonly string[],
    found: readonly Findings[],
    own: Findings,
  ): void {
    const set = (own.hidesSettings ? callsOf(tryParse(text)) : [])
      .filter(({ name }) => name === 'set_config')
      .map(({ args }) => spelled(args[0], values)?.toLowerCase());
    for (const name of set) if (name !== undefined && isCustom(name)) this.names.add(name);
    const isKnown = set.length > 0 && !set.includes(undefined);
    this.#unknown = longest(this.#unknown, isKnown ? found.filter((one) => one !== own) : found);
  }

  transactionEnded(): void {
    if (this.#fromRows === 'transaction') this.#fromRows = null;
    if (this.#unknown === 'transaction') this.#unknown = null;
  }

  discarded(): void {
    this.#fromRows = this.#unknown = null;
  }

  /** @throws ClientError if a name may be written out neither where it was set, nor where the statement reads it */
  checkReads(text: string, values: () => readonly string[], scope: Scope): void {
    if ((this.#fromRows ?? this.#unknown) === null) return;
    const { readsComputed } = storedIn(scope.tables);
    if (!readsComputed && !READS_COMPUTED.test(text)) return;
    const tree = tryParse(text);
    const { functions = [], expressions = [] } = readsComputed ? codeBehind(tree, scope) : {};
    if (![text, ...functions, ...expressions].some((code) => READS_COMPUTED.test(code))) return;
    const hidesName = (code: string): boolean => {
      const parsed = tryParse(code) ?? tryParse(`select ${code}`);
      return parsed == null ? READS_COMPUTED.test(code) : this.#readsUnknown(parsed, [], scope);
    };
    if (
      this.#fromRows !== null ||
      this.#readsUnknown(tree, values(), scope) ||
      expressions.some(hidesName) ||
      (readsComputed && readsByRow(tree, scope))
    )
      throw unknownNames();
  }

  /** Whether it reads a name that guess() has not tried, or gives a function that computes one an unknown value. */
  #readsUnknown(tree: unknown, values: readonly string[], { tables }: Scope): boolean {
    return callsOf(tree).some(({ name, args }) => {
      const words = args.map((one) => spelled(one, values));
      if (name !== 'current_setting')
        return (
          args.some((one, i) => words[i] === null && !isConstant(one)) &&
          READS_COMPUTED.test(tables.routines.codeOf([name]))
        );
      const read = words[0]?.toLowerCase();
      return (
        read === undefined || (isCustom(read) && !this.#tried.has(read) && !this.names.has(read))
      );
    });
  }

  get areComputed(): boolean {
    return this.#words !== null;
  }

  /**
   * Adds the names that a statement may read, and returns whether any is new.
   * @throws ClientError if there are too many
   */
  guess(text: string, values: readonly string[], tables: Tables): boolean {
    const { parts, readsComputed } = storedIn(tables);
    const isComputed = readsComputed || READS_COMPUTED.test(text);
    const own = isComputed || /current_setting/i.test(text) ? partsIn(quoted(text, values)) : [];
    if (this.#triedIn === tables && own.length === 0) return false;
    this.#triedIn = tables;
    const all = [...new Set([...parts, ...own, ...this.#words!])];
    const names = all.filter((part) => part.includes('.'));
    // `app.` and `app.user_` are prefixes, and so is `app` if the dot is added separately.
    const prefixes = all.includes('.')
      ? [...names, ...all.map((part) => `${part}.`)]
      : names.filter((part) => /[._]$/.test(part));
    if (isComputed && prefixes.length * all.length > MOST_NAMES) throw unknownNames();
    if (isComputed) names.push(...prefixes.flatMap((prefix) => all.map((word) => prefix + word)));
    const fresh = names.filter((name) => !this.#tried.has(name) && isCustom(name));
    if (this.#tried.size > MOST_NAMES) this.#tried.clear();
    const { size } = this.names;
    for (const name of fresh) {
      this.#tried.add(name);
      this.names.add(name);
    }
    return this.names.size > size;
  }
}

const quoted = (code: string, values: readonly string[]): string =>
  [code, ...values.map((value) => `'${value}'`)].join(' ');
