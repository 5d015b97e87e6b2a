/**
 * The statements that a session has prepared with the extended query protocol. A server process may
 * lack them, or have another session's under the same names. Methods that take a backend return the
 * messages that correct this, to be sent before the client's message, or null if none are needed.
 */
import { cstring, int16, message } from '../wire/buffer.ts';
import type { Backend } from './backend.ts';
import { endOfName, nameAt, NOTHING } from './requests.ts';
import { traitsAt, type Traits } from './statement.ts';

const HEAD = 5;

interface Prepared {
  parse: Buffer;
  traits: Traits;
}

/** Reads the Parse message from `at` to `end`. `parse` is empty if its end has not arrived. */
export function preparedBy(bytes: Buffer, at: number, end: number): [name: string, Prepared] {
  const first = endOfName(bytes, at + HEAD, end);
  const name = nameAt(bytes, at + HEAD, end);
  let parse = end <= bytes.length ? bytes.subarray(at, end) : NOTHING;
  // Named statements live long. Copy the bytes, so that the receive buffer can be freed.
  if (name !== '') parse = Buffer.from(new Uint8Array(parse).buffer);
  return [name, { parse, traits: traitsAt(bytes, first + 1, bytes.indexOf(0, first + 1)) }];
}

export class PreparedStatements {
  readonly #byName = new Map<string, Prepared>();

  traitsOf(name: string): Traits | undefined {
    return this.#byName.get(name)?.traits;
  }

  forget(name: string): void {
    this.#byName.delete(name);
  }

  /** Notes a statement that no server has seen yet. Returns false if its name is taken. */
  defer(name: string, prepared: Prepared): boolean {
    if (this.#byName.has(name)) return false;
    this.#byName.set(name, prepared);
    return true;
  }

  /** For a Parse message. */
  parse(name: string, prepared: Prepared, backend: Backend): Buffer | null {
    const isDuplicate = name !== '' && this.#byName.has(name) && backend.isAnswered;
    const before = name === '' ? null : this.use(name, backend);
    // The server rejects a Parse message with a duplicate name, and keeps the first statement.
    if (isDuplicate) backend.expect('close');
    else {
      this.#byName.set(name, prepared);
      backend.statements.set(name, prepared.parse);
      backend.expect({ name, hidden: false });
    }
    return before;
  }

  /** For a Bind or Describe message. */
  use(name: string, backend: Backend): Buffer | null {
    return replace(name, this.#byName.get(name)?.parse, backend);
  }

  /** For a Close message, which is no error if there is no such statement. */
  close(name: string, backend: Backend): null {
    this.#byName.delete(name);
    backend.statements.delete(name);
    backend.expect({ name, hidden: false });
    return null;
  }

  /**
   * Hides other sessions' prepared statements from SQL that names or lists them, and ensures that
   * DEALLOCATE finds the session's own. None of the returned messages can fail.
   */
  showToSql({ deallocates }: Traits, backend: Backend): Buffer | null {
    const messages: (Buffer | null)[] = [];
    for (const [name, parse] of backend.statements)
      if (name !== '' && this.#byName.get(name)?.parse.equals(parse) !== true)
        messages.push(replace(name, undefined, backend));
    if (deallocates !== null && this.#byName.has(deallocates)) {
      const empty = message('P', cstring(deallocates), cstring(''), int16(0));
      messages.push(replace(deallocates, empty, backend));
    }
    for (const name of this.#byName.keys())
      if (name !== '' && (deallocates === 'all' || deallocates === name)) {
        this.#byName.delete(name);
        // The server may keep the statement, because DEALLOCATE fails in an aborted transaction.
        backend.doubt(name);
      }
    return together(messages);
  }
}

/** Returns the messages that prepare `wanted` as `name`; without `wanted`, they only close it. */
function replace(name: string, wanted: Buffer | undefined, backend: Backend): Buffer | null {
  const present = backend.statements.get(name);
  if (wanted === present) return null;
  if (wanted === undefined) backend.statements.delete(name);
  else backend.statements.set(name, wanted);
  if (present !== undefined && wanted?.equals(present)) return null;
  const messages: Buffer[] = [];
  if (present !== undefined) messages.push(message('C', Buffer.from('S'), cstring(name)));
  if (wanted !== undefined) messages.push(wanted);
  for (const _ of messages) backend.expect({ name, hidden: true });
  return together(messages);
}

export function together(messages: readonly (Buffer | null)[]): Buffer | null {
  const present = messages.filter((one) => one !== null);
  return present.length === 0 ? null : Buffer.concat(present);
}
