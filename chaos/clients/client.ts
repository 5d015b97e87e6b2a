/** The handle by which driver.ts controls a client process. */
import { spawn, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from '../../test/support/built.ts';
import type { Place } from '../machines/network.ts';
import type { ClientMessage, ClientCommand, ClientHistory } from './protocol.ts';

export class ChaosClient {
  readonly name: string;
  readonly #child: ChildProcess;
  #acks = 0;
  #history: ((history: ClientHistory) => void) | undefined;
  #failed: ((error: Error) => void) | undefined;

  constructor(place: Place) {
    const { name } = place;
    this.name = name;
    const [file, ...args] = place.command([
      process.execPath,
      join(ROOT, 'chaos', 'clients', 'main.ts'),
    ]);
    this.#child = spawn(file, args, { stdio: ['ignore', 'inherit', 'inherit', 'ipc'], cwd: ROOT });
    this.#child.on('message', (news: ClientMessage) => {
      if (news.kind === 'count') this.#acks = news.acks;
      else this.#history?.(news.history);
    });
    this.#child.on('error', (error) => this.#failed?.(error));
    this.#child.on('exit', () => this.#failed?.(new Error(`client ${name} ended by itself`)));
  }

  /** Acknowledged commits since the start, according to the client's last message. */
  get acks(): number {
    return this.#acks;
  }

  start(order: Omit<ClientCommand & { kind: 'start' }, 'kind'>): void {
    this.#acks = 0;
    this.#tell({ kind: 'start', ...order });
  }

  stop(): Promise<ClientHistory> {
    return new Promise((resolve, reject) => {
      this.#history = resolve;
      this.#failed = reject;
      this.#tell({ kind: 'stop' });
    });
  }

  #tell(order: ClientCommand): void {
    if (!this.#child.connected) throw new Error(`client ${this.name} has ended`);
    this.#child.send(order);
  }
}
