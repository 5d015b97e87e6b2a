/**
 * Limits the connections to an agent's port. Callers without a certificate of the cluster share a
 * small number of short connections, so that they can't use up the agent's memory or file
 * descriptors. Callers with a certificate do not count towards that limit.
 */
import type { Socket } from 'node:net';

export interface ConnectionLimits {
  /**
   * The maximum number of connections without a certificate, including connections whose TLS
   * handshake is not complete.
   */
  strangers: number;
  /** The maximum duration of a connection without a certificate, in milliseconds. */
  strangerMs: number;
  /** The maximum number of connections of one caller with a certificate. */
  perCaller: number;
}

export const DEFAULT_LIMITS: ConnectionLimits = {
  strangers: 128,
  strangerMs: 30_000,
  perCaller: 512,
};

interface Stranger {
  address: string;
  socket: Socket;
  timer: NodeJS.Timeout;
}

export class Connections {
  readonly #limits: ConnectionLimits;
  readonly #all = new Set<Socket>();
  /** The connections without a certificate, by remote address and port, oldest first. */
  readonly #strangers = new Map<string, Stranger>();
  readonly #callers = new Map<string, number>();

  constructor(limits: ConnectionLimits) {
    this.#limits = limits;
  }

  /**
   * Counts a new connection as one without a certificate. When there are too many of them, the
   * oldest connection of the address with the most connections is closed: a flood from one machine
   * does not keep other machines from their TLS handshake.
   */
  begin(socket: Socket): void {
    const end = endOf(socket);
    const timer = setTimeout(() => socket.destroy(), this.#limits.strangerMs);
    this.#all.add(socket);
    this.#strangers.set(end, { address: socket.remoteAddress ?? '', socket, timer });
    socket.once('close', () => {
      clearTimeout(timer);
      this.#all.delete(socket);
      if (this.#strangers.get(end)?.socket === socket) this.#strangers.delete(end);
    });
    if (this.#strangers.size > this.#limits.strangers) this.#oldestOfBusiest()?.destroy();
  }

  /**
   * Counts the connection towards the limit of `caller`, who has presented a certificate.
   * @param socket the TLS socket, or the underlying TCP socket
   * @returns false when the caller has too many connections already
   */
  identify(socket: Socket, caller: string): boolean {
    const end = endOf(socket);
    clearTimeout(this.#strangers.get(end)?.timer);
    this.#strangers.delete(end);
    const count = this.#callers.get(caller) ?? 0;
    if (count >= this.#limits.perCaller) return false;
    this.#callers.set(caller, count + 1);
    socket.once('close', () => {
      const left = (this.#callers.get(caller) ?? 1) - 1;
      if (left === 0) this.#callers.delete(caller);
      else this.#callers.set(caller, left);
    });
    return true;
  }

  endAll(): void {
    for (const socket of this.#all) socket.destroy();
  }

  #oldestOfBusiest(): Socket | undefined {
    const byAddress = Map.groupBy(this.#strangers.values(), ({ address }) => address);
    return [...byAddress.values()].sort((a, b) => b.length - a.length)[0]?.[0]?.socket;
  }
}

/** The remote address and port, which are the same for a TLS socket and its TCP socket. */
const endOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort}`;
