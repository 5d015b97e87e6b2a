/**
 * The agent's side of the topology feed, the Unix socket on which routers learn where primaries and
 * replicas are. lines.ts describes what clients receive.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { chmod, rename, rm } from '../system/paths/fs.ts';
import { toReport } from '../system/errors.ts';
import { giveTo, type OsUser } from '../system/os-user.ts';
import { makeSocketFolder } from '../system/socket-folder.ts';
import { socketIn } from './lines.ts';
import type { Topology } from './topology.ts';
import { TOPOLOGY_LINE, type Content } from '../contract/topology.ts';
import { withHeldName } from '../system/paths/held.ts';
import { withReserve } from '../system/reserve.ts';

/** A client is disconnected if more than this many bytes wait to be sent to it. */
const WAITING_AT_MOST = 1024 * 1024;
/** The maximum length of a request, in characters. Real requests are far shorter. */
const REQUEST_AT_MOST = 64 * 1024;
/** Clients are limited so that no program can use up the file descriptors of the agent. */
const CLIENTS_AT_MOST = 100;

export interface TopologyFeedOptions {
  /** The folder in which to create the socket, from feedFolder(). */
  folder: string;
  /** PostgreSQL's account; null if it is the agent's own. */
  user: OsUser | null;
  /** The topology as this agent knows it at the moment. */
  topology: () => Topology;
  /**
   * Carries out a MemberRequest. The JSON is untrusted: anybody who can connect may have sent it.
   * @param signal aborts when the client disconnects
   */
  carryOut: (request: string, signal: AbortSignal) => Promise<void>;
}

export class TopologyFeed {
  readonly #options: TopologyFeedOptions;
  readonly #server: Server;
  readonly #clients = new Set<Socket>();
  /** The topology that was last sent to the clients. */
  #sent: Topology | null = null;

  constructor(options: TopologyFeedOptions) {
    this.#options = options;
    this.#server = createServer((client) => this.#accept(client));
    this.#server.maxConnections = CLIENTS_AT_MOST;
  }

  /**
   * Creates the socket. Only root, PostgreSQL's account and the members of its group may connect to
   * it. The folder is not recreated when the agent restarts, because it may be bind-mounted.
   */
  async listen(): Promise<void> {
    const { folder, user } = this.#options;
    const path = socketIn(folder);
    await makeSocketFolder(folder, null);
    // Keep other users out until the socket has its final owner and mode.
    await chmod(folder, 0o700);
    // Node deletes the path on which it listens when it closes, by which time it may lead elsewhere.
    const first = join(folder, randomBytes(8).toString('hex'));
    await withReserve(folder, () =>
      withHeldName(first, (held) => once(this.#server.listen(held), 'listening')),
    );
    await rename(first, path);
    await chmod(path, 0o660);
    await giveTo(path, user);
    if (user !== null) await chmod(folder, 0o711);
  }

  /** Sends the clients what has changed since the last call. */
  update(): void {
    const topology = this.#options.topology();
    const sent = this.#sent;
    this.#sent = topology;
    if (sent === null || !isDeepStrictEqual(outline(sent), outline(topology)))
      return this.#send({ kind: 'topology', topology });
    for (const [index, group] of topology.groups.entries())
      if (!isDeepStrictEqual(group, sent.groups[index])) this.#send({ kind: 'group', group });
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.destroy();
    if (!this.#server.listening) return;
    this.#server.close();
    await once(this.#server, 'close');
    await rm(socketIn(this.#options.folder), { force: true });
  }

  #accept(client: Socket): void {
    this.update();
    this.#clients.add(client);
    client.on('error', () => undefined); // 'close' follows
    const gone = new AbortController();
    client.on('close', () => {
      this.#clients.delete(client);
      gone.abort();
    });
    let request = '';
    client.setEncoding('utf8').on('data', (text: string) => {
      request += text;
      if (request.length > REQUEST_AT_MOST) client.destroy();
      if (!text.endsWith('\n')) return;
      if (request.trim() === '') client.write(lineOf({ kind: 'topology', topology: this.#sent! }));
      else void this.#answer(client, request, gone.signal);
      request = '';
    });
    client.write(lineOf({ kind: 'topology', topology: this.#sent! }));
  }

  async #answer(client: Socket, request: string, signal: AbortSignal): Promise<void> {
    const error = await this.#options.carryOut(request, signal).then(() => null, toReport);
    client.write(lineOf({ kind: 'answer', error }));
  }

  #send(content: Content): void {
    const line = lineOf(content);
    for (const client of this.#clients) {
      client.write(line);
      // The client loses nothing: it gets the whole topology when it reconnects.
      if (client.writableLength > WAITING_AT_MOST) client.destroy();
    }
  }
}

const lineOf = (content: Content): string =>
  `${JSON.stringify({ version: TOPOLOGY_LINE.version, at: Date.now(), ...content })}\n`;

/** The parts of a topology that a `group` line can't update. */
const outline = ({ groups, ...rest }: Topology): object => ({
  ...rest,
  groups: groups.map(({ name }) => name),
});
