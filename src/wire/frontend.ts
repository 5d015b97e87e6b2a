/**
 * Messages from a client to a server: functions that build them for the client side and parse them
 * for the server side.
 */
import { createHash } from 'node:crypto';
import { Fields, cstring, int32, malformed, message } from './buffer.ts';

/** The newest supported minor version of protocol 3. Version 3.2 allows longer cancel keys. */
export const PROTOCOL_MINOR = 2;
export const protocolVersion = (minor: number): number => (3 << 16) | minor;

const SSL_REQUEST = 80_877_103;
const GSSENC_REQUEST = 80_877_104;
const CANCEL_REQUEST = 80_877_102;
/**
 * A request of one router to another (router/login/tunnel.ts). PostgreSQL has no such code. It is
 * also the request's version: another format needs another code, so that a router refuses what it can't read.
 */
const TUNNEL_REQUEST = 80_883_751;

export type StartupPacket =
  | { kind: 'ssl' }
  | { kind: 'gssenc' }
  /** `key`: the payload of the BackendKeyData message that the client received. */
  | { kind: 'cancel'; key: Buffer }
  | { kind: 'tunnel'; request: Buffer }
  /** A newer `minor` and unknown `_pq_.` options are answered with NegotiateProtocolVersion. */
  | { kind: 'startup'; minor: number; parameters: Map<string, string> };

/** Parses the first packet of a connection, like PostgreSQL's ProcessStartupPacket(). */
export function parseStartup(payload: Buffer): StartupPacket {
  const fields = new Fields(payload);
  const code = fields.int32();
  if (code === SSL_REQUEST) return { kind: 'ssl' };
  if (code === GSSENC_REQUEST) return { kind: 'gssenc' };
  if (code === CANCEL_REQUEST) return { kind: 'cancel', key: fields.rest() };
  if (code === TUNNEL_REQUEST) return { kind: 'tunnel', request: fields.rest() };
  if (code >> 16 !== 3) throw malformed(`protocol version ${code >> 16}.${code & 0xffff}`);
  const parameters = new Map<string, string>();
  while (fields.left > 1) parameters.set(fields.cstring(), fields.cstring());
  return { kind: 'startup', minor: code & 0xffff, parameters };
}

export function sslRequest(): Buffer {
  return Buffer.concat([int32(8), int32(SSL_REQUEST)]);
}

export const cancelRequest = (key: Buffer): Buffer =>
  Buffer.concat([int32(8 + key.length), int32(CANCEL_REQUEST), key]);

export const tunnelRequest = (request: Buffer): Buffer =>
  Buffer.concat([int32(8 + request.length), int32(TUNNEL_REQUEST), request]);

export function startup(parameters: Record<string, string>, minor = PROTOCOL_MINOR): Buffer {
  const body = Buffer.concat([
    int32(protocolVersion(minor)),
    ...Object.entries(parameters).flatMap(([name, value]) => [cstring(name), cstring(value)]),
    Buffer.from([0]),
  ]);
  return Buffer.concat([int32(body.length + 4), body]);
}

export function query(sql: string): Buffer {
  const bytes = Buffer.from(`Q\0\0\0\0${sql}\0`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}
export const saslInitial = (mechanism: string, response: string): Buffer => {
  const bytes = Buffer.from(response);
  return message('p', cstring(mechanism), int32(bytes.length), bytes);
};
export const saslResponse = (response: string): Buffer => message('p', Buffer.from(response));
export const copyData = (payload: Buffer): Buffer => message('d', payload);
export const copyDone = (): Buffer => message('c');
export const terminate = (): Buffer => message('X');
export const copyFail = (reason: string): Buffer => message('f', cstring(reason));

export function parseSaslInitial(payload: Buffer): { mechanism: string; response: string } {
  const fields = new Fields(payload);
  const mechanism = fields.cstring();
  const length = fields.int32();
  return { mechanism, response: length < 0 ? '' : fields.bytes(length).toString() };
}

export const clearPassword = (password: string): Buffer => message('p', cstring(password));

/** The answer to AuthenticationMD5Password ("Message Flow" in PostgreSQL's manual). */
export function md5Password(user: string, password: string, salt: Buffer): Buffer {
  const stored = createHash('md5').update(password).update(user).digest('hex');
  return clearPassword(`md5${createHash('md5').update(stored).update(salt).digest('hex')}`);
}
