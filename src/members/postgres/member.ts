/**
 * A member with a PostgreSQL server, on its host. It consists of parts that have one job each.
 * examine.ts gathers the facts from them, next-step.ts decides which step comes next, the steps in
 * steps/ use them, and runner.ts runs the loop.
 */
import type { DataDirectory } from '../../engine/data-directory.ts';
import { sleep } from '../../system/lifecycle.ts';
import { MemberBase } from '../base.ts';
import type { MemberEnvironment, Orders } from '../orders.ts';
import type { Place } from '../../common/place.ts';
import type { User } from '../storage/storage.ts';
import type { PostgresClient } from './client.ts';
import { Configurator } from './configurator.ts';
import { Connections } from './connections.ts';
import { Copies } from './copies.ts';
import { DeltaRestore } from './delta-restore.ts';
import { MemberFolder } from './folder.ts';
import type { Observation } from './observe.ts';
import { Observer } from './observer.ts';
import { OwnAccounts } from './own-accounts.ts';
import { ServerProcess } from './server-process.ts';
import { StepMemory } from './step-memory.ts';
import { Guard } from './guard.ts';
import { Suspension } from './suspension.ts';
import { WalDisk } from './wal-disk.ts';

export class Member extends MemberBase<MemberEnvironment> {
  readonly data: DataDirectory;
  readonly folder: MemberFolder;
  readonly server: ServerProcess;
  readonly connections: Connections;
  readonly configurator: Configurator;
  readonly observer: Observer;
  readonly accounts: OwnAccounts;
  readonly memory: StepMemory;
  readonly copies = new Copies(this);
  readonly delta: DeltaRestore = new DeltaRestore(this);
  readonly wal: WalDisk = new WalDisk(this);
  readonly guard: Guard = new Guard(this, () => this.suspension.look({ byWatchdog: true }));
  readonly suspension: Suspension = new Suspension(this);
  /** The server, as the member's storage sees it. */
  readonly asUser: User = {
    runs: () => this.server.postmaster !== null,
    ended: async () => {
      await this.server.postmaster?.exited;
      this.server.log.forgetExit();
    },
    expectExit: () => {
      if (this.server.postmaster !== null) this.server.noteShutdown();
    },
    isCurrent: () => this.environment.current(),
    wake: () => this.environment.wake(),
    tell: (event) => this.tell({ ...event, message: `${this.place.member}: ${event.message}` }),
  };
  #doing: string | null = null;

  constructor(place: Place, environment: MemberEnvironment, orders: Orders) {
    super(place, environment, orders);
    this.data = environment.machine.openData(environment.account, place.dataDir);
    this.folder = new MemberFolder(this);
    this.connections = new Connections(this);
    this.configurator = new Configurator(this);
    this.observer = new Observer(this);
    this.accounts = new OwnAccounts(environment.machine.clock);
    this.memory = new StepMemory(this);
    this.server = new ServerProcess(this, {
      watched: (port) => {
        this.connections.serverListensOn(port);
        this.observer.started();
      },
      crashed: () => this.observer.noteCrash(),
      exited: () => {
        this.observer.forget();
        this.configurator.forget();
        environment.wake();
      },
    });
  }

  /** What the current step is doing, in words for people; null between steps. */
  get doing(): string | null {
    return this.#doing;
  }

  /** See MemberReport.isLongStep. */
  isDoingLong = false;

  /** @param publish false if the report can wait, which saves time during an election */
  nowDoing(doing: string | null, { publish = true, isLong = false } = {}): void {
    this.#doing = doing;
    this.isDoingLong = isLong;
    if (publish) this.environment.progressed();
  }

  /** The server's last answer about its state; null if it did not answer, or does not run. */
  get observation(): Observation | null {
    return this.observer.observation;
  }

  /** The agent's own connection to this member. It stays open. */
  sql(): PostgresClient {
    return this.connections.own();
  }

  /** The time of a monotonic clock, in ms. */
  now(): number {
    return this.environment.machine.clock.now();
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleep(ms, signal, this.environment.machine.clock);
  }

  /** Stops watching the server, and leaves it running. */
  async release(): Promise<void> {
    this.suspension.stop();
    this.server.release();
    this.storage.release();
    await this.connections.close();
  }
}
