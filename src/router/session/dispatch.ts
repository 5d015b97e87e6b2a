/** Enters a client's messages into its conversation, with the statements and portals that they name. */
import type { ServerError } from '../../wire/backend.ts';
import { cstring, message } from '../../wire/buffer.ts';
import { query } from '../../wire/frontend.ts';
import type { Backend } from '../servers/backend.ts';
import type { Conversation, Watch } from './conversation.ts';
import type { Prepared } from './prepared.ts';
import { learning, PreparedStatements, type Verdict } from './prepared-statements.ts';
import { boundAt, endOfName, nameAt, part, requestAt, type Request } from './requests.ts';
import { pidInBind, pidInText, signaling } from './signals.ts';
import { traitsAt } from '../sql/statement.ts';
import { ANYTHING, FUNCTION_CALL, type Traits } from '../sql/traits.ts';

const HEAD = 5;
const STATEMENT = 'S'.charCodeAt(0);
/** The steps of a portal whose statement the router does not know, such as a cursor. */
const WORK = FUNCTION_CALL.steps;
/** Messages that fail in every session. */
const FAILING_QUERY = query('refused by the router');
const FAILING_DESCRIBE = message('D', cstring('Prefused by the router'));

export interface Observer {
  /**
   * A statement is about to run. Returns what has to see its answers, if anything.
   * @param text is empty unless the statement has Traits.changes
   */
  note(traits: Traits, backend: Backend, text: string): Watch | null;
  /** A statement is about to be analyzed, and may never run. */
  parses(traits: Traits, backend: Backend): void;
  /** Whether the server may read a backslash otherwise than the router's parser. */
  readonly hasNonstandardBackslash: boolean;
}

export class Dispatch {
  readonly prepared: PreparedStatements;
  readonly #conversation: Conversation;
  readonly #observer: Observer;
  /** The statements of the named portals, and that of the unnamed portal. */
  readonly #portals = new Map<string, Prepared | undefined>();
  #portal: Prepared | undefined;
  /** What the last Bind has left for the Execute of its statement. */
  #bound: { statement: Prepared; watch: Watch } | null = null;

  /** The last Query message and its traits. It may be decided on several times. */
  #query: { bytes: Buffer; at: number; traits: Traits } | null = null;

  constructor(conversation: Conversation, observer: Observer) {
    this.#conversation = conversation;
    this.#observer = observer;
    this.prepared = new PreparedStatements(conversation);
  }

  /** The transaction has ended. */
  closePortals(): void {
    this.#portal = undefined;
    this.#bound = this.#query = null;
    if (this.#portals.size > 0) this.#portals.clear();
  }

  /** The traits of the statement that a Query or Bind message is going to run. */
  traitsAt(type: string, bytes: Buffer, at: number, end: number): Traits | undefined {
    if (type !== 'Q')
      return type === 'B' ? this.prepared.traitsOf(boundAt(bytes, at, end)) : undefined;
    if (this.#query?.bytes !== bytes || this.#query.at !== at) {
      const traits = traitsAt(bytes, at + HEAD, end - 1, this.#observer.hasNonstandardBackslash);
      this.#query = { bytes, at, traits };
    }
    return this.#query.traits;
  }

  /** The traits of the statement that an Execute message runs; undefined for a cursor. */
  executedAt(bytes: Buffer, at: number, end: number): Traits | undefined {
    return this.#portalAt(bytes, at + HEAD, end)?.traits;
  }

  requestAt(bytes: Buffer, at: number): Request {
    return requestAt(bytes, at, this.prepared, this.#observer.hasNonstandardBackslash);
  }

  /** The request that begins with this message, if all its statements have Traits.setsProcessDependent. */
  retryableSetAt(type: string, bytes: Buffer, at: number, end: number): Buffer | null {
    const text = type === 'P' ? endOfName(bytes, at + HEAD, end) + 1 : 0;
    const first =
      type === 'P'
        ? traitsAt(bytes, text, bytes.indexOf(0, text), this.#observer.hasNonstandardBackslash)
        : this.traitsAt(type, bytes, at, end);
    if (first?.setsProcessDependent !== true) return null;
    const request = this.requestAt(bytes, at);
    return request.statements.every(({ setsProcessDependent }) => setsProcessDependent)
      ? request.bytes
      : null;
  }

  /** The process ID of this router that a Query or Bind message with Traits.signals names. */
  pidAt(type: string, bytes: Buffer, at: number, end: number): number | null {
    const whole = part(bytes, at, Math.min(end, bytes.length));
    if (type === 'Q') return pidInText(whole);
    return pidInText(this.prepared.ownOf(boundAt(bytes, at, end))!.parse) ?? pidInBind(whole);
  }

  /** Makes the server fail in place of a Query or Bind message, so that it aborts the transaction. */
  refuse(type: string, backend: Backend, error: ServerError): void {
    const { prepared } = this;
    prepared.add(type === 'Q' ? FAILING_QUERY : FAILING_DESCRIBE);
    if (type !== 'Q') this.#conversation.add('describe-portal', WORK, null, error);
    else this.#conversation.add('query', WORK, prepared.run(FUNCTION_CALL, true, backend), error);
  }

  /**
   * Adds a message to the conversation, unless it has to wait.
   * @param backend null if no server gets the message
   * @param signal sends the signal that the statement asks for
   * @returns `restore` like `queue`, for a simple query
   */
  enter(
    type: string,
    bytes: Buffer,
    at: number,
    end: number,
    backend: Backend | null,
    signal: (() => void) | null = null,
  ): Verdict | 'restore' {
    const conversation = this.#conversation;
    const { prepared } = this;
    const body = at + HEAD;
    if (type === 'Q' || type === 'F') {
      const traits = this.traitsAt(type, bytes, at, end) ?? FUNCTION_CALL;
      if (!prepared.showToSql(traits, backend)) return 'restore';
      const text = traits.changes === null ? '' : bytes.toString('utf8', body, end - 1);
      const noted = this.#note(traits, backend, signal, text);
      conversation.add(
        'query',
        traits.steps,
        both(prepared.run(traits, type === 'Q', backend), noted),
      );
    } else if (type === 'P') {
      const verdict = prepared.parse(
        bytes,
        at,
        end,
        backend,
        this.#observer.hasNonstandardBackslash,
      );
      const text = endOfName(bytes, body, end) + 1;
      const { hasNonstandardBackslash } = this.#observer;
      if (backend !== null)
        this.#observer.parses(
          traitsAt(bytes, text, bytes.indexOf(0, text), hasNonstandardBackslash),
          backend,
        );
      // A statement that is not kept can't be prepared again, which ties the session.
      if (end > bytes.length && verdict !== 'queue') this.#note(ANYTHING, backend, null, '');
      return verdict;
    } else if (type === 'B') {
      const statement = prepared.use(boundAt(bytes, at, end), backend);
      if (statement === 'queue') return statement;
      const text = statement?.traits.changes == null ? '' : statement.text;
      const watch = statement && this.#note(statement.traits, backend, signal, text);
      this.#bound = watch == null ? null : { statement: statement!, watch };
      if (bytes[body] === 0) this.#portal = statement;
      else this.#portals.set(nameAt(bytes, body, end), statement);
      conversation.add('bind', statement?.traits.steps);
    } else if (type === 'E') {
      const statement = this.#portalAt(bytes, body, end);
      const watch = statement === undefined ? null : prepared.run(statement.traits, false, backend);
      const bound = this.#bound?.statement === statement ? this.#bound : null;
      conversation.add(
        'execute',
        statement?.traits.steps ?? WORK,
        both(watch, bound?.watch ?? null),
      );
    } else if (type === 'C') {
      const name = nameAt(bytes, body + 1, end);
      if (bytes[body] === STATEMENT) prepared.close(name, backend);
      else {
        this.#portals.delete(name);
        conversation.add('close');
      }
    } else if (bytes[body] === STATEMENT) {
      const statement = prepared.describe(nameAt(bytes, body + 1, end), backend);
      if (statement === 'queue') return statement;
      if (statement !== undefined && backend !== null)
        this.#observer.parses(statement.traits, backend);
      conversation.add('describe-statement', statement?.traits.steps, learning(statement));
    } else {
      const statement = this.#portalAt(bytes, body + 1, end);
      conversation.add('describe-portal', statement?.traits.steps, learning(statement));
    }
    return 'forward';
  }

  #portalAt(bytes: Buffer, from: number, end: number): Prepared | undefined {
    return bytes[from] === 0 ? this.#portal : this.#portals.get(nameAt(bytes, from, end));
  }

  #note(
    traits: Traits,
    backend: Backend | null,
    signal: (() => void) | null,
    text: string,
  ): Watch | null {
    if (backend === null) return null;
    const watch = this.#observer.note(traits, backend, text);
    backend.showsRows ||= signal !== null;
    return signal === null ? watch : signaling(signal);
  }
}

export function both(first: Watch | null, second: Watch | null): Watch | null {
  if (first === null || second === null) return first ?? second;
  return (...answer) => {
    first(...answer);
    return second(...answer);
  };
}
