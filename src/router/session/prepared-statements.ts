/**
 * The statements that a session has prepared with the extended query protocol. A server process may
 * lack them, or have another session's under the same names. This class adds the messages that
 * correct this. What it knows about either side changes only when the server has confirmed it.
 */
import { quoteLiteral } from '../../engine/quote.ts';
import type { ServerError } from '../../wire/backend.ts';
import { cstring, int16, message } from '../../wire/buffer.ts';
import type { Backend } from '../servers/backend.ts';
import { NO_STEPS, type Conversation, type Kind, type Watch } from './conversation.ts';
import { keep, Prepared } from './prepared.ts';
import { describesItself, endOfName, nameAt, nameOf, userTypesAt } from './requests.ts';
import { traitsAt } from '../sql/statement.ts';
import { withTypes, type Traits } from '../sql/traits.ts';
import { isControl } from './transaction.ts';

const HEAD = 5;
const STATEMENT = Buffer.from('S');
/** The name of the router's own statement and portal. */
const OWN = cstring('pgorbit router');
/** The reported settings that determine the value of a constant in a statement. */
const SETTINGS = [
  'TimeZone',
  'DateStyle',
  'IntervalStyle',
  'standard_conforming_strings',
  'client_encoding',
];
/** Drivers recognize this error by its routine, and then prepare the statement again. */
const RESULT_CHANGED: ServerError = {
  severity: 'ERROR',
  code: '0A000',
  message: 'cached plan must not change result type',
  others: { R: 'RevalidateCachedQuery' },
};

/** What a name stands for in the session (`own`) and in the server process (`copy`). */
interface Named {
  own: Prepared | undefined;
  copy: Prepared | undefined;
}

/**
 * What to do with the client's message: forward it, drop it because it is among the added messages,
 * or hold it back and ask again when more answers have arrived.
 */
export type Verdict = 'forward' | 'drop' | 'queue';

export class PreparedStatements {
  readonly #conversation: Conversation;
  readonly #byName = new Map<string, Prepared>();
  /**
   * What names will stand for if `request` succeeds, the oldest request first. The rest of that
   * request can rely on this, as it is skipped otherwise. Later requests wait for the answer.
   */
  readonly #expected = new Map<string, Named & { request: number }>();
  #added: Buffer[] = [];
  /** The last request with a statement that may change a setting. */
  #setsIn = 0;
  /** What names have stood for before the request that may be undone; null if there is none. */
  #before: [name: string, own: Prepared | undefined][] | null = null;

  constructor(conversation: Conversation) {
    this.#conversation = conversation;
  }

  /** The session has moved to another server process. */
  moved(): void {
    this.#expected.clear();
  }

  /** From now on, changes can be undone. */
  mark(): void {
    this.#before = [];
  }

  /** Keeps the changes since mark(), or undoes them. */
  unmark(undoes: boolean): void {
    const before = this.#before ?? [];
    this.#before = null;
    if (undoes) for (const [name, own] of before.toReversed()) this.#define(name, own);
  }

  #define(name: string, own: Prepared | undefined): void {
    this.#before?.push([name, this.#byName.get(name)]);
    if (own === undefined) this.#byName.delete(name);
    else this.#byName.set(name, own);
  }

  /** Adds a message to those of takeAdded(). */
  add(bytes: Buffer): void {
    this.#added.push(bytes);
  }

  /** Returns the messages to send before the client's message, or null if there are none. */
  takeAdded(): Buffer | null {
    if (this.#added.length === 0) return null;
    const added = Buffer.concat(this.#added);
    this.#added = [];
    return added;
  }

  ownOf(name: string): Prepared | undefined {
    return this.#named(name, null).own;
  }

  traitsOf(name: string): Traits | undefined {
    return this.ownOf(name)?.traits;
  }

  /**
   * For the Parse message from `at` to `end`, whose end may not have arrived.
   * @param backend null, here and below, if no server gets the message
   */
  parse(
    bytes: Buffer,
    at: number,
    end: number,
    backend: Backend | null,
    hasNonstandardBackslash: boolean,
  ): Verdict {
    const name = nameAt(bytes, at + HEAD, end);
    const text = endOfName(bytes, at + HEAD, end) + 1;
    const traits = traitsAt(bytes, text, bytes.indexOf(0, text), hasNonstandardBackslash);
    // Even a Parse that fails destroys the unnamed statement, but one that is skipped does not.
    if (name === '' && traits.seesPrepared && backend !== null) this.#destroyUnnamed(backend);
    if (!this.showToSql(traits, backend)) return 'queue';
    if (name !== '') {
      if (this.#isUndecided(name)) return 'queue';
      if (this.#named(name, backend).own !== undefined) {
        // The server rejects the duplicate name, and keeps the first statement.
        if (backend !== null) this.#occupy(name, backend);
        this.#conversation.add('parse');
        return 'forward';
      }
      if (backend !== null) this.#remove(name, backend);
    }
    const isComplete = end <= bytes.length;
    const parse = bytes.subarray(at, isComplete ? end : text);
    const own = new Prepared(
      name === '' ? parse : keep(parse),
      withTypes(traits, userTypesAt(bytes, at, end)),
    );
    const hasSet = this.#setsIn === this.#conversation.request;
    this.#expect(name, own, backend === null ? undefined : own);
    const isPlain = name === '' && isControl(traits.steps[0]);
    const asks =
      backend !== null && isComplete && !isPlain && !describesItself(bytes, at, end, name);
    this.#conversation.add('parse', traits.steps, (type) => {
      if (type === '1') {
        if (name !== '') own.settings = settingsFor(traits, backend, hasSet);
        this.#define(name, own);
        backend?.prepared.set(name, own);
      } else if (type === 'E' && name === '') this.#forget('', backend);
    });
    if (!asks) return 'forward';
    this.#added.push(parse, message('D', STATEMENT, own.name));
    this.#conversation.addHidden('describe-statement', learning(own));
    return 'drop';
  }

  /** Returns the statement for a Bind message, or `queue`. */
  use(name: string, backend: Backend | null): Prepared | undefined | 'queue' {
    if (this.#isUndecided(name)) return 'queue';
    let named = this.#named(name, backend);
    if (backend === null) return named.own;
    if (named.own?.traits.seesPrepared === true) {
      if (!this.showToSql(named.own.traits, backend)) return 'queue';
      named = this.#named(name, backend);
    }
    return this.#restore(name, named, backend) ? named.own : 'queue';
  }

  /**
   * Like use(), for a Describe message. PostgreSQL describes a statement without a result even where
   * Parse would fail, as in a failed transaction. An empty statement with its parameters does, too.
   */
  describe(name: string, backend: Backend | null): Prepared | undefined | 'queue' {
    if (this.#isUndecided(name)) return 'queue';
    const { own, copy } = this.#named(name, backend);
    const hasNoResult = own !== undefined && own.types !== null && own.rows?.length === 0;
    if (backend === null || !hasNoResult || isCopyOf(own, copy)) return this.use(name, backend);
    this.#remove(name, backend);
    this.#occupy(name, backend);
    return own;
  }

  /** For a Close message, which is no error if there is no such statement. */
  close(name: string, backend: Backend | null): void {
    this.#expect(name, undefined, undefined);
    this.#conversation.add('close', NO_STEPS, (type) => {
      if (type === '3') this.#forget(name, backend);
    });
  }

  /**
   * Lets SQL that names or lists prepared statements find the session's own, and no others.
   * @returns false if the statement has to wait
   */
  showToSql({ seesPrepared, prepared }: Traits, backend: Backend | null): boolean {
    if (!seesPrepared || backend === null) return true;
    for (const name of this.#expected.keys())
      if (name !== '' && this.#isUndecided(name)) return false;
    for (const name of backend.prepared.keys()) {
      const { own, copy } = this.#named(name, backend);
      if (name !== '' && (own === undefined || !isCopyOf(own, copy))) this.#remove(name, backend);
    }
    const seen = new Set<string>();
    for (const { verb, name: text } of prepared) {
      if (text === null) break;
      const name = nameOf(text);
      if (seen.has(name)) continue;
      seen.add(name);
      if (verb !== 'execute') this.#occupy(name, backend);
      else if (!this.#restore(name, this.#named(name, backend), backend, true)) return false;
    }
    return true;
  }

  /** For a Query or Execute message. Returns what follows the statements that it removes. */
  run(traits: Traits, isQuery: boolean, backend: Backend | null): Watch | null {
    if (backend === null) return null;
    if (traits.sets) this.#setsIn = this.#conversation.request;
    // A simple query destroys the unnamed statement.
    const destroys = isQuery && this.#mayHaveUnnamed(backend);
    if (destroys) this.#expect('', undefined, undefined);
    if (!traits.seesPrepared) return destroys ? () => this.#forget('', backend) : null;
    const all = (): string[] =>
      [...this.#byName.keys(), ...backend.prepared.keys()].filter((name) => name !== '');
    const names: string[] = [];
    for (const { verb, name } of traits.prepared) {
      if (verb !== 'deallocate') continue;
      if (name !== null) names.push(nameOf(name));
      for (const one of name === null ? [...all(), ...this.#expected.keys()] : [nameOf(name)])
        if (one !== '') this.#expect(one, undefined, undefined);
    }
    return (type, bytes, from, end) => {
      if (destroys) this.#forget('', backend);
      const tag = type === 'C' ? bytes.toString('latin1', from, end - 1) : '';
      if (tag === 'DEALLOCATE' && names.length > 0) this.#forget(names.shift()!, backend);
      if (tag === 'DEALLOCATE ALL' || tag === 'DISCARD ALL')
        for (const name of all()) this.#forget(name, backend);
    };
  }

  /**
   * Makes the name mean on the server what it means to the client.
   * @param forSql whether SQL uses it. That always waits, because after a failed Parse the server
   * would skip a Query message, and never answer it.
   * @returns false if the server has to describe the statement first
   */
  #restore(name: string, { own, copy }: Named, backend: Backend, forSql = false): boolean {
    if (copy === own) return true;
    if (own !== undefined && copy?.restores === own) {
      if (!own.needsCheck) return !forSql || copy.rows !== null;
      if (copy.rows === null) return false;
      if (copy.rowType === own.rowType) return true;
      // The server itself has to fail, so that it aborts the transaction and skips what follows.
      this.#remove(name, backend);
      this.#added.push(message('D', STATEMENT, own.name));
      this.#conversation.addHidden('describe-statement', null, RESULT_CHANGED);
      return false;
    }
    if (own !== undefined && copy?.standsFor(own) === true) return true;
    this.#remove(name, backend);
    if (own?.isRestorable !== true) return true;
    const again = new Prepared(own.parse, own.traits);
    again.restores = own;
    // A statement may have changed the settings, which the server has not reported yet.
    const now = settingsFor(own.traits, backend, !this.#conversation.isAnswered(this.#setsIn));
    const then = now !== null && own.isReadOtherwise(now) ? own.settings : null;
    if (then !== null) this.#setLocally(then);
    this.#prepare(name, again, own.parseAgain(), backend, then);
    if (then !== null) this.#setLocally(now!);
    const learn = learning(again)!;
    this.#added.push(message('D', STATEMENT, own.name));
    this.#conversation.addHidden('describe-statement', (type, bytes, from, end) => {
      if (type === 'E') again.restores = null;
      learn(type, bytes, from, end);
      own.types ??= again.types;
      own.rows ??= again.rows;
    });
    return !own.needsCheck && !forSql;
  }

  /** Adds messages that set the SETTINGS until the end of the transaction, and return no row. */
  #setLocally(settings: string): void {
    const calls = settings
      .split('\0')
      .map(
        (value, i) =>
          `pg_catalog.set_config('${SETTINGS[i]}', ${quoteLiteral(value)}, true) is null`,
      );
    const added: [Kind, Buffer][] = [
      ['parse', message('P', OWN, cstring(`select where ${calls.join(' or ')}`), int16(0))],
      ['bind', message('B', OWN, OWN, Buffer.alloc(6))],
      ['close', message('C', STATEMENT, OWN)],
      ['execute', message('E', OWN, Buffer.alloc(4))],
      ['close', message('C', Buffer.from('P'), OWN)],
    ];
    for (const [kind, bytes] of added) {
      this.#added.push(bytes);
      this.#conversation.addHidden(kind, null);
    }
  }

  /** If the session has a statement of this name, ensures that the server has any. It can't fail. */
  #occupy(name: string, backend: Backend): void {
    const { own, copy } = this.#named(name, backend);
    if (own === undefined || copy !== undefined) return;
    const empty = message('P', own.name, cstring(''), own.types ?? int16(0));
    this.#prepare(name, new Prepared(empty, own.traits), empty, backend);
  }

  #prepare(
    name: string,
    copy: Prepared,
    parse: Buffer,
    backend: Backend,
    settings: string | null = null,
  ): void {
    this.#expect(name, this.#named(name, backend).own, copy);
    this.#added.push(parse);
    const hasSet = this.#setsIn === this.#conversation.request;
    this.#conversation.addHidden('parse', (type) => {
      if (type !== '1') return;
      copy.settings = settings ?? settingsFor(copy.traits, backend, hasSet);
      backend.prepared.set(name, copy);
    });
  }

  /** Closes the server's statement of this name. The session keeps its own. */
  #remove(name: string, backend: Backend): void {
    const { own, copy } = this.#named(name, backend);
    if (copy === undefined) return;
    this.#expect(name, own, undefined);
    this.#added.push(message('C', STATEMENT, copy.name));
    this.#conversation.addHidden('close', (type) => {
      if (type === '3') backend.prepared.delete(name);
    });
  }

  #destroyUnnamed(backend: Backend): void {
    const { own, copy } = this.#named('', backend);
    if (own === undefined && copy === undefined) return;
    this.#expect('', undefined, undefined);
    this.#added.push(message('C', STATEMENT, cstring('')));
    this.#conversation.addHidden('close', (type) => {
      if (type === '3') this.#forget('', backend);
    });
  }

  #forget(name: string, backend: Backend | null): void {
    this.#define(name, undefined);
    backend?.prepared.delete(name);
  }

  #named(name: string, backend: Backend | null): Named {
    const expected = this.#expected.get(name);
    if (expected !== undefined && !this.#conversation.isAnswered(expected.request)) return expected;
    return { own: this.#byName.get(name), copy: backend?.prepared.get(name) };
  }

  #mayHaveUnnamed(backend: Backend): boolean {
    if (this.#byName.has('') || backend.prepared.has('')) return true;
    const expected = this.#expected.get('');
    return expected !== undefined && !this.#conversation.isAnswered(expected.request);
  }

  #isUndecided(name: string): boolean {
    const expected = this.#expected.get(name);
    return expected !== undefined && this.#conversation.isUndecided(expected.request);
  }

  #expect(name: string, own: Prepared | undefined, copy: Prepared | undefined): void {
    if (name !== '') {
      for (const [old, { request }] of this.#expected) {
        if (this.#conversation.isAnswered(request)) this.#expected.delete(old);
        else if (old !== '') break;
      }
      this.#expected.delete(name);
    }
    this.#expected.set(name, { own, copy, request: this.#conversation.request });
  }
}

const isCopyOf = (own: Prepared, copy: Prepared | undefined): boolean =>
  copy !== undefined && (copy === own || copy.restores === own || copy.standsFor(own));

/** Returns what records the answer to a Describe message, or null if the answer is known. */
export function learning(prepared: Prepared | undefined): Watch | null {
  if (prepared === undefined || prepared.rows !== null) return null;
  // Unnamed statements are frequent and short-lived, so their descriptions are not copied.
  const isNamed = prepared.parse[HEAD] !== 0;
  return (type, bytes, from, end) => {
    if (type !== 't' && type !== 'T' && type !== 'n') return;
    const payload = bytes.subarray(from, end);
    prepared[type === 't' ? 'types' : 'rows'] ??= isNamed ? keep(payload) : payload;
  };
}

/**
 * The value for Prepared.settings, at the time of ParseComplete.
 * @param hasSet whether the request may have changed a setting, which is reported only at its end
 */
function settingsFor({ steps }: Traits, backend: Backend | null, hasSet: boolean): string | null {
  if (isControl(steps[0])) return '';
  return hasSet ? null : SETTINGS.map((name) => backend?.parameters.get(name)).join('\0');
}
