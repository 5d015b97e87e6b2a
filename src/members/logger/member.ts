/**
 * A logger (a member that stores only WAL) on its host: its folder, its process, and the control
 * connection to the process. The next step is decided in next-step.ts, and the loop is in
 * runner.ts.
 */
import { join } from 'node:path';
import { PgorbitError } from '../../system/errors.ts';
import type { LoggerStatus } from '../../wal/logger/logger.ts';
import { MemberBase, newMarker } from '../base.ts';
import { remoteTlsTo, type MemberEnvironment, type Orders } from '../orders.ts';
import { holdingOf, type Place } from '../../common/place.ts';
import { requireSource } from '../require-source.ts';
import type { Endpoint } from '../../model/record.ts';
import type { MemberReport } from '../../model/report.ts';
import type { Facts, Step } from './next-step.ts';
import type { LoggerProcess } from './process.ts';
import { compareSettings, loggerFile, tunablesOf, verifierOf } from './settings.ts';
import type { LoggerFile } from '../../contract/logger.ts';
import { ifRuntimeDamaged } from '../postgres/runtime.ts';
import type { LoggerRequests } from '../machine.ts';

export type LoggerEnvironment = Pick<
  MemberEnvironment,
  'machine' | 'account' | 'volume' | 'secrets' | 'log' | 'tell' | 'current' | 'wake'
>;

/**
 * Timeout of a request for the logger's status. A logger that does not answer may be waiting for
 * its disk, and is asked again in the next round.
 */
const STATUS_MS = 2_000;

const demandsOf = (orders: Orders): string =>
  JSON.stringify([remoteTlsTo(orders, orders.goal.kind === 'follow' ? orders.goal.upstream : {})]);

export class LoggerMember extends MemberBase<LoggerEnvironment> {
  process: LoggerProcess | null = null;
  status: LoggerStatus | null = null;
  promised: MemberReport['promised'] = null;
  /**
   * The oldest WAL positions that other members and the archive still need, as the agent last
   * determined them; null if unknown.
   */
  holds: string[] | null = null;
  /** When the process was started or adopted, according to the machine's clock. */
  since = 0;
  /** True if the process is being stopped, or was stopped: its exit is then expected. */
  stopping = false;
  /** True once commits can do without this logger, so that an outdated process may restart. */
  spared = false;
  readonly #client: LoggerRequests;
  readonly #quick: LoggerRequests;
  /** The configuration that the process runs with. */
  #running: LoggerFile | null = null;
  /**
   * The TLS settings for the upstream that were last sent to the process, as JSON; null if this
   * agent has sent none.
   */
  #demanded: string | null = null;
  /** The value of `holds` that was last sent to the process, as JSON. */
  #told: string | null = null;

  constructor(place: Place, environment: LoggerEnvironment, orders: Orders) {
    super(place, environment, orders);
    this.#client = environment.machine.connectLogger(this.#control);
    this.#quick = environment.machine.connectLogger(this.#control, STATUS_MS);
  }

  get #control(): string {
    return join(this.place.socketDir, 'logger');
  }
  get #file(): string {
    return join(this.place.homeDir, 'logger.json');
  }

  // ------------------------------------------------------------------ observing

  /** Takes over a logger that an earlier agent left running. */
  async adopt(): Promise<void> {
    if (this.process !== null) return;
    const { account, machine } = this.environment;
    const found = await machine.adoptLogger(this.place.dataDir, account);
    if (found === null) return;
    this.#running = await machine.readLoggerFile(this.#file);
    this.#watch(found);
  }

  async examine(): Promise<Facts> {
    const { place, orders } = this;
    const { account, machine } = this.environment;
    await this.adopt();
    const holding = await holdingOf(place, machine);
    const process = await this.#look();
    const data =
      holding.kind === 'data'
        ? {
            incarnation: holding.marker.incarnation,
            empty:
              process === 'none' && !(await machine.lookAtLogger(place.dataDir, account)).begun,
          }
        : null;
    const runtime = await machine.readRuntime(place.homeDir).catch(ifRuntimeDamaged(orders.record));
    const demands = demandsOf(orders);
    const upstream =
      (this.#demanded ?? demands) === demands ? (this.status?.upstream ?? null) : null;
    return {
      data,
      debris: holding.kind === 'debris',
      aside: orders.goal.kind === 'remove' && (await this.storage.hasAside()),
      process,
      startedFor: data !== null && runtime.incarnation === data.incarnation ? runtime.restarts : 0,
      settings: this.#settings(),
      promisedTerm: this.status?.term ?? 0,
      answeredTerm: this.promised?.term ?? 0,
      current: this.environment.current(),
      following:
        upstream === null || upstream.state === 'stopped'
          ? null
          : {
              host: upstream.host,
              port: upstream.port,
              slot: upstream.slot,
              name: upstream.applicationName,
              term: upstream.term,
            },
    };
  }

  /** Whether the process lacks settings that it can adopt while it runs, such as a certificate. */
  get needsReload(): boolean {
    return this.process !== null && this.#settings() === 'tune';
  }

  #settings(): Facts['settings'] {
    if (this.process?.outdated === true) return this.spared ? 'restart' : 'same';
    return this.#running === null
      ? 'restart'
      : compareSettings(this.#running, this.#wanted(this.#running));
  }

  async #look(): Promise<Facts['process']> {
    const process = this.process;
    if (process === null) return 'none';
    if (this.stopping) return 'stopping';
    try {
      const status = await this.#quick.status();
      if (this.process !== process) return 'none';
      this.status = status;
      await this.#tellHolds();
      return 'ready';
    } catch (error) {
      this.environment.log.debug({ err: error }, 'the logger does not answer');
      this.status = null;
      return this.process === null ? 'none' : 'starting';
    }
  }

  /**
   * Sends `holds` to the process if it has changed. A process that has just started has no holds,
   * and purges nothing until it gets them.
   */
  async #tellHolds(): Promise<void> {
    const text = JSON.stringify(this.holds);
    if (text === this.#told) return;
    await this.#quick.holds(this.holds);
    this.#told = text;
  }

  /** @param paths the paths as seen by the logger's operating-system user */
  #wanted(paths: { dir: string; control: string }): LoggerFile {
    const { cluster, group, member } = this.place;
    return loggerFile(
      { dir: paths.dir, control: paths.control },
      this.orders.record,
      this.orders.spec.logger,
      verifierOf(this.environment.secrets.replication, `${cluster}/${group}/${member}`),
      this.orders.tls,
    );
  }

  // ------------------------------------------------------------------ acting

  /** Carries out one step. Every step can be repeated safely. */
  async take(step: Step): Promise<void> {
    switch (step.do) {
      case 'nothing':
        return;
      case 'make-folder':
        return await this.#makeFolder();
      case 'set-aside':
        await requireSource(this.orders, (upstream) => this.#listens(upstream));
        return await this.storage.setAside(this.orders.record.kept);
      case 'start':
        return await this.#start();
      case 'stop':
        return await this.stop();
      case 'tune':
        return await this.#tune();
      case 'follow':
        return await this.#follow();
      case 'promise':
        return await this.#promise();
      case 'remove':
        return await this.#remove();
    }
  }

  #listens({ address, port }: Endpoint): Promise<boolean> {
    return new Promise((resolve) => {
      this.environment.machine.knock(address, port, STATUS_MS, (failure) => resolve(!failure));
    });
  }

  async #makeFolder(): Promise<void> {
    await this.storage.create(newMarker(this, this.orders.record.incarnation, this.orders.term));
  }

  async #start(): Promise<void> {
    const { place, orders } = this;
    const { machine, volume } = this.environment;
    const holding = await holdingOf(place, machine);
    if (holding.kind !== 'data')
      throw new PgorbitError('internal', `${place.member} has no folder to start in`);
    const { user } = this.environment.account;
    await machine.makeHome(place, user);
    await volume.makeData(place.dir);
    const file = this.#wanted({
      dir: await machine.reach(place.dataDir, user),
      control: join(await machine.reach(place.socketDir, user), 'logger'),
    });
    await machine.writeLoggerFile(this.#file, file, user);
    await machine.writeRuntime(place.homeDir, {
      restarts: orders.record.restarts,
      incarnation: holding.marker.incarnation,
    });
    const process = await machine.startLogger({
      configFile: join(await machine.reach(place.homeDir, user), 'logger.json'),
      control: this.#control,
      logFile: place.logFile,
      user,
      cgroup: await machine.openCgroup(place.cgroupOf(place.member)),
    });
    this.#running = file;
    this.#watch(process);
  }

  async #tune(): Promise<void> {
    const running = this.#running;
    if (running === null) throw new PgorbitError('internal', `${this.place.member} does not run`);
    await this.#client.configure(tunablesOf(this.orders.spec.logger));
    const file = this.#wanted(running);
    const { account, machine } = this.environment;
    await machine.writeLoggerFile(this.#file, file, account.user);
    this.#running = file;
  }

  async #follow(): Promise<void> {
    const { goal, term } = this.orders;
    if (goal.kind !== 'follow')
      throw new PgorbitError('internal', `${this.place.member} has nobody to follow`);
    const { user, password } = this.environment.secrets.replication;
    await this.#client.follow({
      host: goal.upstream.address,
      port: goal.upstream.port,
      user,
      password,
      applicationName: goal.name,
      slot: goal.slot,
      term,
      remoteTls: remoteTlsTo(this.orders, goal.upstream),
    });
    this.#demanded = demandsOf(this.orders);
  }

  async #promise(): Promise<void> {
    const { term, record } = this.orders;
    const answer = await this.#client.promise(term);
    if (answer.flushed === null && record.joined) {
      throw new PgorbitError(
        'unsafe',
        `${this.place.member} has lost the WAL that it acknowledged: its promise must not count`,
        { hint: 'it starts again as soon as there is a primary' },
      );
    }
    this.promised = { term: answer.term, timeline: answer.timeline, lsn: answer.flushed ?? '0/0' };
  }

  /** Stops the process, whichever agent has started it. */
  async stop(): Promise<void> {
    if (this.process === null) return;
    this.stopping = true;
    const { process } = this;
    await this.environment.machine.stopLogger(process);
    this.#gone(process);
  }

  async #remove(): Promise<void> {
    await this.storage.remove();
    await this.environment.machine.removeHome(this.place);
  }

  /**
   * Called when the logger streams: deletes the WAL of earlier incarnations, which is not needed
   * any more.
   */
  async settle(): Promise<void> {
    await this.storage.dropAside();
  }

  /** Stops watching the process, which keeps running. */
  release(): void {
    this.process?.release();
    this.process = null;
  }

  #watch(process: LoggerProcess): void {
    this.process = process;
    this.stopping = false;
    this.since = this.environment.machine.clock.now();
    void process.exited.then(() => this.#gone(process));
  }

  #gone(process: LoggerProcess): void {
    if (this.process !== process) return;
    process.release();
    this.process = null;
    this.status = null;
    // A restart discards an incomplete WAL record even if part of it was flushed, so the position
    // may decrease. The promised position must therefore be read again.
    this.promised = null;
    this.#running = null;
    this.#told = null;
    this.environment.wake();
  }
}
