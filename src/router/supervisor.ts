/**
 * Keeps a router's ports open and passes each client to a worker process, so that workers can be
 * replaced without refusing connections. The supervisor needs the agent's account to start the
 * workers. Because it has these privileges, it never reads what a client sends.
 *
 * Passing a client costs more than its login, so a single worker borrows the ports and accepts for
 * itself. Several get their clients in turn: each has a fixed share of the server connections, and
 * the kernel would give most clients to one of them.
 *
 * A coordinator's only worker may assume that no other one commits. Its old workers therefore exit
 * before the new ones get clients, and new clients wait meanwhile.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import type { Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { encodeConfig, type ProxyConfig, type SupervisorFile } from '../contract/router.ts';
import { Bell, Lifecycle, sleep } from '../system/lifecycle.ts';
import { SerialQueue } from '../system/serial-queue.ts';
import { Channel, type SupervisorCalls, type WorkerCalls } from './channel.ts';
import { addressOf, Port } from './port.ts';

export type SupervisorConfig = SupervisorFile & ProxyConfig;

interface Worker {
  child: ChildProcess;
  channel: Channel<WorkerCalls>;
  /** Aborts when the process has ended. */
  ended: AbortSignal;
  /** By endpoint, and by the keys of other limits. */
  clients: Map<string, number>;
  borrows: boolean;
  /** Whether configure() gives it new roots for the servers' certificates. */
  takesRoots: boolean;
  /** The ports that it has borrowed, by the numbers of the loans. */
  loans: Map<number, Port>;
}

/** How long the transactions of a replaced worker may continue. */
const DRAIN_MS = 30_000;
const COORDINATOR_DRAIN_MS = 10_000;
/** How long a worker may take to exit after its sessions were ended. */
const EXIT_MS = 5_000;
const RETRY_MS = 1_000;
/** How long a client waits for a worker, and the pause between two attempts. */
const WAIT_MS = 30_000;
const POLL_MS = 10;

/** Divides the server connections among the workers, omitting workers that would get none. */
function sharesOf({ connections, workers }: ProxyConfig): number[] {
  const length = Math.min(workers, connections);
  return Array.from({ length }, (_, i) => Math.floor((connections + i) / length));
}

/** A configuration without the values that can change while the workers run. */
const fixed = (config: ProxyConfig, takesRoots: boolean): object => ({
  ...config,
  ...(takesRoots &&
    config.remoteTls && { remoteTls: [config.remoteTls.cert, config.remoteTls.key] }),
  tls: null,
  ownTls: null,
  certificate: null,
  limits: null,
  idleMs: null,
  ways: null,
  isShared: null,
  hasMarks: null,
  monitoring: null,
  datanodes: null,
});

export class Supervisor {
  readonly #read: () => SupervisorConfig;
  readonly #log: (text: string) => void;
  readonly #life: Lifecycle;
  readonly #bell = new Bell();
  #config: SupervisorConfig | null = null;
  readonly #ports = new Map<string, Port>();
  /** All workers, including those that are starting or are being replaced. */
  readonly #workers = new Set<Worker>();
  /** The workers that get new clients, in the order of sharesOf(). */
  #serving: Worker[] = [];
  #turn = 0;
  #lastLoan = 0;
  #paused = false;
  /** The changes of the workers. */
  readonly #changes = new SerialQueue();

  constructor(read: () => SupervisorConfig, log: (text: string) => void) {
    this.#read = read;
    this.#log = log;
    this.#life = new Lifecycle((error, what) => log(`${what}: ${String(error)}`));
    const revive = async (): Promise<false> => {
      for (const [i, { child, ended }] of this.#serving.entries()) {
        if (!ended.aborted) continue;
        log(`worker ${child.pid} has ended with ${child.signalCode ?? child.exitCode}`);
        this.#serving[i] = await this.#start(this.#config!, sharesOf(this.#config!)[i]!);
        this.#lendPorts();
      }
      return false;
    };
    this.#life.every(RETRY_MS, 'starting a worker', () => this.#changes.run(revive), this.#bell);
  }

  /**
   * Reads the configuration. If more than the certificates, the limits of roles and databases or a
   * coordinator's view of the other nodes has changed, or with `restart`, new workers replace the current ones. After an error
   * everything continues as before.
   * @throws `port-in-use`, and `operation-failed` if a worker does not start
   */
  load({ restart = false } = {}): Promise<void> {
    return this.#changes.run(async () => {
      const config = this.#read();
      const takesRoots = this.#serving.every((worker) => worker.takesRoots);
      if (
        !restart &&
        this.#config !== null &&
        isDeepStrictEqual(fixed(this.#config, takesRoots), fixed(config, takesRoots))
      ) {
        this.#config = config;
        await this.#askAll(({ channel }) => channel.call('configure', encodeConfig(config)));
        return;
      }
      let leaving: Worker[] = [];
      try {
        // At startup, listen first, so that clients wait for the workers. On a reload, change the
        // ports only after the new workers have started.
        if (this.#config === null) await this.listenOn(config.endpoints);
        for (const share of sharesOf(config)) leaving.push(await this.#start(config, share));
        // Meanwhile new clients wait here, because the old worker may hang.
        const serving = this.#serving;
        this.#serving = [];
        await Promise.all(serving.map(recallPorts));
        this.#serving = serving;
        await this.listenOn(config.endpoints);
        if (config.kind === 'coordinator')
          await Promise.all(this.#serving.splice(0).map((one) => end(one, COORDINATOR_DRAIN_MS)));
        [this.#config, this.#serving, leaving] = [config, leaving, this.#serving];
      } catch (error) {
        await this.listenOn(this.#config?.endpoints ?? []);
        throw error;
      } finally {
        this.#lendPorts();
        for (const worker of leaving)
          this.#life.run('stopping a worker', () => end(worker, DRAIN_MS));
      }
    });
  }

  /** Closes the ports, and ends all sessions: at once, or with `drain` after their transactions. */
  async stop(drain = false): Promise<void> {
    const stopped = this.#life.stop();
    for (const { loans } of this.#workers) loans.clear();
    this.#closePorts(() => true);
    await Promise.all([...this.#workers].map((worker) => end(worker, drain ? DRAIN_MS : 0)));
    await stopped;
  }

  /** Opens these ports, and closes all others. */
  async listenOn(wanted: ProxyConfig['endpoints']): Promise<void> {
    const isUnwanted = (address: string): boolean =>
      !wanted.some((one) => addressOf(one) === address);
    for (const at of wanted) {
      this.#life.signal.throwIfAborted();
      // A port can't be open for all addresses and for a single one at the same time.
      this.#closePorts((address) => isUnwanted(address) && address.endsWith(`:${at.port}`));
      await this.#listen(at);
    }
    this.#closePorts(isUnwanted);
  }

  async #listen(at: { host: string; port: number }): Promise<void> {
    const address = addressOf(at);
    if (this.#ports.has(address)) return;
    const port = new Port(
      (socket) => this.#life.run('accepting a client', () => this.#hand(socket, address)),
      this.#log,
    );
    await port.open(at);
    this.#ports.set(address, port);
  }

  /** The supervisor goes on accepting until the worker has confirmed a loan. */
  #lendPorts(): void {
    const [worker, other] = this.#serving;
    if (!worker?.borrows || other !== undefined || worker.loans.size > 0 || !runs(worker)) return;
    for (const { endpoint, ...at } of this.#config!.endpoints) {
      const port = this.#ports.get(addressOf(at));
      if (port === undefined) continue;
      const loan = (this.#lastLoan += 1);
      worker.loans.set(loan, port);
      worker.channel.call('borrow', { endpoint, loan }, port.handle).catch((error: unknown) => {
        if (runs(worker)) this.#log(`lending a port: ${String(error)}`);
      });
    }
  }

  #closePorts(isUnwanted: (address: string) => boolean): void {
    for (const [address, port] of this.#ports) {
      if (!isUnwanted(address)) continue;
      port.close();
      this.#ports.delete(address);
    }
  }

  /**
   * A worker acknowledges a connection before it reads from it. If it exits without acknowledging,
   * the connection can therefore be passed to another worker.
   */
  async #hand(socket: Socket, address: string): Promise<void> {
    socket.on('error', () => socket.destroy());
    const until = performance.now() + WAIT_MS;
    try {
      while (this.#ports.has(address) && performance.now() < until) {
        const endpoint = this.#config?.endpoints.find(
          (one) => addressOf(one) === address,
        )?.endpoint;
        const worker = this.#serving[(this.#turn += 1) % this.#serving.length];
        try {
          if (endpoint !== undefined && worker !== undefined)
            return await worker.channel.call('accept', endpoint, socket);
        } catch (error) {
          if (runs(worker!)) throw error;
        }
        await sleep(POLL_MS);
      }
    } finally {
      socket.destroy();
    }
  }

  async #start(
    { worker: command, feed, ...config }: SupervisorConfig,
    connections: number,
  ): Promise<Worker> {
    this.#life.signal.throwIfAborted();
    const child = spawn(command[0]!, command.slice(1), {
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    const ended = new AbortController();
    const clients = new Map<string, number>();
    const loans = new Map<number, Port>();
    const channel = new Channel<WorkerCalls>(child, this.#callsOf({ clients, loans }));
    const worker: Worker = {
      child,
      channel,
      clients,
      loans,
      borrows: false,
      takesRoots: false,
      ended: ended.signal,
    };
    this.#workers.add(worker);
    for (const event of ['exit', 'error'])
      child.on(event, () => {
        ended.abort();
        this.#workers.delete(worker);
        endLoans(worker);
      });
    try {
      const start = { config: encodeConfig(config), feed, connections, paused: this.#paused };
      const abilities = await channel.call('start', start);
      worker.borrows = abilities?.borrows === true;
      worker.takesRoots = abilities?.takesRoots === true;
    } catch (error) {
      child.kill('SIGKILL');
      throw error;
    }
    child.on('exit', () => this.#bell.ring());
    return worker;
  }

  #callsOf({ clients, loans }: Pick<Worker, 'clients' | 'loans'>): SupervisorCalls {
    const enterUnder: SupervisorCalls['enterUnder'] = ({ key, limit }) => {
      let all = 0;
      for (const worker of this.#workers) all += worker.clients.get(key) ?? 0;
      if (all >= limit) return false;
      clients.set(key, (clients.get(key) ?? 0) + 1);
      return true;
    };
    return {
      keep: (loan, spare) => (loans.has(loan) ? loans.get(loan)!.pause(spare) : spare.close()),
      enter: (key) => enterUnder({ key, limit: this.#config!.clients }),
      enterUnder,
      leave: (key) => void clients.set(key, clients.get(key)! - 1),
      cancel: async (key) => {
        await this.#askAll(({ channel }) => channel.call('cancel', key));
      },
      cancelOwn: async (own) =>
        (await this.#askAll(({ channel }) => channel.call('cancelOwn', own))).includes(true),
      show: async (table) =>
        (await this.#askAll(({ channel }) => channel.call('show', table))).flat(),
      pause: async () => {
        this.#paused = true;
        return !(await this.#askAll(({ channel }) => channel.call('pause', null))).includes(false);
      },
      resume: async () => {
        this.#paused = false;
        await this.#askAll(({ channel }) => channel.call('resume', null));
      },
      reload: () => this.load(),
    };
  }

  /** Returns the answers of all workers, except those that exit meanwhile. */
  async #askAll<T>(ask: (worker: Worker) => Promise<T>): Promise<T[]> {
    const answers = [...this.#workers].map(async (worker): Promise<T[]> => {
      try {
        return [await ask(worker)];
      } catch (error) {
        if (runs(worker)) throw error;
        return [];
      }
    });
    return (await Promise.all(answers)).flat();
  }
}

const runs = ({ child, ended }: Worker): boolean => child.connected && !ended.aborted;

function endLoans({ loans }: Worker): void {
  for (const port of loans.values()) port.resume();
  loans.clear();
}

/** A worker that hangs accepts nobody, and must not hold up its replacement. */
async function recallPorts(worker: Worker): Promise<void> {
  if (worker.loans.size === 0) return;
  endLoans(worker);
  const answered = new AbortController();
  void Promise.allSettled([worker.channel.call('giveBack', null)]).then(() => answered.abort());
  await sleep(EXIT_MS, answered.signal);
}

async function end({ child, channel, ended }: Worker, drainMs: number): Promise<void> {
  // The worker exits instead of answering.
  const asked = Promise.allSettled([channel.call('stop', drainMs)]);
  await sleep(drainMs + EXIT_MS, ended);
  child.kill('SIGKILL');
  await Promise.all([asked, sleep(EXIT_MS, ended)]);
}
