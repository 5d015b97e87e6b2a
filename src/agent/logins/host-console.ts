/**
 * The agent's side of the console: it keeps this host's logins, and opens the port once a login or a
 * token exists. Until then it costs nothing. Logins need no leading agent, and no free disk space.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as setTimer } from 'node:timers/promises';
import { rm } from '../../system/paths/fs.ts';
import { CONSOLE_FILE } from '../../contract/console.ts';
import { decodeIfSound } from '../../contract/format.ts';
import { usedPorts } from '../../decide/cluster/ports.ts';
import {
  loginName,
  originOf,
  schemeOf,
  type ConsoleState,
  type Grant,
} from '../../model/console.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import { hasCode, PgorbitError } from '../../system/errors.ts';
import { agentDir } from '../../system/home.ts';
import { findPort, reservePort } from '../../common/checks/ports.ts';
import { drawSecret, hashSecret } from '../../common/identity/token.ts';
import { agentOf } from '../../common/process/config.ts';
import { SerialQueue } from '../../system/serial-queue.ts';
import { redeem, validGrants, withGrant } from './grants.ts';
import { ConsolePort } from './port.ts';
import type { Needs } from '../needs.ts';
import type { Calls } from '../../common/api/calls.ts';

type Link = Calls['POST /v1/console/link'];

const FIRST_PORT = 7600;
/** The pause after the process has failed, and after the port could not be opened. */
const RESTART_MS = 1_000;
const RETRY_MS = 5_000;
/** A login does not wait longer for a disk that hangs. */
const SAVE_MS = 3_000;

export type ConsoleNeeds = Needs<
  'home' | 'config' | 'store' | 'view' | 'log' | 'tell' | 'credentials' | 'voters' | 'agents'
>;

export class HostConsole {
  readonly #agent: ConsoleNeeds;
  #isLoaded = false;
  #isDue = false;
  #isStopped = false;
  /** Null until the console has been asked for. */
  #port: number | null = null;
  #grants: Grant[] = [];
  #saved = '';
  #saving: Promise<void> = Promise.resolve();
  #held: ConsolePort | null = null;
  #retry: NodeJS.Timeout | undefined;
  #unwatch: (() => void) | undefined;
  readonly #queue = new SerialQueue();

  constructor(agent: ConsoleNeeds) {
    this.#agent = agent;
  }

  /** Follows the cluster's documents, in the background: nothing waits for the console. */
  async update(): Promise<void> {
    if (this.#isDue || this.#retry !== undefined) return;
    this.#isDue = true;
    this.#inTurn(() => {
      this.#isDue = false;
      return this.#settle(false);
    }).catch((err: unknown) => {
      this.#isDue = false;
      this.#agent.log.warn({ err }, "the console's port could not be opened");
      this.#updateIn(RETRY_MS);
    });
  }

  nowCurrent(): Promise<void> {
    return this.update();
  }

  outdated(): string[] {
    return [];
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#unwatch?.();
    clearTimeout(this.#retry);
    await this.#held?.close();
    await this.#queue.settled();
    await this.#held?.close();
  }

  /** Opens the port, and returns the console's origin. Throws `usage` and the errors of listening. */
  open(): Promise<string> {
    return this.#inTurn(() => this.#open());
  }

  /** Creates a link, or a ticket for an existing `login`. Throws like open(). */
  invite(wish: Link['request'], by: string): Promise<Link['answer']> {
    return this.#inTurn(async () => {
      const origin = await this.#open();
      const secret = drawSecret();
      const expires = Date.now() + wish.ttlMs;
      const isNew = wish.login === undefined;
      const holder = wish.holder ?? (isNew && `invited by ${by}`);
      const named = holder && { holder };
      const grant: Grant = {
        kind: isNew ? 'link' : 'ticket',
        hash: hashSecret(secret),
        login: wish.login ?? randomBytes(6).toString('hex'),
        role: wish.role,
        expires,
        ...named,
      };
      this.#grants = withGrant(this.#grants, grant);
      await this.#publish();
      if (isNew && wish.holder !== undefined) {
        const message = `a link was created for ${loginName(grant)}`;
        this.#agent.tell({ level: 'info', kind: 'console-link-created', message, by });
      }
      return { origin, secret, expires: new Date(expires).toISOString(), ...named };
    });
  }

  /** Exchanges a link or a ticket for a session. Throws `token-invalid`. */
  redeem(shown: string, from: string): Promise<{ secret: string; expires: string }> {
    return this.#inTurn(async () => {
      const secret = drawSecret();
      const hashes = { shown: hashSecret(shown), session: hashSecret(secret) };
      const { grants, used, session } = redeem(this.#valid(), hashes, Date.now());
      this.#grants = grants;
      await this.#publish();
      const did = used.kind === 'link' ? 'has logged in to' : 'continues in';
      this.#agent.tell({
        level: 'info',
        kind: 'console-login',
        by: loginName(used),
        saysWho: true,
        message: `${loginName(used)} ${did} the console of ${this.#agent.config.host}, from ${from}`,
      });
      return { secret, expires: new Date(session.expires).toISOString() };
    });
  }

  /** Ends one login, or with null all. Returns those that this host knew. */
  logOut(login: string | null): Promise<string[]> {
    return this.#inTurn(async () => {
      const ended = this.#valid().filter((grant) => grant.login === (login ?? grant.login));
      this.#grants = this.#grants.filter((grant) => !ended.includes(grant));
      await this.#publish();
      return [...new Set(ended.map((grant) => grant.login))];
    });
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.run(() => this.#load().then(work));
  }

  #updateIn(ms: number): void {
    clearTimeout(this.#retry);
    if (this.#isStopped) return;
    this.#retry = setTimeout(() => {
      this.#retry = undefined;
      void this.update();
    }, ms);
  }

  get #file(): string {
    const { home, config } = this.#agent;
    return join(agentDir(home, config.cluster, config.host), 'console.json');
  }

  async #load(): Promise<void> {
    if (this.#isLoaded) return;
    const text = await readText(this.#file);
    const stored = text === null ? null : decodeIfSound(CONSOLE_FILE, text, this.#file);
    this.#port = stored?.port ?? null;
    this.#grants = stored?.grants ?? [];
    this.#saved = text ?? '';
    this.#isLoaded = true;
  }

  #valid(): Grant[] {
    return validGrants(this.#grants, this.#agent.view.console, Date.now());
  }

  async #open(): Promise<string> {
    await this.#settle(true);
    if (this.#held !== null)
      return originOf(this.#held.options.start.address, this.#held.options.port);
    if (this.#isStopped) throw new PgorbitError('agent-unreachable', 'the agent is stopping');
    throw new PgorbitError('usage', `${this.#agent.config.host} is not a control host`, {
      hint: 'only hosts that vote serve the console: see `pgorbit host ls`',
    });
  }

  /** Opens, moves or closes the port as the documents demand. */
  async #settle(isAsked: boolean): Promise<void> {
    const { view, config } = this.#agent;
    const hasTokens = Object.keys(view.console?.tokens ?? {}).length > 0;
    if (!isAsked && !hasTokens && this.#port === null) return;
    const serves = !this.#isStopped && this.#agent.voters().includes(config.host);
    const address = this.#addressOf(config.host);
    const fixed = view.cluster?.document.spec.hosts[config.host]?.consolePort;
    const now = this.#held?.options;
    if (now && (!serves || now.start.address !== address || now.port !== (fixed ?? now.port))) {
      await this.#held?.close();
      this.#held = null;
    }
    if (serves && this.#held === null) {
      const port = fixed ?? this.#port ?? (await this.#choosePort(address));
      await this.#listen(address, port).catch(async (error: unknown) => {
        // Scripts rely on the port, so it changes only if somebody asks, and sees the new one.
        if (!isAsked || fixed !== undefined || !hasCode(error, 'port-in-use')) throw error;
        await this.#listen(address, await this.#choosePort(address));
      });
    }
    await this.#publish();
  }

  #addressOf(host: string): string {
    const { view, config } = this.#agent;
    return (
      view.cluster?.document.spec.hosts[host]?.address ??
      agentOf({ ...config, agents: this.#agent.agents() }, host).address
    );
  }

  async #choosePort(address: string): Promise<number> {
    const spec = this.#agent.view.cluster?.document.spec;
    const except = spec === undefined ? [] : usedPorts(spec, address);
    const port = await findPort({ address, from: FIRST_PORT, except, exactly: false });
    if (port !== null) return port;
    throw new PgorbitError('port-in-use', `no port of ${address} is free for the console`);
  }

  async #listen(address: string, port: number): Promise<void> {
    const { home, config, store, tell, log } = this.#agent;
    const { cluster, clusterId, host } = config;
    // The port is closed for a moment whenever the process has exited.
    await reservePort(address, port);
    this.#held = await ConsolePort.open({
      start: { home, cluster, clusterId, host, address },
      port,
      state: () => this.#state(address),
      tell,
      log,
      onExit: (failed) => {
        this.#held = null;
        this.#updateIn(failed ? RESTART_MS : 0);
      },
    });
    this.#port = port;
    this.#unwatch ??= store.onLeadership(() => void this.update());
    clearTimeout(this.#retry);
    this.#retry = undefined;
  }

  #state(address: string): ConsoleState {
    const { view, credentials } = this.#agent;
    const { ca, cert, key } = credentials.identity;
    const agents = this.#agent.agents();
    const voters = agents.filter(({ host }) => this.#agent.voters().includes(host));
    return {
      grants: this.#valid(),
      tokens: view.console?.tokens ?? {},
      agents,
      leader: this.#agent.store.leadership().leader,
      consoles: voters.map(({ host }) => ({ host, address: this.#addressOf(host) })),
      identity: hashSecret(ca + cert),
      tls: schemeOf(address) === 'https' ? { cert, key } : null,
    };
  }

  /** Puts the grants in force, and stores them. */
  async #publish(): Promise<void> {
    this.#grants = this.#valid();
    await this.#held?.update();
    const text = JSON.stringify({ port: this.#port, grants: this.#grants });
    if (text === this.#saved || this.#port === null) return;
    this.#saved = text;
    this.#saving = this.#saving.then(() => this.#save(text));
    await Promise.race([this.#saving, setTimer(SAVE_MS, undefined, { ref: false })]);
  }

  async #save(text: string): Promise<void> {
    if (text !== this.#saved) return;
    await writeDurably(this.#file, text).catch(async (err: unknown) => {
      this.#agent.log.warn({ err }, "the console's logins are not stored, and end with this agent");
      // The old file would bring used links and ended sessions back.
      await rm(this.#file, { force: true }).catch(() => undefined);
    });
  }
}
