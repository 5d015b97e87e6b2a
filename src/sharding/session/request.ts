/** A client's statement, sent as a simple query or with the extended query protocol. */
import { bindComplete, noData, parseComplete } from '../../wire/backend.ts';
import { Fields } from '../../wire/buffer.ts';
import { query } from '../../wire/frontend.ts';
import { ClientError } from '../../wire/server.ts';
import type { Message } from './client-stream.ts';
import { FIRST_USER_OID } from '../catalog/definitions.sql.ts';
import {
  close,
  describeParsed,
  parse,
  type Description,
  type Parameter,
  type ResultColumn,
  type Wanted,
} from './exchange.ts';
import { checkColumns } from './result-type.ts';
import { SqlText } from '../plan/sql-text.ts';
import { LONG_TEXT } from '../plan/turns.ts';
import { GTM } from '../nodes.ts';
import type { Due, Line } from './line.ts';

/** Messages for a server, and the answers that they are going to get. */
export interface Outgoing {
  bytes: Buffer;
  dues: Due[];
}

export interface Request extends Wanted {
  text: string;
  /** Whether the client has sent the text earlier, under other settings perhaps. */
  isPrepared?: boolean;
  /** Set for an INSERT with many rows: a short statement that has the same analysis. */
  sample?: string | undefined;
  parameters: readonly Parameter[];
  /** The types of the parameters, as far as they have been declared or inferred. */
  types: readonly number[];
  /** The columns by which the client is going to read the rows. */
  columns?: readonly ResultColumn[] | undefined;
  /**
   * Returns the client's own messages, which execute the statement on a server. It is null if the
   * server's answers to them would not be those that the client expects.
   */
  messagesFor: ((line: Line) => Outgoing | Promise<Outgoing>) | null;
  /**
   * Returns the messages that the client expects before the rows.
   * @param description RowDescription; null if the statement returns no rows
   */
  opening(description: Buffer | null): Buffer;
}

export const NOTHING: Buffer = Buffer.alloc(0);

const asQuery = (text: string): Outgoing => ({ bytes: query(text), dues: ['query'] });
const descriptionAlone = (description: Buffer | null): Buffer => description ?? NOTHING;

export const simpleRequest = (text: string): Request => ({
  text,
  parameters: [],
  types: [],
  messagesFor: asQuery.bind(null, text),
  opening: descriptionAlone,
  formats: [],
  portal: '',
  maxRows: 0,
});

/** Returns a request that runs `text`, which has no parameters, instead of the client's text. */
export const rewritten = (request: Request, text: string): Request => ({
  ...request,
  text,
  sample: undefined,
  parameters: [],
  types: [],
  columns: undefined,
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
  /** The types that the client has declared, and after asDescribed() those of all parameters. */
  types: readonly number[];
  /** Whether the client has declared a type that is not built in. */
  declaresUserTypes: boolean;
  /** The columns of its result, if they are known and can't change. */
  columns?: readonly ResultColumn[];
  /** The Parse message for the gtm, and that for a datanode if it differs. */
  parse: Buffer;
  portableParse?: Buffer;
}

export const isUserType = (type: number): boolean => type >= FIRST_USER_OID;

/** User-defined types have other OIDs on the datanodes, so these have to infer them. */
export const builtInTypes = (types: readonly number[]): number[] =>
  types.map((type) => (isUserType(type) ? 0 : type));

/**
 * As in PostgreSQL, a statement keeps the types of its parameters and of its result when definitions
 * change. The client encodes and decodes binary values by them.
 */
export function asDescribed(statement: Prepared, { parameters, columns }: Description): Prepared {
  const { name, text } = statement;
  const borrowsRows = /^(?:execute|fetch)$/.test(new SqlText(text.slice(0, LONG_TEXT)).word(0));
  return {
    ...statement,
    types: parameters,
    ...(columns.length > 0 && !borrowsRows && { columns }),
    parse: parse(name, text, parameters),
    ...(parameters.some(isUserType) && {
      portableParse: parse(name, text, builtInTypes(parameters)),
    }),
  };
}

export function readParse({ payload }: Message): Prepared {
  const fields = new Fields(payload);
  const [name, text] = [fields.cstring(), fields.cstring()];
  const types = Array.from({ length: fields.int16() & 0xffff }, () => fields.int32() >>> 0);
  const declaresUserTypes = types.some(isUserType);
  return { name, text, types, declaresUserTypes, parse: parse(name, text, types) };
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
  const portal = fields.cstring();
  const statement = statementNamed(fields.cstring(), prepared);
  const codes = readFormats(fields);
  const parameters: Parameter[] = [];
  for (let i = 0, count = fields.int16() & 0xffff; i < count; i += 1) {
    const length = fields.int32();
    parameters.push({
      format: codes[codes.length === 1 ? 0 : i] ?? 0,
      value: length < 0 ? null : fields.bytes(length),
    });
  }
  return { portal, statement, parameters, formats: readFormats(fields) };
}

function readFormats(fields: Fields): number[] {
  const formats: number[] = [];
  for (let left = fields.int16() & 0xffff; left > 0; left -= 1) formats.push(fields.int16());
  return formats;
}

/**
 * Returns the request for an Execute message.
 * @param messages the portal's unanswered Parse, Bind and Describe messages, followed by Execute
 */
export function extendedRequest(
  { portal, statement, parameters, formats }: Bound,
  messages: readonly Message[],
): Request {
  const { text, types, columns } = statement;
  const { payload } = messages[messages.length - 1]!;
  // The client has the gtm's OIDs for user-defined types, and they differ on the datanodes. There, a
  // binary value could be read as a value of another type.
  const canForward =
    has(messages, 'B') &&
    !statement.declaresUserTypes &&
    parameters.every(({ format }, i) => format === 0 || !isUserType(types[i] ?? 0));
  return {
    text,
    isPrepared: !has(messages, 'P'),
    types,
    columns,
    portal,
    parameters,
    formats,
    maxRows: payload.readInt32BE(payload.length - 4),
    messagesFor: canForward ? (line) => outgoing(statement, messages, line) : null,
    opening: openingOf.bind(null, messages),
  };
}

const has = (messages: readonly Message[], wanted: string): boolean =>
  messages.some(({ type }) => type === wanted);

const openingOf = (messages: readonly Message[], description: Buffer | null): Buffer =>
  Buffer.concat([
    has(messages, 'P') ? parseComplete() : NOTHING,
    has(messages, 'B') ? bindComplete() : NOTHING,
    has(messages, 'D') ? (description ?? noData()) : NOTHING,
  ]);

function outgoing(
  statement: Prepared,
  messages: readonly Message[],
  line: Line,
): Outgoing | Promise<Outgoing> {
  const { name, columns } = statement;
  const { backend, node } = line;
  const message = (node !== GTM && statement.portableParse) || statement.parse;
  const parses = has(messages, 'P');
  const bytes = encode(...(parses ? messages.slice(1) : messages), SYNC);
  // The coordinator's own queries replace the unnamed statement, so it is always sent again.
  if (!parses && name !== '' && backend.statements.get(name) === message)
    return { bytes, dues: ['sync'] };
  if (columns !== undefined)
    return prepareOn(line, statement, message).then(() => ({ bytes, dues: ['sync'] }));
  const dues: Due[] = [{ name, hidden: !parses }, 'sync'];
  if (name === '') return { bytes: Buffer.concat([message, bytes]), dues };
  backend.statements.set(name, message);
  return {
    bytes: Buffer.concat([close('S', name), message, bytes]),
    dues: [{ name, hidden: true }, ...dues],
  };
}

/** Once a server has the statement with the expected columns, it refuses a change of them by itself. */
async function prepareOn(
  { backend, node }: Line,
  statement: Prepared,
  message: Buffer,
): Promise<void> {
  const { name } = statement;
  backend.statements.set(name, NOTHING);
  const found = await describeParsed(backend, name, Buffer.concat([close('S', name), message]));
  checkColumns(statement, found.columns, node === GTM);
  backend.statements.set(name, message);
}
