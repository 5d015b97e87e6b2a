/** One process of PgBouncer, its files, and the commands of its database `pgbouncer`. */
import { isAbsolute, join } from 'node:path';
import { PGBOUNCER } from '../../contract/proxies.ts';
import type { PgBouncerConfig } from '../../contract/router.ts';
import { versionIn } from '../../engine/pgbouncer.ts';
import { pgBouncerWord } from '../../engine/pgbouncer-rules.ts';
import type { LockedRole } from '../../model/report.ts';
import { adoptCompanion } from '../../system/companion.ts';
import { log } from '../../system/companion-log.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { readTail } from '../../system/files.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { OsUser } from '../../system/os-user.ts';
import { fstatSync } from '../../system/paths/fs.ts';
import { pathOf } from '../../system/paths/held.ts';
import {
  allPids,
  belongsTo,
  commandOf,
  identify,
  isAlive,
  sendSignal,
  type ProcessId,
} from '../../system/proc.ts';
import { reach } from '../../system/reach.ts';
import { until } from '../../system/wait.ts';
import { launch, type WatchedProcess } from '../../system/watched-process.ts';
import { ClientConnection, UpstreamError } from '../../wire/client.ts';
import { queryWithin, type TextRow } from '../../wire/rows.ts';
import { pausedDatabases } from './compat.ts';
import type { Room } from './decisions.ts';
import { filesOf, INI, isOfCheck, settingIn, USERS, type Target } from './files.ts';
import { formerClients, haveLoggedIn, type FormerClients } from './former-clients.ts';
import { IdleConnections } from './idle-connections.ts';
import { Pools } from './pools.ts';
import type { Catalog } from './probe.ts';
import { kill, writeState } from './state.ts';
import { locksIn, reusedNames, sortOut, SUPERVISOR, userList, usersIn } from './users.ts';

const STDERR = 2;
/** Under a storm of logins, PgBouncer needs seconds for an answer. */
const ANSWER_MS = 30_000;
const POLL_MS = 5;
/** By this time, the connections to a former primary that has stopped have been closed. */
const STALE_MS = 300;
const NEED_RESTART = [
  'listen_addr',
  'listen_port',
  'listen_backlog',
  'pkt_buf',
  'client_tls_sslmode',
];

type Loop = 'round' | 'trim';

export interface Place {
  dir: string;
  program: string;
  user: OsUser | null;
  onExit: () => void;
}

export class PgBouncer {
  /** The roles that the server admits, and PgBouncer does not. */
  locked: LockedRole[] = [];
  /** Known once the process has been opened. */
  version: string | undefined;
  readonly #config: PgBouncerConfig;
  readonly #place: Place;
  #process: WatchedProcess | null = null;
  /** One session for each loop of the supervisor, so that neither waits for the other. */
  readonly #sessions = new Map<Loop, ClientConnection>();
  readonly #idle: IdleConnections;
  /** The contents of its files, by their names. */
  readonly #files = new Map<string, string | null>();
  #folder: string | undefined;
  /** What has to be assumed of a process that an earlier supervisor has started. */
  #needs = { reload: true, resume: true };
  #isPaused = false;
  /** That of the catalog under which the server connections were opened; unknown after a takeover. */
  #print: string | undefined;
  /** Null after PgBouncer has held clients back. */
  #pools: Pools | null = null;
  #formerClients: FormerClients = new Map();

  constructor(config: PgBouncerConfig, place: Place, running: ProcessId | null) {
    this.#config = config;
    this.#place = place;
    this.#idle = new IdleConnections(
      config,
      (command) => this.#ask(command, 'trim'),
      () => this.#pools?.isRenewing === true,
    );
    if (running !== null) this.#watch(adoptCompanion(running));
  }

  get id(): ProcessId | null {
    return this.#process?.id ?? null;
  }

  get isFull(): boolean {
    return this.#pools?.isFull === true;
  }

  /**
   * Unlike PAUSE, the signal waits for nothing. Clients without a server connection wait, and free
   * connections close. In session mode, the other clients go on until their server stops.
   */
  async pause(): Promise<void> {
    if (this.#process === null || this.#isPaused) return;
    this.#needs.resume = true;
    this.#pools = null;
    sendSignal(this.#process.id.pid, 'SIGUSR1');
    // It has handled the signal before it reads the command after this one.
    await this.#ask('SHOW VERSION');
    await this.#ask('SHOW VERSION');
    this.#isPaused = true;
  }

  /**
   * Starts or changes PgBouncer, so that it leads to the target.
   * @param answers whether the target has just answered a query
   */
  async open(target: Target, catalog: Catalog, answers: boolean): Promise<void> {
    await this.#write(target, catalog);
    if (this.#process === null) {
      this.#print = catalog.print;
      await this.#start();
    }
    this.version ??= versionIn((await this.#ask('SHOW VERSION'))[0]?.['version'] ?? '');
    const needs = this.#needs;
    const pools = (this.#pools ??= new Pools(this.#config, (command) => this.#ask(command)));
    const commands = [
      ...(catalog.print === this.#print ? [] : ['RECONNECT']),
      ...(needs.reload ? ['RELOAD'] : []),
    ];
    // A refusal of RELOAD is reported last, so that it leaves nothing paused.
    const refusal = await pools.renew(commands).catch(ifRefused);
    this.#print = catalog.print;
    this.#isPaused = false;
    if (needs.resume) await this.#ask('RESUME').catch(ifRefused);
    needs.resume = false;
    for (const name of await pausedDatabases((command) => this.#ask(command)))
      await this.#ask(`RESUME ${pgBouncerWord(name)}`).catch(ifRefused);
    // A failure may leave a setting changed.
    needs.reload = true;
    await pools.tend(answers);
    if (refusal !== undefined) throw refusal;
    needs.reload = false;
  }

  /**
   * May run beside the other methods.
   * @returns whether it has to be called again soon
   */
  async trim({ roles, databases }: Catalog, room: Room | null): Promise<boolean> {
    return this.#pools !== null && this.#idle.trim(roles.length * databases, room);
  }

  async close(): Promise<void> {
    await kill(this.id);
    this.#forget();
  }

  /** Lets the transactions end. */
  async drain(): Promise<void> {
    const process = this.#process;
    if (process !== null) sendSignal(process.id.pid, 'SIGINT');
    await process?.exited;
  }

  async #read(name: string): Promise<string> {
    if (!this.#files.has(name)) this.#files.set(name, await readText(join(this.#place.dir, name)));
    return this.#files.get(name) ?? '';
  }

  async #write(target: Target, catalog: Catalog): Promise<void> {
    const { dir, user } = this.#place;
    const roles = catalog.roles.filter(
      ({ name }) => name !== this.#config.pgbouncer.replicationUser,
    );
    this.#folder ??= await reach(dir, user);
    const { admitted, locked } = sortOut(roles, await this.#occupied(catalog, target));
    this.locked = locked;
    const files = filesOf(this.#config, this.#folder, target, admitted);
    const ini = await this.#read(INI);
    const changes = (name: string): boolean =>
      settingIn(ini, name) !== settingIn(files[INI]!, name);
    if (NEED_RESTART.some(changes) || (changes('primary') && !(await this.#releases())))
      await this.close();
    const users = userList(admitted, this.#process === null ? '' : await this.#read(USERS));
    for (const [name, text] of Object.entries({ [USERS]: users, ...files })) {
      if (text === (await this.#read(name))) continue;
      this.#needs.reload = true;
      await writeDurably(join(dir, name), text, { owner: user });
      this.#files.set(name, text);
    }
  }

  async #occupied({ roles, passwordless }: Catalog, target: Target): Promise<string[]> {
    // Only their outdated passwords keep former clients from the server, and `trust` asks for none.
    const isTrusted = this.#config.pgbouncer.mayBeTrusted === true && !isAbsolute(target.host);
    const users = this.#process === null ? '' : await this.#read(USERS);
    const names = reusedNames(isTrusted ? [...roles, ...passwordless] : roles, users);
    const sockets = names.length === 0 ? [] : await this.#ask('SHOW SOCKETS');
    const locks = names.length === 0 || this.#needs.reload ? null : locksIn(users);
    const reused = names.map((name) => ({ name, isLocked: locks?.has(name) === true }));
    this.#formerClients = formerClients(this.#formerClients, reused, sockets);
    if (isTrusted && haveLoggedIn(this.#formerClients, sockets)) {
      log('warning', "PgBouncer is restarted, because a former role's clients could use its name");
      await this.close();
    }
    return [...this.#formerClients.keys()];
  }

  async #start(): Promise<void> {
    const { dir, program, user } = this.#place;
    const logFrom = fstatSync(STDERR).size;
    const command = [program, join(this.#folder!, INI)];
    const { id } = this.#watch(await launch({ command, user, cgroup: null, log: STDERR }));
    this.#needs = { reload: false, resume: false };
    // A process that nobody could find again must not stay.
    await writeState(dir, { process: id, error: null }).catch(async (error: unknown) => {
      await this.close();
      throw error;
    });
    for (const end = performance.now() + ANSWER_MS; isAlive(id); await sleep(POLL_MS))
      try {
        return void (await this.#ask('SHOW VERSION'));
      } catch (error) {
        if (performance.now() > end) throw error;
      }
    const said = await readTail(pathOf({ fd: STDERR }), logFrom);
    const why = /(cannot listen .*)/.exec(said) ?? /(?:ERROR|FATAL) (.*)/.exec(said);
    const isTaken = said.includes('already in use');
    // A supervisor that was killed just after a start has left no note of that process.
    const isStray = (pid: number): boolean =>
      commandOf(pid).join(' ').includes(`/${PGBOUNCER} ${command[1]}`) && belongsTo(pid, user);
    if (isTaken) for (const pid of allPids().filter(isStray)) await kill(identify(pid));
    throw new PgorbitError(
      isTaken ? 'port-in-use' : 'operation-failed',
      `PgBouncer exited during its start: ${why?.[1] ?? 'its log may say why'}`,
    );
  }

  /**
   * Whether it gives up all connections to the former primary. That one's machine may have died
   * without closing them, and they would fill the pools. Only a new process is then rid of them
   * without a state that lasts, because KILL also pauses a database.
   */
  async #releases(): Promise<boolean> {
    if (this.#process === null) return true;
    await this.pause();
    // The agent's check ends its connection by itself.
    const isFree = async (): Promise<boolean> =>
      (await this.#ask('SHOW SERVERS')).every(({ database }) => isOfCheck(database));
    return until(isFree, STALE_MS, POLL_MS);
  }

  async #ask(command: string | string[], loop: Loop = 'round'): Promise<TextRow[]> {
    const { host, port } = this.#config.endpoints[0]!;
    try {
      const session =
        this.#sessions.get(loop) ??
        (await ClientConnection.connect({
          host,
          port,
          user: SUPERVISOR,
          password: usersIn(await this.#read(USERS)).get(SUPERVISOR),
          applicationName: 'pgorbit',
          minor: 0,
          parameters: { database: PGBOUNCER },
          // The address is this machine's, and SCRAM proves who answers.
          tls:
            settingIn(await this.#read(INI), 'client_tls_sslmode') === 'require'
              ? { rejectUnauthorized: false }
              : undefined,
          timeoutMs: ANSWER_MS,
        }));
      this.#sessions.set(loop, session);
      return await queryWithin(session, command, ANSWER_MS);
    } catch (error) {
      if (hasCode(error, 'host-unreachable')) this.#sessions.delete(loop);
      throw error;
    }
  }

  #watch(process: WatchedProcess): WatchedProcess {
    void process.exited.then(() => {
      if (this.#process !== process) return;
      this.#forget();
      this.#place.onExit();
    });
    return (this.#process = process);
  }

  #forget(): void {
    for (const session of this.#sessions.values()) session.destroy();
    this.#sessions.clear();
    this.#process = null;
    this.version = undefined;
    this.#isPaused = false;
    this.#pools = null;
    this.#formerClients = new Map();
  }
}

/** Whether PgBouncer has answered a command with an error. A refused login is FATAL. */
export const isRefusal = (error: unknown): error is UpstreamError =>
  error instanceof UpstreamError && error.error.severity === 'ERROR';

function ifRefused(error: unknown): UpstreamError {
  if (!isRefusal(error)) throw error;
  return error;
}
