/**
 * Connects with node-postgres without revealing the password, like libpq's
 * `require_auth=scram-sha-256`. By default node-postgres uses any method that the server requests,
 * so a program that has taken the port of a stopped member could collect passwords.
 */
import type { Socket } from 'node:net';
import type { Client } from 'pg';
import { PgorbitError } from '../system/errors.ts';
import { hostPort } from '../system/host-port.ts';
import type { LateLogins, LoginTarget } from '../wire/late-logins.ts';

/** The internal connection of a node-postgres client, which its type definitions omit. */
interface Connection {
  stream: Socket;
  /** Sends a PasswordMessage in clear text or as MD5; SCRAM has methods of its own. */
  password(text: string): void;
  emit(event: 'error', error: Error): void;
  on(event: 'parameterStatus', listener: (status: Record<string, string>) => void): void;
  once(event: 'authenticationSASLFinal', listener: () => void): void;
}

const connectionOf = (client: Client): Connection =>
  (client as unknown as { connection: Connection }).connection;

/** To be called before login(). The result says afterwards whether the database has no encoding. */
export function watchEncoding(client: Client): { isUndeclared: boolean } {
  const seen = { isUndeclared: false };
  connectionOf(client).on('parameterStatus', ({ parameterName, parameterValue }) => {
    if (parameterName === 'server_encoding') seen.isUndeclared = parameterValue === 'SQL_ASCII';
  });
  return seen;
}

/** Closes the connection at once, even if the server does not answer. */
export const cut = (client: Client): void => void connectionOf(client).stream.destroy();

/**
 * Connects, and requires the server to prove by SCRAM that it knows the password, too.
 * @param password the password with which `client` was created. If it is empty, no proof is
 * required. (`client.password` may differ, because node-postgres also reads the environment.)
 * @param anyMethod whether the server may use any method, because its rules are not pgorbit's
 * @throws PgorbitError `unsafe` if the server requests the password by another method or not at
 * all; otherwise the errors of node-postgres. After an error the connection is closed.
 */
export async function login(client: Client, password: string, anyMethod = false): Promise<Client> {
  const connection = connectionOf(client);
  const where = hostPort(client.host, client.port);
  const refusal = (what: string): PgorbitError =>
    new PgorbitError('unsafe', `The server at ${where} ${what}: it may not be the one expected.`, {
      hint: 'See which program listens there. PostgreSQL has to ask for scram-sha-256.',
    });
  if (!anyMethod)
    connection.password = () =>
      connection.emit('error', refusal('asks for the password in clear text or as MD5'));
  let proven = password === '' || anyMethod;
  // This event precedes the check of the server's signature. If that check fails, connect() throws.
  connection.once('authenticationSASLFinal', () => (proven = true));
  try {
    await client.connect();
    if (!proven) throw refusal('does not ask for the password');
    return client;
  } catch (error) {
    cut(client);
    throw error;
  }
}

/**
 * Like login(), but it waits for a late login to the same database, and leaves its own to
 * `lateLogins` if the server has accepted the connection. The client must have no timeout.
 * @throws also the error of node-postgres for a timeout
 */
export async function loginInTurn(
  client: Client,
  target: LoginTarget & { password: string; anyMethod?: boolean | undefined },
  lateLogins: LateLogins,
  timeoutMs: number,
): Promise<void> {
  const timedOut = (): Error => new Error('timeout expired');
  const attempt = (): Promise<Client> => {
    const socket = connectionOf(client).stream;
    let isAccepted = false;
    socket.once('connect', () => (isAccepted = true));
    const answer = login(client, target.password, target.anyMethod);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        if (isAccepted) lateLogins.keep(target, socket, answer);
        else socket.destroy();
        reject(timedOut());
      }, timeoutMs);
      answer.finally(() => clearTimeout(timer)).then(resolve, reject);
    });
  };
  if ((await lateLogins.inTurn(target, attempt, timeoutMs)) === null) throw timedOut();
}
