/**
 * Runs a router, a coordinator or a PgBouncer of one group on this host. Its process keeps running
 * when the agent exits, and the next agent finds it by its folder.
 */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { PGBOUNCER } from '../../contract/proxies.ts';
import { chmod, mkdir } from '../../system/paths/fs.ts';
import type { PgBouncerState, ProxyConfig } from '../../contract/router.ts';
import type { RouterReport } from '../../model/report.ts';
import { ADMIN_DATABASE, AGENT_APPLICATION, CHECK_APPLICATION } from '../../router/index.ts';
import type { Companion } from '../../system/companion.ts';
import { exists } from '../../system/durable.ts';
import {
  isOutOfDescriptors,
  PgorbitError,
  toReport,
  type ErrorReport,
} from '../../system/errors.ts';
import type { EventDraft } from '../../system/event.ts';
import { removeTree } from '../../system/files.ts';
import { agentDir } from '../../system/home.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import { rotateLog } from '../../system/rotate.ts';
import { ClientConnection } from '../../wire/client.ts';
import { queryWithin } from '../../wire/rows.ts';
import { Detour } from '../pgbouncer/detour.ts';
import { CHECK_DATABASE, DETOUR_DATABASE } from '../pgbouncer/files.ts';
import { readState } from '../pgbouncer/state.ts';
import { OwnCertificate } from './own-certificate.ts';
import {
  adoptRouter,
  drainRouter,
  logFile,
  reloadRouter,
  startRouter,
  stopRouter,
  type RouterPlace,
} from './process.ts';
import { isSupervisor } from './compat.ts';
import { Supervised } from '../supervised.ts';

/** `dir` is in routersDir(). */
export interface RouterRunnerOptions extends RouterPlace {
  group: string;
  host: string;
  /** The host's address in the manifest, for which the router has its certificate. */
  address?: () => string | undefined;
  /** See tenureOf(). Undefined until the agent has a status. */
  tenure: () => string | undefined;
  /** Whether the group is on a standby site, and so has no primary. */
  isStandbySite?: () => boolean;
  /** Called when a login that has passed changes the report. */
  onNews: () => void;
  tell: (event: EventDraft) => void;
  log: Log;
}

/** The folder of the routers. It is inside the agent's folder, so that both are deleted together. */
export const routersDir = (home: string, cluster: string, host: string): string =>
  join(agentDir(home, cluster, host), 'router');

/** The pause between rounds. A new configuration or the process's exit wakes the loop at once. */
const LOOK_MS = 5_000;
/** The pause between rounds while clients can't connect. */
const WAITING_MS = 200;
const LOGIN_MS = 3_000;
const SUPERVISOR_MS = 10_000;

export class RouterRunner {
  readonly certificate: OwnCertificate;
  readonly #options: RouterRunnerOptions;
  readonly #bell = new Bell();
  readonly #detour = new Detour();
  /**
   * The configuration that the router is to have; null if this host is to have no router of the
   * group; undefined until the agent knows.
   */
  #wanted: ProxyConfig | null | undefined;
  /** The revisions of the cluster's document from which `#wanted` and `#config` come. */
  #wantedRevision = 0;
  #revision = 0;
  readonly #own: Supervised = new Supervised(() => {
    this.#failed(new Error('the process of the router has ended'));
    this.#bell.ring();
  });
  /** The configuration that the process has; null if that is not known. */
  #config: ProxyConfig | null = null;
  /** The ports of the last configuration that a process has taken. */
  #ports: number[] | null = null;
  #error: ErrorReport | null = null;
  /** The last process through which a login has passed. */
  #checked: Companion | null = null;
  /** The tenure in which the last login ran; undefined if a later error has another cause. */
  #tenure: string | undefined;
  /** Whether nothing of a router is left here, and none is wanted. */
  #gone = false;
  #restarts = false;
  /** What PgBouncer's supervisor has said at the last check. */
  #pgBouncer: PgBouncerState | null = null;
  /** Since when PgBouncer's check has failed, while its supervisor has reported nothing. */
  #failingSince: number | null = null;

  constructor(options: RouterRunnerOptions) {
    this.#options = options;
    this.certificate = new OwnCertificate(options.dir);
  }

  start(life: Lifecycle): void {
    life.run(`the router of ${this.#options.group}`, async (signal) => {
      while (!signal.aborted) {
        if (this.#wanted !== undefined) await this.#round(this.#wanted, this.#wantedRevision);
        const pause = this.#error === null ? LOOK_MS : WAITING_MS;
        await this.#bell.wait(this.#gone ? Infinity : pause, signal);
      }
      this.#own.process?.release();
    });
  }

  obey(config: ProxyConfig | null, revision: number): void {
    [this.#wanted, this.#wantedRevision] = [config, revision];
    if (config !== null) this.#gone = false;
    this.#bell.ring();
  }

  /** Called when the agent has a new status. Repeats a login that belongs to an earlier tenure. */
  noteStatus(): void {
    if (this.#error === null && this.#tenure !== this.#options.tenure()) this.#bell.ring();
  }

  /** Has the next round stop the process, and start another one at once. */
  restart(): void {
    this.#restarts = true;
    this.#bell.ring();
  }

  outdated(): string | null {
    const isCurrent = (this.#config !== null && !this.#isUnchecked) || this.#error !== null;
    return this.#wanted === null || isCurrent ? null : `the router of ${this.#options.group}`;
  }

  /** Names the router while its process has not loaded the wanted configuration. */
  pendingReload(): string | null {
    const wanted = this.#wanted && this.certificate.addTo(this.#wanted);
    const isLoaded = this.#own.process === null || isDeepStrictEqual(this.#config, wanted);
    return isLoaded ? null : `the router of ${this.#options.group}`;
  }

  /** Lets the router's transactions end, after which it exits. The Lifecycle must have ended. */
  async drain(timeoutMs: number, signal: AbortSignal): Promise<void> {
    this.#error = { code: 'operation-failed', message: 'its host is stopping' };
    this.#tenure = undefined;
    if (this.#own.process !== null) await drainRouter(this.#own.process, timeoutMs, signal);
  }

  /** Stops the process. The Lifecycle must have ended. */
  async halt(): Promise<void> {
    // An agent that has not caught up with the cluster has not adopted its router.
    if (await exists(this.#options.dir)) this.#own.process ??= await adoptRouter(this.#options);
    await stopRouter(this.#options.dir, this.#own.process);
  }

  /** Null if this host is to have no router of the group. */
  report(): RouterReport | null {
    const { group } = this.#options;
    if (this.#wanted == null) return null;
    const ports = this.#ports === null ? {} : { ports: this.#ports };
    const serving =
      this.#wanted.kind === 'pgbouncer' ? this.#pgBouncer?.process : this.#own.process?.id;
    const { lockedRoles, version, isFull } = this.#pgBouncer ?? {};
    const unchecked = this.#isUnchecked && { unchecked: true as const };
    return {
      group,
      pid: serving?.pid ?? null,
      ...ports,
      revision: this.#revision,
      error: this.#error,
      ...unchecked,
      ...(this.#tenure !== undefined && { tenure: this.#tenure }),
      ...(lockedRoles && { lockedRoles }),
      ...(version !== undefined && { version }),
      ...(isFull && { isFull }),
    };
  }

  /** Whether the process runs, and no login through it has passed or failed yet. */
  get #isUnchecked(): boolean {
    const { process } = this.#own;
    return process !== null && process !== this.#checked && this.#error === null;
  }

  async #round(ordered: ProxyConfig | null, revision: number): Promise<void> {
    const { dir } = this.#options;
    try {
      await this.certificate.read(ordered?.certificate);
      const wanted = ordered && this.certificate.addTo(ordered);
      if (this.#own.process === null && (await exists(dir))) {
        const found = await adoptRouter(this.#options);
        if (found !== null) this.#watch(found, null);
      }
      if (this.#restarts) {
        [this.#restarts, this.#own.notBefore] = [false, 0];
        if (this.#own.process !== null) await this.#change(this.#own.process, null);
      }
      if (
        this.#own.process !== null &&
        (wanted === null || !isDeepStrictEqual(this.#config, wanted))
      ) {
        if (wanted !== null && !this.#own.isDue) return;
        await this.#change(this.#own.process, wanted);
      }
      if (wanted === null) {
        await stopRouter(dir, null);
        await removeTree(dir);
        this.#error = this.#ports = this.#pgBouncer = this.#failingSince = null;
        // Other orders may have arrived during this round.
        this.#gone = this.#wanted === null;
      } else if (this.#own.process === null && this.#own.isDue) {
        // The router's operating-system user must be able to traverse this folder.
        await mkdir(dir, { recursive: true });
        await chmod(dir, 0o711);
        if (await exists(logFile(dir))) await rotateLog(logFile(dir));
        this.#watch(await startRouter(this.#options, wanted), wanted);
      }
      this.#ports = this.#config?.endpoints.map(({ port }) => port) ?? this.#ports;
      if (wanted === null || this.#own.process === null) return;
      this.#revision = revision;
      await this.#logIn(wanted);
    } catch (error) {
      this.#failed(error);
    }
  }

  /** Logs in with the router's own account; null if no router runs, or it has no port. */
  async connect(
    database: string,
    signal?: AbortSignal,
    config = this.#config,
    applicationName = AGENT_APPLICATION,
  ): Promise<ClientConnection | null> {
    const first = config?.endpoints[0];
    if (config === null || first === undefined || this.#own.process === null) return null;
    const isPgBouncer = config.kind === 'pgbouncer';
    return ClientConnection.connect(
      {
        host: this.#options.address?.() ?? first.host,
        port: first.port,
        ...config.account,
        applicationName,
        minor: isPgBouncer ? 0 : undefined,
        parameters: { database: isPgBouncer && database === ADMIN_DATABASE ? PGBOUNCER : database },
        // The address is this machine's, and SCRAM proves who answers.
        remoteTls: config.ownTls ? { rejectUnauthorized: false } : (config.remoteTls ?? undefined),
        timeoutMs: LOGIN_MS,
      },
      signal,
    );
  }

  connectAs(account: ProxyConfig['account'], database: string): Promise<ClientConnection | null> {
    return this.connect(database, undefined, this.#config && { ...this.#config, account });
  }

  /** Logs in like a client, because a running router may still be unable to reach a server. */
  async #logIn(config: ProxyConfig): Promise<void> {
    const { process } = this.#own;
    const tenure = this.#options.tenure();
    let failure: ErrorReport | null = null;
    try {
      if (config.kind === 'pgbouncer') await this.#checkPgBouncer(config);
      else {
        const readsOnly = this.#options.isStandbySite?.() === true;
        const endpoints = config.endpoints.filter(
          ({ endpoint }) => !readsOnly || endpoint === 'read',
        );
        (
          await this.connect('postgres', undefined, { ...config, endpoints }, CHECK_APPLICATION)
        )?.destroy();
      }
    } catch (error) {
      if (isOutOfDescriptors(error)) return;
      failure = toReport(error);
    }
    // The result says nothing about another process or primary, so the login is repeated at once.
    if (process !== this.#own.process || tenure !== this.#options.tenure())
      return this.#bell.ring();
    const before = this.report();
    // Not earlier: a router that keeps logins waiting would look healthy during each attempt.
    [this.#error, this.#tenure] = [failure, tenure];
    if (failure === null) this.#checked = process;
    if (failure === null && !isDeepStrictEqual(before, this.report())) this.#options.onNews();
  }

  /** PgBouncer completes a login without a server, so the check needs a query. */
  async #checkPgBouncer(config: ProxyConfig): Promise<void> {
    this.#pgBouncer = await readState(this.#options.dir);
    const { error } = this.#pgBouncer;
    const failingSince = this.#failingSince ?? performance.now();
    this.#failingSince = null;
    if (error !== null) throw PgorbitError.fromReport(error);
    // A supervisor that has not noticed the failures hangs. The next round replaces it.
    if (performance.now() - failingSince > SUPERVISOR_MS) this.#config = null;
    else this.#failingSince = failingSince;
    const connect = async (database: string): Promise<ClientConnection> => {
      const connection = await this.connect(database, undefined, config, CHECK_APPLICATION);
      if (connection === null) throw new PgorbitError('operation-failed', 'it does not run');
      return connection;
    };
    const inPostgres = async (): Promise<boolean> => {
      const connection = await connect(CHECK_DATABASE);
      const sql = 'select pg_catalog.pg_is_in_recovery() as recovers';
      const [row] = await queryWithin(connection, sql, LOGIN_MS).finally(() => connection.end());
      return row?.['recovers'] === 'f';
    };
    if (!(await this.#detour.isPrimary(inPostgres, () => connect(DETOUR_DATABASE), LOGIN_MS)))
      throw new PgorbitError('operation-failed', 'it leads to a server that is not the primary');
    this.#failingSince = null;
  }

  /** Applies a new configuration, with the router's ports open, or stops the router. */
  async #change(process: Companion, wanted: ProxyConfig | null): Promise<void> {
    this.#config = null;
    if (
      wanted !== null &&
      wanted.kind !== 'pgbouncer' &&
      isSupervisor(this.#options.dir, process)
    ) {
      await reloadRouter(this.#options, wanted, process);
      this.#config = wanted;
      this.#own.failures = 0;
      return;
    }
    this.#own.process = null;
    process.release();
    if (wanted === null) await stopRouter(this.#options.dir, process);
    else this.#watch(await startRouter(this.#options, wanted, process.id), wanted);
  }

  #watch(process: Companion, config: ProxyConfig | null): void {
    this.#own.watch(process);
    this.#config = config;
  }

  #failed(error: unknown): void {
    const { group, host, tell, log } = this.#options;
    log.warn({ err: error }, 'the router does not run');
    [this.#error, this.#tenure] = [toReport(error), undefined];
    this.#own.delay();
    // Report only the second failure: after a single one, the automatic restart is enough.
    if (this.#own.failures === 2)
      tell({
        level: 'error',
        kind: 'router-failed',
        group,
        message: `${this.#wanted?.kind === 'pgbouncer' ? 'PgBouncer' : 'the router'} on ${host} does not run: ${this.#error.message}`,
      });
  }
}
