/** A connection of an agent to a simulated PostgreSQL server. */
import type { SqlTarget } from '../../src/engine/sql.ts';
import type { PostgresClient, Progress, UpstreamLook } from '../../src/members/postgres/client.ts';
import type { InForce, Observation } from '../../src/members/postgres/observe.ts';
import { PgorbitError } from '../../src/system/errors.ts';
import { parentOf } from '../world/disks.ts';
import type { ModelAgent } from './agent.ts';
import { ModelPostgres } from './postgres.ts';
import { lsnOf, timelineOf } from './wal.ts';

/** How long a statement waits for a server that is frozen or out of reach, in ms. */
const TIMEOUT_MS = 2_000;
/** The interval at which a waiting statement tries to reach the server, in milliseconds. */
const RETRY_MS = 20;

const IN_FORCE: InForce = {
  pendingRestart: [],
  former: {},
  foreign: [],
  errors: [],
  ruleErrors: [],
  limits: {},
  sessionSettings: [],
  readOnly: false,
  passwordKnown: true,
};

export class ModelSql implements PostgresClient {
  readonly #agent: ModelAgent;
  readonly #target: SqlTarget;
  /** The server with which the session is open, so that it does not need the postmaster. */
  #connected: ModelPostgres | null = null;

  constructor(agent: ModelAgent, target: SqlTarget) {
    this.#agent = agent;
    this.#target = target;
  }

  /** Returns the server after a simulated delay. @throws if the server does not answer */
  async #server(maxDelayMs = 4): Promise<ModelPostgres> {
    await this.#agent.pause(maxDelayMs);
    let server = this.#find();
    for (let waited = 0; this.#isSilent(server); waited += RETRY_MS) {
      if (waited >= TIMEOUT_MS) throw new PgorbitError('timed-out', 'the server does not answer');
      await this.#agent.pause(RETRY_MS, RETRY_MS);
      server = this.#find();
    }
    if (server?.answers) return (this.#connected = server);
    throw Object.assign(new Error('the server refuses the connection'), {
      code: server?.phase === 'recovering' ? '57P03' : 'ECONNREFUSED',
    });
  }

  #find(): ModelPostgres | undefined {
    const { host, port } = this.#target;
    const { disks } = this.#agent.world;
    const home = parentOf(host);
    const server = host.startsWith('/')
      ? disks.servers.find((one) => one.home === home && one.phase !== 'booting')
      : disks.listening(port);
    return server instanceof ModelPostgres ? server : undefined;
  }

  #isSilent(server: ModelPostgres | undefined): boolean {
    return (
      server !== undefined &&
      (server.process.frozen ||
        (server.postmasterHangs && server !== this.#connected) ||
        !this.#agent.world.network.reaches(this.#agent.host, server.host))
    );
  }

  /** Returns the server itself as the only row, so that rewind() in storage.ts finds its source. */
  async query<T extends object>(): Promise<T[]> {
    return [await this.#server()] as object[] as T[];
  }

  async close(): Promise<void> {
    // There is no state to release.
  }

  async observe(): Promise<Observation> {
    const server = await this.#server();
    const { data, receiver, inRecovery } = server;
    const stream = receiver?.stream ?? null;
    const position = inRecovery ? server.replayed : data.wal.length;
    return {
      inRecovery,
      timeline: timelineOf(data.wal),
      lsn: lsnOf(position),
      // A receiver that has just connected reports the start of its segment, which may be before
      // the replay position. Without a receiver, the flushed position is reported.
      received: inRecovery ? lsnOf(Math.max(receiver?.received ?? data.flushed, position)) : null,
      streamingFrom: receiver === null || stream === null ? null : `127.0.0.1:${receiver.port}`,
      heardMs: stream === null ? null : stream.quietFor(),
      lagMs: inRecovery ? 0 : null,
      sessions: server.sessions,
      systemIdentifier: data.systemIdentifier,
      synchronousNames: server.conf.synchronousNames,
      followers: server.streams.map((one) => ({
        name: one.name,
        replay: lsnOf(one.replayed),
        flush: one.flushed === null ? null : lsnOf(one.flushed),
        synchronous: false,
        repliedAt: String(one.repliedAt),
      })),
      retained: {},
      slots: [...data.slots].sort(),
      loadedAt: '',
      replayPaused: inRecovery && server.replay === 'paused',
      logicalSlots: [],
      release: '18.7',
      consumers: [],
      crowded: false,
      sendersUsedUp: false,
      flushed: inRecovery ? null : lsnOf(data.flushed),
      waiter: !inRecovery && server.flushing ? { pid: -server.pid, forWal: true } : null,
    };
  }

  async settingsInForce(): Promise<InForce> {
    return IN_FORCE;
  }

  async accountsAreSet(): Promise<boolean> {
    return (await this.#server(0)).data.accounts;
  }

  async setUpAccounts(): Promise<void> {
    (await this.#server(20)).data.accounts = true;
  }

  async makeSlot(name: string): Promise<void> {
    (await this.#server()).data.slots.add(name);
  }

  async renewSlot(name: string): Promise<{ from: string; to: string }> {
    const { data } = await this.#server();
    data.slots.add(name);
    return { from: lsnOf(data.oldest), to: lsnOf(data.flushed) };
  }

  async awaitTurn(): Promise<void> {
    await this.#server();
  }

  async syncSlots(wanted: readonly string[]): Promise<string[]> {
    const { data, streams } = await this.#server();
    for (const slot of data.slots) {
      if (wanted.includes(slot)) continue;
      for (const stream of streams) if (stream.slot === slot) stream.closeBySender(false);
      data.slots.delete(slot);
    }
    for (const slot of wanted) await this.makeSlot(slot);
    return [];
  }

  async checkpoint(): Promise<void> {
    await this.#server();
    await this.#server(300);
  }

  async reload(): Promise<void> {
    const server = await this.#server();
    if (server.postmasterHangs) throw new PgorbitError('timed-out', 'the postmaster hangs');
    const reload = server.reload();
    while (!reload.done && (await this.#server()) === server);
  }

  async synchronousNames(): Promise<string> {
    return (await this.#server()).conf.synchronousNames;
  }

  async upstream(): Promise<UpstreamLook> {
    const { conf, receiver, pid, world, replaysAll } = await this.#server();
    const connected = receiver !== null && world.rules.promiseCuts;
    return {
      conninfo: conf.upstream === null ? '' : String(conf.upstream),
      receivers: connected ? [pid] : [],
      waiting: !connected && replaysAll,
    };
  }

  async progress(): Promise<Progress> {
    const { data, member, receiver, replayed } = await this.#server();
    const goal = this.#agent.runners.get(member)?.member.orders.goal;
    if (!this.#agent.world.rules.catchUpTimeline && goal?.kind === 'promote')
      return {
        timeline: goal.catchUp?.timeline ?? null,
        received: lsnOf(Math.max(receiver?.received ?? 0, replayed)),
        replayed: lsnOf(replayed),
      };
    return {
      timeline: receiver === null ? null : timelineOf(data.wal),
      received: receiver === null ? null : lsnOf(receiver.received),
      replayed: lsnOf(replayed),
    };
  }

  async replayed(): Promise<string> {
    return lsnOf((await this.#server()).replayed);
  }

  async resumeReplay(): Promise<void> {
    const server = await this.#server();
    if (server.replay === 'paused') server.replay = 'normal';
  }

  async isInRecovery(): Promise<boolean> {
    return (await this.#server()).inRecovery;
  }

  async hasTablespacesOutside(): Promise<boolean> {
    return false;
  }

  async dataBytes(): Promise<number> {
    return (await this.#server()).data.wal.length;
  }

  async commitNothing(): Promise<void> {
    await this.#server();
  }

  async endConflicts(): Promise<number[]> {
    const server = await this.#server();
    const waits = server.pausedUntil > server.world.clock.now;
    server.pausedUntil = 0;
    return waits ? [server.pid] : [];
  }

  async promote(): Promise<void> {
    (await this.#server()).promote();
  }
}
