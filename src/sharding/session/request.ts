/** A client's statement, sent as a simple query or with the extended query protocol. */
import type { Backend } from '../../router/servers/backend.ts';
import { bindComplete, noData, parseComplete } from '../../wire/backend.ts';
import { Fields } from '../../wire/buffer.ts';
import { query } from '../../wire/frontend.ts';
import { ClientError } from '../../wire/server.ts';
import type { Message } from './client-stream.ts';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import { close, parse, type Parameter, type Wanted } from './exchange.ts';
import type { Due } from './line.ts';

/** Messages for a server, and the answers that they are going to get. */
export interface Outgoing {
  bytes: Buffer;
  dues: Due[];
}

export interface Request extends Wanted {
  text: string;
  parameters: readonly Parameter[];
  /** The types that the client has declared for the parameters. */
  types: readonly number[];
  /**
   * Returns the client's own messages, which execute the statement on a server. It is null if the
   * server's answers to them would not be those that the client expects.
   */
  messagesFor: ((backend: Backend) => Outgoing) | null;
  /**
   * Returns the messages that the client expects before the rows.
   * @param description RowDescription; null if the statement returns no rows
   */
  opening(description: Buffer | null): Buffer;
}

export const NOTHING: Buffer = Buffer.alloc(0);

export const simpleRequest = (text: string): Request => ({
  text,
  parameters: [],
  types: [],
  messagesFor: () => ({ bytes: query(text), dues: ['query'] }),
  opening: (description) => description ?? NOTHING,
  formats: [],
  portal: '',
  maxRows: 0,
});

/** Returns a request that runs `text`, which has no parameters, instead of the client's text. */
export const rewritten = (request: Request, text: string): Request => ({
  ...request,
  text,
  parameters: [],
  types: [],
  messagesFor: null,
});

const SYNC: Message = { type: 'S', payload: NOTHING };

/** Returns messages as they are sent, in one buffer. */
export function encode(...messages: readonly Message[]): Buffer {
  const bytes = Buffer.allocUnsafe(messages.reduce((sum, one) => sum + 5 + one.payload.length, 0));
  let at = 0;
  for (const { type, payload } of messages) {
    bytes[at] = type.charCodeAt(0);
    bytes.set(payload, bytes.writeInt32BE(payload.length + 4, at + 1));
    at += 5 + payload.length;
  }
  return bytes;
}

/** A statement that the client has prepared with a Parse message. */
export interface Prepared {
  name: string;
  text: string;
  types: readonly number[];
  parse: Buffer;
}

export function readParse({ payload }: Message): Prepared {
  const fields = new Fields(payload);
  const [name, text] = [fields.cstring(), fields.cstring()];
  const types = Array.from({ length: fields.int16() & 0xffff }, () => fields.int32() >>> 0);
  return { name, text, types, parse: parse(name, text, types) };
}

/** A portal that the client has created with a Bind message. */
export interface Bound extends Pick<Request, 'portal' | 'parameters' | 'formats'> {
  statement: Prepared;
}

/** @throws ClientError if the statement does not exist */
export function statementNamed(name: string, prepared: ReadonlyMap<string, Prepared>): Prepared {
  const statement = prepared.get(name);
  if (statement !== undefined) return statement;
  throw new ClientError('26000', `prepared statement "${name}" does not exist`);
}

/** @throws ClientError if the statement does not exist */
export function readBind({ payload }: Message, prepared: ReadonlyMap<string, Prepared>): Bound {
  const fields = new Fields(payload);
  const readFormats = (): number[] => {
    const formats: number[] = [];
    for (let left = fields.int16() & 0xffff; left > 0; left -= 1) formats.push(fields.int16());
    return formats;
  };
  const portal = fields.cstring();
  const statement = statementNamed(fields.cstring(), prepared);
  const codes = readFormats();
  const parameters: Parameter[] = [];
  for (let i = 0, count = fields.int16() & 0xffff; i < count; i += 1) {
    const length = fields.int32();
    parameters.push({
      format: codes[codes.length === 1 ? 0 : i] ?? 0,
      value: length < 0 ? null : fields.bytes(length),
    });
  }
  return { portal, statement, parameters, formats: readFormats() };
}

/**
 * Returns the request for an Execute message.
 * @param messages the portal's unanswered Parse, Bind and Describe messages, followed by Execute
 */
export function extendedRequest(
  { portal, statement, parameters, formats }: Bound,
  messages: readonly Message[],
): Request {
  const { name, text, types } = statement;
  const has = (wanted: string): boolean => messages.some(({ type }) => type === wanted);
  const { payload } = messages.at(-1)!;
  const maxRows = payload.readInt32BE(payload.length - 4);
  const messagesFor = (backend: Backend): Outgoing => {
    const parts: Buffer[] = [];
    const dues: Due[] = [];
    // The coordinator's own queries replace the unnamed statement, so it is always sent again.
    if (has('P') || name === '' || backend.statements.get(name) !== statement.parse) {
      if (name !== '') {
        parts.push(close('S', name));
        dues.push({ name, hidden: true });
        backend.statements.set(name, statement.parse);
      }
      parts.push(statement.parse);
      dues.push({ name, hidden: !has('P') });
    }
    parts.push(encode(...(has('P') ? messages.slice(1) : messages), SYNC));
    dues.push('sync');
    return { bytes: parts.length === 1 ? parts[0]! : Buffer.concat(parts), dues };
  };
  // The client has the gtm's OIDs for user-defined types, and they differ on the datanodes.
  const canForward = has('B') && types.every((type) => type < FIRST_USER_OID);
  return {
    text,
    types,
    portal,
    parameters,
    formats,
    maxRows,
    messagesFor: canForward ? messagesFor : null,
    opening: (description) =>
      Buffer.concat([
        has('P') ? parseComplete() : NOTHING,
        has('B') ? bindComplete() : NOTHING,
        has('D') ? (description ?? noData()) : NOTHING,
      ]),
  };
}
