/**
 * A port of a router. The supervisor opens it, and may lend it to a worker, which then accepts the
 * clients itself. The supervisor always has a descriptor of it, so that no client is refused.
 */
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { errnoOf, PgorbitError } from '../system/errors.ts';
import { hostPort } from '../system/host-port.ts';

/** A descriptor of a listening socket, as Node passes it between processes. It accepts nobody. */
export interface PortHandle {
  close(): void;
}

/** The listen() backlog. The kernel may limit it further. */
export const BACKLOG = 4096;

export const addressOf = ({ host, port }: { host: string; port: number }): string =>
  `${host}:${port}`;

export class Port {
  readonly #accept: (socket: Socket) => void;
  readonly #log: (text: string) => void;
  /** Null while only a worker accepts. */
  #server: Server | null = null;
  #spare: PortHandle | null = null;

  constructor(accept: (socket: Socket) => void, log: (text: string) => void) {
    this.#accept = accept;
    this.#log = log;
  }

  /** @throws `port-in-use`, `operation-failed` */
  async open(at: { host: string; port: number }): Promise<void> {
    try {
      await once(this.#newServer().listen({ ...at, backlog: BACKLOG }), 'listening');
    } catch (cause) {
      throw new PgorbitError(
        errnoOf(cause) === 'EADDRINUSE' ? 'port-in-use' : 'operation-failed',
        `the router can't listen on ${hostPort(at.host, at.port)}: ${(cause as Error).message}`,
        { hint: 'give the router another port in the manifest', cause },
      );
    }
  }

  /** A process that got the whole Server would listen with Node's short default backlog. */
  get handle(): PortHandle {
    return this.#spare ?? (Reflect.get(this.#server!, '_handle') as PortHandle);
  }

  /**
   * Stops accepting. Node can do that only by closing its descriptor.
   * @param spare another descriptor of this port, which keeps it open
   */
  pause(spare: PortHandle): void {
    this.close();
    this.#spare = spare;
  }

  resume(): void {
    if (this.#spare !== null) this.#newServer().listen(this.#spare, BACKLOG);
    this.#spare = null;
  }

  close(): void {
    (this.#server ?? this.#spare)?.close();
    this.#server = this.#spare = null;
  }

  #newServer(): Server {
    const server = createServer({ pauseOnConnect: true }, this.#accept);
    server.once('listening', () =>
      server.on('error', (error) => this.#log(`accepting a client: ${error.message}`)),
    );
    return (this.#server = server);
  }
}
