/**
 * Logs in for a session whose password has changed: with a certificate, which a server accepts only
 * from ROUTER_SOURCE on its own machine. The router of that machine forwards the bytes of the other
 * routers. TLS and the login pass through it unread (decision 025).
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { connect } from 'node:net';
import { ROUTER_SOURCE, userCertificate } from '../../engine/node-certificate.ts';
import { lookupHost } from '../../system/addresses.ts';
import type { ConnectOptions } from '../../wire/client.ts';
import { splice, type DetachedSocket } from '../../wire/forward.ts';
import { tunnelRequest } from '../../wire/frontend.ts';
import { isLocal, type RemoteTls } from '../../wire/remote-tls.ts';
import type { ServerAddress } from '../servers/servers.ts';

export class Tunnels {
  readonly #key: string;
  /** Keeps strangers from reaching a server's port through a router's. It permits no login. */
  readonly #token: Buffer;
  readonly #remoteTls: RemoteTls;
  readonly #port: number;

  /**
   * @param key that of routerAuthority()
   * @param port one on which the routers of all hosts listen
   */
  constructor(key: string, remoteTls: RemoteTls, port: number) {
    this.#key = key;
    this.#token = createHmac('sha256', key).update('tunnel').digest();
    this.#remoteTls = remoteTls;
    this.#port = port;
  }

  /** The options with which a connection logs in to the server as the user, without a password. */
  optionsFor(
    { member, host, address = host, port }: ServerAddress,
    user: string,
  ): Pick<ConnectOptions, 'host' | 'port' | 'tls' | 'remoteTls' | 'localAddress' | 'preface'> {
    const remoteTls = this.#remoteTls;
    const tls = { ...remoteTls, ...userCertificate(this.#key, user), host: address };
    if (isLocal(host)) return { host: address, port, tls, remoteTls, localAddress: ROUTER_SOURCE };
    const preface = tunnelRequest(Buffer.concat([this.#token, Buffer.from(member)]));
    return { host, port: this.#port, tls, remoteTls, preface };
  }

  /** Serves another router. From a loopback address, no other machine can be reached. */
  async serve(
    request: Buffer,
    client: DetachedSocket,
    addressOf: (member: string) => ServerAddress | undefined,
  ): Promise<void> {
    const { length } = this.#token;
    if (request.length < length || !timingSafeEqual(request.subarray(0, length), this.#token))
      return;
    const server = addressOf(request.toString('utf8', length));
    if (server === undefined) return;
    const socket = connect({
      host: server.address ?? server.host,
      port: server.port,
      localAddress: ROUTER_SOURCE,
      lookup: lookupHost,
      noDelay: true,
    });
    await splice(client, socket);
  }
}
