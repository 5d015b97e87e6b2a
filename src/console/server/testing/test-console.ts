/** The real server on a loopback port, with agents that answer as the test says. */
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import * as http from 'node:http';
import * as https from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Identity } from '../../../common/identity/ca.ts';
import { drawSecret, hashSecret } from '../../../common/identity/token.ts';
import { redeem } from '../../../agent/logins/grants.ts';
import type { CallOptions } from '../../../common/rpc/client.ts';
import type { Cluster } from '../../../common/client/cluster.ts';
import type { Control } from '../../../common/control.ts';
import type { ConsoleRole, ConsoleState, Grant } from '../../../model/console.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { EventDraft } from '../../../system/event.ts';
import { silentLog } from '../../../system/testing/silent-log.ts';
import { FORGERY_HEADER, type Session } from '../../api/session.ts';
import type { Route } from '../route.ts';
import { ROUTES } from '../routes/index.ts';
import { ConsoleServer, LIMITS, type Limits } from '../server.ts';

type Headers = Record<string, string>;
type Answer = (request: never, host: string, options: CallOptions) => unknown;

export interface Reply {
  status: number;
  headers: http.IncomingHttpHeaders;
  body: string;
}

interface Options {
  routes?: readonly Route[];
  limits?: Partial<Limits>;
  /** With it, the host has the address `db1.example`, and the console uses HTTPS. */
  identity?: Identity;
}

export const CLUSTER_NAME = 'secret-shop';

export class TestConsole {
  readonly state: ConsoleState;
  readonly events: EventDraft[] = [];
  /** "HOST CALL" for each call to an agent. */
  readonly calls: string[] = [];
  /** By the name of the call. Other calls fail as if the agent were down. */
  readonly answers: Record<string, Answer> = {
    'POST /v1/console/redeem': ({ secret: shown }: { secret: string }) => {
      const secret = drawSecret();
      const hashes = { shown: hashSecret(shown), session: hashSecret(secret) };
      const { grants, session } = redeem(this.state.grants, hashes, Date.now());
      this.state.grants = grants;
      return { secret, expires: new Date(session.expires).toISOString() };
    },
  };
  readonly server: ConsoleServer;
  readonly #dir: string;
  readonly #identity: Identity | undefined;

  static async open(options: Options = {}): Promise<TestConsole> {
    const dir = await mkdtemp(join(tmpdir(), 'pgorbit-console-'));
    for (const name of ['index.html', 'main.js', 'main.css', 'other.txt'])
      await writeFile(join(dir, name), `the content of ${name}\n`.repeat(50));
    const opened = new TestConsole(dir, options);
    await once(opened.server.listener.listen(0, '127.0.0.1'), 'listening');
    return opened;
  }

  private constructor(dir: string, { routes = ROUTES, limits, identity }: Options) {
    this.#dir = dir;
    this.#identity = identity;
    const address = identity === undefined ? '127.0.0.1' : 'db1.example';
    const agents = [
      { host: 'h1', address, port: 7400 },
      { host: 'h2', address: '127.0.0.2', port: 7400 },
    ];
    const tls = identity === undefined ? null : { cert: identity.cert, key: identity.key };
    this.state = {
      grants: [],
      tokens: {},
      agents,
      consoles: agents,
      leader: 'h2',
      identity: '',
      tls,
    };
    const callHost = async (host: string, name: string, request: never, options = {}) => {
      this.calls.push(`${host} ${name}`);
      const answer = this.answers[name];
      if (answer === undefined) throw new PgorbitError('agent-unreachable', `${host} is down`);
      return answer(request, host, options);
    };
    const cluster = {
      file: { cluster: CLUSTER_NAME, agents: [], remote: agents, founders: [] },
      callHost,
      remote: agents,
      ping: ({ host }: { host: string }) =>
        callHost(host, 'GET /v1/ping', {} as never).catch(() => null),
      status: () => callHost('h1', 'GET /v1/status', {} as never),
      call: (name: string, request: never, options = {}) => callHost('h1', name, request, options),
    };
    this.server = new ConsoleServer(
      {
        clusterName: CLUSTER_NAME,
        clusterId: 'c1',
        host: 'h1',
        address,
        state: () => this.state,
        control: { home: dir, signal: new AbortController().signal } as Control,
        cluster: async () => cluster as unknown as Cluster,
        tell: (event) => this.events.push(event),
        pageDir: dir,
        log: silentLog(),
      },
      routes,
      { ...LIMITS, ...limits },
    );
  }

  get port(): number {
    return (this.server.listener.address() as AddressInfo).port;
  }

  get origin(): string {
    return `${this.#identity === undefined ? 'http' : 'https'}://127.0.0.1:${this.port}`;
  }

  /** Returns the path of a new link. */
  link(grant: Partial<Grant> = {}): string {
    const secret = drawSecret();
    this.state.grants.push({
      kind: 'link',
      hash: hashSecret(secret),
      login: drawSecret().slice(0, 8),
      role: 'operator',
      expires: Date.now() + 600_000,
      ...grant,
    });
    return `/login?code=${secret}`;
  }

  /** Returns the headers that the page sends with a POST. */
  async logIn(role: ConsoleRole): Promise<Headers & { cookie: string; origin: string }> {
    const { headers } = await this.ask('GET', this.link({ role }));
    const cookie = headers['set-cookie']![0]!.split(';')[0]!;
    const { body } = await this.ask('GET', '/api/session', { cookie });
    const { forgeryToken } = JSON.parse(body) as Session;
    return { cookie, origin: this.origin, [FORGERY_HEADER]: forgeryToken! };
  }

  token(name: string, role: ConsoleRole, expires = Date.now() + 600_000): Headers {
    const secret = drawSecret();
    this.state.tokens[name] = { hash: hashSecret(secret), role, created: 0, expires };
    return { authorization: `Bearer ${secret}` };
  }

  /** Sends the path as it is. */
  async send(method: string, path: string, headers: Headers, body?: string) {
    const target = { host: '127.0.0.1', port: this.port, method, path, headers, agent: false };
    const request =
      this.#identity === undefined
        ? http.request(target)
        : https.request({ ...target, ca: this.#identity.ca });
    const [response] = await once(request.end(body), 'response');
    return response as http.IncomingMessage;
  }

  async ask(method: string, path: string, headers: Headers = {}, body?: string): Promise<Reply> {
    const response = await this.send(method, path, headers, body);
    return { status: response.statusCode!, headers: response.headers, body: await text(response) };
  }

  async close(): Promise<void> {
    this.server.close();
    await rm(this.#dir, { recursive: true });
  }
}
