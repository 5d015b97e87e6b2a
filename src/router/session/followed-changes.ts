/**
 * What a session's statements have changed since its state was last read, as far as they and their
 * answers say so. In every other case, such as an error, `onUnknown` has the server asked.
 */
import { parseDataRow } from '../../wire/backend.ts';
import type { Backend } from '../servers/backend.ts';
import { ADVISORY_LOCKS, PRIVILEGED, valueSetBy, type Call, type Change } from '../sql/changes.ts';
import type { Outcome, Watch } from './conversation.ts';
import { isOrdinary, NO_STATE, type SessionState } from './session-state.ts';

/** A value, the statement that says it, or null for the value with which the session has begun. */
type Value = string | { text: string; index: number } | null;
/** The name that stands for RESET ALL. */
const ALL = '';
/** After more changes in one transaction, asking the server is cheaper. */
const MOST_PENDING = 1_000;

export interface Follower {
  onUnknown(): void;
  /** A statement may have removed what ties the session for this reason; null for any reason. */
  onRelease(tie: string | null): void;
  /** A change has taken effect. */
  onChange(isDiscard: boolean): void;
}

export class FollowedChanges {
  /** How many times the session has got an advisory lock, and has not released it. */
  locks = 0;
  /** Whether a change accounts for the parameters that the server has just reported. */
  explainsReports = false;
  /** Whether RESET may have replaced Backend.borrowedName with the name of another session. */
  hasResetName = false;
  readonly #follower: Follower;
  /** How many texts have been sent, and have not run to their end. */
  #running = 0;
  /** The changes of the open transaction, in order. */
  #pending: [name: string, value: Value][] = [];
  readonly #committed = new Map<string, Value>();

  constructor(follower: Follower) {
    this.#follower = follower;
  }

  /** Whether no change awaits its answer, or the end of its transaction. */
  get isSettled(): boolean {
    return this.#running === 0 && this.#pending.length === 0;
  }

  /** Returns what has to see the answers to the text, or null if it can't be followed. */
  watch(changes: readonly Change[], text: string, backend: Backend): Watch | null {
    for (const change of changes) {
      if (change.kind === 'calls') backend.showsRows = true;
      if (change.kind === 'set' && !(isOrdinary(change.name) && isReadAlike(text, backend)))
        return null;
    }
    this.#running += 1;
    let [index, rows] = [0, 0];
    return (type, bytes, from, end) => {
      const change = changes[index];
      if (type === 'D' && change === undefined) this.#follower.onUnknown();
      if (change === undefined) return;
      if (type === 'D' && change.kind === 'calls' && (rows += 1) === 1)
        for (const [i, result] of parseDataRow(bytes.subarray(from, end)).entries())
          this.#called(change.calls[i] ?? null, result, backend);
      if (type !== 'C' && type !== 's') return;
      if (change.kind === 'calls' && rows !== 1) this.#follower.onUnknown();
      this.#completed(change, { text, index }, backend);
      rows = 0;
      if ((index += 1) === changes.length) this.#running -= 1;
    };
  }

  #called(call: Call | null, result: string | null, backend: Backend): void {
    if (call === null) return;
    // A boolean may be in binary format.
    const isTrue = result === 't' || result === '\x01';
    if (call.kind === 'set_config') {
      if (result !== null && isOrdinary(call.name) && isReadAlike(result, backend))
        this.#add(call.name, result);
      else this.#follower.onUnknown();
    } else if (call.kind === 'lock') this.locks += Number(result !== null);
    else if (call.kind === 'try-lock') this.locks += Number(isTrue);
    else if (call.kind === 'unlock' && this.locks > 0) this.locks -= Number(isTrue);
    else {
      this.locks = 0;
      this.#follower.onRelease(ADVISORY_LOCKS);
    }
  }

  #completed(change: Change, value: Value, { borrowedName }: Backend): void {
    const { kind } = change;
    if (kind === 'release') this.#follower.onRelease(change.tie);
    if (kind === 'set') this.#add(change.name, value);
    if (kind !== 'reset' && kind !== 'reset-all' && kind !== 'discard-all') return;
    const name = kind === 'reset' ? change.name : ALL;
    if (name.includes('.') && !isOrdinary(name)) this.#follower.onUnknown();
    this.hasResetName ||= borrowedName !== null && (name === ALL || name === 'application_name');
    this.#add(name, null);
    this.#follower.onRelease(kind === 'discard-all' ? null : PRIVILEGED);
    if (kind !== 'discard-all') return;
    // It commits at once.
    this.locks = 0;
    this.#add('role', null);
    this.#commit(true);
  }

  #add(name: string, value: Value): void {
    this.explainsReports = true;
    if (this.#pending.push([name, value]) > MOST_PENDING) this.ended('unknown');
  }

  /** The transaction has ended, or a part of it. */
  ended(outcome: Outcome): void {
    if (this.#pending.length === 0) return;
    if (outcome === 'committed') return this.#commit(false);
    this.#pending = [];
    this.explainsReports = true;
    if (outcome === 'unknown') this.#follower.onUnknown();
  }

  #commit(isDiscard: boolean): void {
    const committed = this.#committed;
    for (const [name, value] of this.#pending) {
      if (name === ALL)
        for (const one of committed.keys()) if (one !== 'role') committed.set(one, null);
      committed.set(name, value);
    }
    this.#pending = [];
    this.#follower.onChange(isDiscard);
  }

  /** No more answers are going to come for what has been sent. */
  settle(outcome: Exclude<Outcome, 'committed'>): void {
    if (this.#running > 0 && outcome === 'unknown') this.#follower.onUnknown();
    this.#running = 0;
    this.ended(outcome);
  }

  /** Whether the session has given the setting a value, on top of this state. */
  hasSet(name: string, { settings }: SessionState): boolean {
    const value = this.#committed.get(name);
    return value === undefined ? name in settings && !this.#committed.has(ALL) : value !== null;
  }

  /**
   * Returns the state with the committed changes, which are then forgotten.
   * @throws like valueSetBy()
   */
  applyTo(state: SessionState): SessionState {
    if (this.#committed.size === 0) return state;
    const changes = new Map(this.#committed);
    this.#committed.clear();
    const resetsAll = changes.delete(ALL);
    const values = new Map<string, Value>(state.defined?.map((name) => [name, null]));
    for (const [name, value] of Object.entries(state.settings))
      values.set(name.toLowerCase(), resetsAll && name !== 'role' ? null : value);
    for (const [name, value] of changes) values.set(name, value);
    // As in readState(), the role comes last.
    const role = values.get('role') ?? null;
    values.delete('role');
    const settings: Record<string, string> = {};
    const defined: string[] = [];
    for (const [name, value] of values.set('role', role))
      if (typeof value === 'string') settings[name] = value;
      else if (value !== null) settings[name] = valueSetBy(value.text, value.index);
      else if (name.includes('.')) defined.push(name);
    const isEmpty = defined.length + Object.keys(settings).length === 0 && state.tie === null;
    return isEmpty ? NO_STATE : { settings, defined, tie: state.tie };
  }
}

/** Whether the server means the same characters by the bytes of this text. */
const isReadAlike = (text: string, { parameters }: Backend): boolean =>
  !/[\u0080-\uffff]/.test(text) ||
  (parameters.get('client_encoding') === 'UTF8' && parameters.get('server_encoding') === 'UTF8');
