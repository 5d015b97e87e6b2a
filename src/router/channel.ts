/** The calls between a router's supervisor and one of its workers, over Node's IPC channel. */
import type { ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import type { StoredConfig } from '../contract/router.ts';
import { PgorbitError, toReport, type ErrorReport } from '../system/errors.ts';
import type { OwnProcess } from '../wire/cancel.ts';
import type { Table } from './admin-tables.ts';
import type { Endpoint } from './session/backends.ts';
import type { FormerWorkerCalls } from './compat.ts';
import type { PortHandle } from './port.ts';

/** The environment variable with the process from which a new supervisor takes its ports, as JSON. */
export const PREDECESSOR = 'PGORBIT_PREDECESSOR';

export interface WorkerStart {
  config: StoredConfig;
  /** The agent's topology feed, as the worker reaches it. */
  feed: string;
  /** This worker's share of `config.connections`. */
  connections: number;
  paused: boolean;
}

export type WorkerCalls = FormerWorkerCalls & {
  /** A worker that returns nothing knows neither borrow() nor giveBack(). */
  start(start: WorkerStart): { borrows: true; takesRoots?: true } | undefined;
  /** Makes the worker accept the clients of a port itself. It confirms this with keep(). */
  borrow(port: { endpoint: Endpoint; loan: number }, handle: PortHandle): Promise<void>;
  /** Closes the worker's descriptors of all ports. */
  giveBack(nothing: null): void;
  accept(endpoint: Endpoint, socket: Socket): void;
  /** Gives a worker the settings that can change while clients are connected. */
  configure(config: StoredConfig): void;
  /** @param key in base64 */
  cancel(key: string): Promise<void>;
  cancelOwn(own: OwnProcess): Promise<boolean>;
  show(table: string): Table;
  /** Returns true once no server connection is in use, or false if resume() is called first. */
  pause(nothing: null): Promise<boolean>;
  resume(nothing: null): void;
  /** Terminates the sessions, giving transactions `drainMs` to finish, and exits. */
  stop(drainMs: number): Promise<void>;
};

/** The calls that a worker makes to the supervisor, because they involve all workers. */
export type SupervisorCalls = {
  /** Counts a new client. Returns false if the endpoint has reached its limit of clients. */
  enter(endpoint: Endpoint): boolean;
  /** Likewise for another limit. */
  enterUnder(limit: { key: string; limit: number }): boolean;
  /** @param key an endpoint, or that of enterUnder() */
  leave(key: string): void;
  /** Gives the supervisor a descriptor of a borrowed port, for Port.pause(). */
  keep(loan: number, spare: PortHandle): void;
  cancel(key: string): Promise<void>;
  cancelOwn(own: OwnProcess): Promise<boolean>;
  show(table: string): Promise<Table>;
  pause(nothing: null): Promise<boolean>;
  resume(nothing: null): Promise<void>;
  reload(nothing: null): Promise<void>;
};

type Calls = Record<string, (argument: never, socket: never) => unknown>;
type Call = { id: number; name: string; argument: unknown };
type Answer = { id: number; result?: unknown; error?: ErrorReport };
export type Peer = Pick<ChildProcess, 'send' | 'on' | 'connected'>;

const ENDED: ErrorReport = {
  code: 'operation-failed',
  message: 'a process of the router has ended',
};

export class Channel<Theirs extends Calls> {
  readonly #peer: Peer;
  readonly #unanswered = new Map<number, (answer: Answer) => void>();
  #lastId = 0;

  /** @param ours the functions that the other process may call */
  constructor(peer: Peer, ours: Calls) {
    this.#peer = peer;
    const handlers = new Map(Object.entries(ours));
    const answer = async ({ id, name, argument }: Call, socket: Socket): Promise<void> => {
      try {
        this.#send({ id, result: await handlers.get(name)!(argument as never, socket as never) });
      } catch (error) {
        this.#send({ id, error: toReport(error) });
      }
    };
    peer.on('message', (message: Call | Answer, socket: Socket) => {
      if ('name' in message) void answer(message, socket);
      else this.#unanswered.get(message.id)?.(message);
    });
    // Node does not emit 'disconnect' while a socket is being passed to the other process.
    for (const event of ['disconnect', 'exit', 'error'])
      peer.on(event, () => {
        for (const [id, settle] of this.#unanswered) settle({ id, error: ENDED });
      });
  }

  /**
   * @param socket the other process gets a copy of it
   * @throws the error of the call, or `operation-failed` if the other process ends
   */
  call<Name extends keyof Theirs & string>(
    name: Name,
    argument: Parameters<Theirs[Name]>[0],
    socket?: Socket | PortHandle,
  ): Promise<Awaited<ReturnType<Theirs[Name]>>> {
    return new Promise((resolve, reject) => {
      if (!this.#peer.connected) return reject(PgorbitError.fromReport(ENDED));
      const id = (this.#lastId += 1);
      this.#unanswered.set(id, ({ result, error }) => {
        this.#unanswered.delete(id);
        if (error === undefined) resolve(result as Awaited<ReturnType<Theirs[Name]>>);
        else reject(PgorbitError.fromReport(error));
      });
      this.#send({ id, name, argument }, socket);
    });
  }

  #send(message: Call | Answer, socket?: Socket | PortHandle): void {
    // A failure means that the other process has exited, which the constructor's listeners handle.
    this.#peer.send(message, socket as Socket | undefined, { keepOpen: true }, () => undefined);
  }
}
