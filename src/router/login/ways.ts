/**
 * Reaches a server for a client whom the router has admitted by the manifest's rules. The server
 * applies the same rules to the router's own address, and may refuse. The router then shows its
 * certificate, or has the router of the server's host relay it to the Unix socket. Every way needs
 * the client's password (decision 037).
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { connect } from 'node:net';
import { checkServerIdentity } from 'node:tls';
import type { WaysConfig } from '../../contract/router.ts';
import { userCertificate } from '../../engine/node-certificate.ts';
import { ClientConnection, UpstreamError, type ConnectOptions } from '../../wire/client.ts';
import { splice, type DetachedSocket } from '../../wire/forward.ts';
import { tunnelRequest } from '../../wire/frontend.ts';
import { CLUSTER_NAME } from '../../wire/remote-tls.ts';
import { isUnreachable } from '../servers/refusals.ts';
import type { ServerAddress } from '../servers/servers.ts';

const WAYS = ['usual', 'port', 'certificate', 'relay'] as const;
type Way = (typeof WAYS)[number];

const TOKEN_BYTES = 32;
/** For how many kinds of logins the way is remembered. */
const KEPT = 10_000;

/** It gives no more than a program on the member's host has: a connection to the socket. */
const tokenOf = (key: string, member: string): Buffer =>
  createHmac('sha256', key).update(member).digest();

/** Whether a rule may have refused the login, or asked for something else than SCRAM. */
const isRefusal = (error: unknown): boolean =>
  error instanceof UpstreamError
    ? error.state === '28000' || error.state === 'F0000'
    : !isUnreachable(error);

export class Ways {
  /** Undefined if the manifest has no rules. */
  config: WaysConfig | undefined;
  readonly #addressOf: (member: string) => ServerAddress | undefined;
  /** The ways that have worked last. The server logs each refusal. */
  readonly #known = new Map<string, Way>();

  constructor(
    config: WaysConfig | undefined,
    addressOf: (member: string) => ServerAddress | undefined,
  ) {
    this.config = config;
    this.#addressOf = addressOf;
  }

  /** @throws the first refusal if no way is open */
  async connect(
    server: ServerAddress,
    usual: ConnectOptions,
    signal: AbortSignal,
  ): Promise<ClientConnection> {
    const { database, replication } = usual.parameters ?? {};
    const key = JSON.stringify([server.member, usual.user, database, replication]);
    let refusal: unknown;
    for (const way of new Set([this.#known.get(key) ?? 'usual', ...WAYS])) {
      const options = this.#optionsOf(way, server, usual);
      if (options === null) continue;
      try {
        const connection = await ClientConnection.connect({ ...usual, ...options }, signal);
        if (this.#known.size >= KEPT) this.#known.clear();
        if (way !== 'usual') this.#known.set(key, way);
        return connection;
      } catch (error) {
        if (this.#known.get(key) === way) this.#known.delete(key);
        if (!isRefusal(error)) throw error;
        refusal ??= error;
      }
    }
    throw refusal;
  }

  /** Relays another router to a member of this host. @returns false for any other request */
  async serve(request: Buffer, client: DetachedSocket): Promise<boolean> {
    const key = this.config?.relay?.key;
    if (key === undefined || request.length < TOKEN_BYTES) return false;
    const member = request.toString('utf8', TOKEN_BYTES);
    if (!timingSafeEqual(request.subarray(0, TOKEN_BYTES), tokenOf(key, member))) return false;
    const server = this.#addressOf(member);
    if (server?.host.startsWith('/') === true)
      await splice(client, connect(`${server.host}/.s.PGSQL.${server.port}`));
    return true;
  }

  #optionsOf(
    way: Way,
    { member, host, address = host }: ServerAddress,
    { user, remoteTls }: ConnectOptions,
  ): Partial<ConnectOptions> | null {
    if (way === 'usual') return {};
    if (this.config === undefined) return null;
    const { certificateKey, relay } = this.config;
    const isHere = host !== address;
    if (way === 'port') return isHere ? { host: address } : null;
    if (way === 'certificate') {
      if (remoteTls === undefined) return null;
      // With Citus, `remoteTls` has the certificate.
      if (certificateKey === undefined)
        return { host: address, tls: { ...remoteTls, host: address } };
      const tls = { ...remoteTls, ...userCertificate(certificateKey, user), host: address };
      return { host: address, tls, needsScram: !('ca' in remoteTls) };
    }
    if (isHere || relay === undefined || !Object.hasOwn(relay.routers, member)) return null;
    const router = relay.routers[member]!;
    const authorities = (): string => this.config?.relay?.ca ?? relay.ca!;
    return {
      ...router,
      remoteTls: undefined,
      tls:
        relay.ca === null
          ? undefined
          : {
              // A cancel request may come after the authority was replaced.
              get ca() {
                return authorities();
              },
              servername: CLUSTER_NAME,
              checkServerIdentity: (_, cert) => checkServerIdentity(router.host, cert),
            },
      innerPreface: tunnelRequest(Buffer.concat([tokenOf(relay.key, member), Buffer.from(member)])),
    };
  }
}
