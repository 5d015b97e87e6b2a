/**
 * Finds the custom settings, such as `app.tenant`, that the datanodes need. PostgreSQL cannot list
 * them, so they have to be read by name. Usually the name is in the code that sets them. If that code
 * computes it, the names are taken from the code that may read them. Pure.
 */
import { DYNAMIC, type Findings } from '../../router/sql/code-words.ts';
import type { Tables } from '../catalog/tables.ts';
import { notSupported } from '../nodes.ts';
import { namesBehind } from '../plan/hidden-calls.ts';
import { inspect, type Scope } from '../plan/inspect.ts';
import { parseStatement, tryParse } from '../plan/tree.ts';

const NAME = /[a-z_\u0080-\uffff][\w\u0080-\uffff]*(?:\.[a-z_\u0080-\uffff][\w$\u0080-\uffff]*)+/gi;
const LITERAL = String.raw`\s*'+[^'\\]+'+\s*(?:::\s*\w+\s*)?[,)]`;
const READS_COMPUTED = new RegExp(String.raw`current_setting"?\s*\((?!${LITERAL})`, 'i');
/** A string that a name may consist of, up to a placeholder of format(). */
const PART = /'(?:set\s+(?:local\s+|session\s+)?)?([\w.$\u0080-\uffff]{1,100})(?=['%])/gi;
const MOST_NAMES = 20_000;

const unknownNames = (): Error =>
  notSupported(
    'cannot find out which custom settings the statement reads',
    'Write the name of the setting as a constant in set_config() or in current_setting().',
  );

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

/** Returns the stored code that a statement may run. */
function codeBehind(tree: unknown, scope: Scope): string[] {
  const { tables } = scope;
  const { relations, targets } = inspect(tree, scope);
  const used = [...relations.values(), ...targets.flatMap((one) => tables.changedWith(one))];
  return [
    tables.routines.codeOf(namesBehind(tree, used, tables)),
    ...used.flatMap(({ checks, policies, columns, definition }) => [
      ...checks,
      ...policies,
      ...columns.flatMap((one) => one.default ?? []),
      ...(definition === null
        ? []
        : [definition, ...codeBehind(parseStatement(definition), scope)]),
    ]),
  ];
}

export class SettingNames {
  /** The names that have a value, and those that have not been tried yet. */
  readonly names = new Set<string>();
  /** The words of the calls that have set something under a computed name; null if none has. */
  #words: Set<string> | null = null;
  /** What has been tried since the settings last changed. */
  readonly #tried = new Set<string>();
  #triedIn: Tables | null = null;
  /** How long the settings last whose names may be only in the rows of tables; null if there are none. */
  #fromRows: 'transaction' | 'session' | null = null;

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
    for (const { hidesSettings, tie } of found)
      if (hidesSettings && tie !== DYNAMIC && this.#fromRows !== 'session')
        this.#fromRows = tie === null ? 'transaction' : 'session';
  }

  transactionEnded(): void {
    if (this.#fromRows === 'transaction') this.#fromRows = null;
  }

  discarded(): void {
    this.#fromRows = null;
  }

  /** @throws ClientError if a name may be written out neither where it was set, nor where the statement reads it */
  checkReads(text: string, scope: Scope): void {
    if (this.#fromRows === null) return;
    const behind = storedIn(scope.tables).readsComputed ? codeBehind(tryParse(text), scope) : [];
    if ([text, ...behind].some((code) => READS_COMPUTED.test(code))) throw unknownNames();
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
    // The functions of Citus name its hidden settings, which are no custom ones.
    const fresh = names
      .filter((name) => !name.startsWith('citus.'))
      .filter((name) => !this.#tried.has(name) && name.match(NAME)?.[0] === name);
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
