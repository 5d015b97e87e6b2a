import { X509Certificate } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { Agent, request as httpsRequest } from 'node:https';
import { connect, createServer as createTcpServer, type Socket } from 'node:net';
import { connect as tlsConnect, type TLSSocket } from 'node:tls';
import { beforeAll, expect, it, onTestFinished } from 'vitest';
import { PgorbitError } from '../../system/errors.ts';
import type { Log } from '../../system/log.ts';
import {
  type Authority,
  certifyServer,
  certifySite,
  fingerprintOf,
  type Identity,
  authorityFrom,
  inheritAuthority,
  issueHost,
} from '../../common/identity/ca.ts';
import { makeKey, makeRequest, publicKeyOf } from '../../common/identity/request.ts';
import type { Token } from '../../common/identity/token.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import { testCluster } from '../testing/identities.ts';
import { RpcClient } from '../../common/rpc/client.ts';
import { askAsGuest } from '../../common/rpc/guest.ts';
import { BODY_LIMIT } from '../../common/rpc/http.ts';
import {
  type CallContext,
  type Route,
  type RpcServer,
  type RpcServerOptions,
  startRpcServer,
} from './server.ts';
import { kindOf } from '../../common/rpc/rights.ts';
import { openStream } from './stream-upgrade.ts';
import { errorWith, listenOnLoopback, skippableTime } from '../../system/testing/fixtures.ts';
import { rawCall } from '../testing/raw-call.ts';
import { CALLS, type CallName, type Calls } from '../../common/api/calls.ts';

let h1: Identity;
let h2: Identity;
let admin: Identity;
let stranger: Identity;
let site: Identity;
let authority: Authority;
beforeAll(async () => {
  const ours = await testCluster('ours');
  // It has the same id, so that only the signature tells the two apart.
  const theirs = await testCluster('ours');
  h1 = await ours.host('h1');
  h2 = await ours.host('h2');
  admin = ours.admin;
  authority = ours.authority;
  stranger = await theirs.host('h1');
  const key = makeKey();
  site = {
    ca: ours.authority.cert,
    cert: await certifySite(ours.authority, 'other', publicKeyOf(key)),
    key,
  };
});

const ping = {
  cluster: 'c',
  clusterId: 'ours',
  host: 'h1',
  pid: 1,
  version: '0',
  release: '0.3.0',
};

const UNREACHABLE = { code: 'agent-unreachable' };
const FORBIDDEN = { code: 'permission' };
const OPERATE = { method: 'POST', path: '/v1/operate' };

type Handlers = {
  [K in CallName]?: (
    request: Calls[K]['request'],
    context: CallContext,
  ) => Promise<Calls[K]['answer']>;
};

/** Serves calls with their real rights and schemas, but with other handlers. */
async function serve(
  handlers: Handlers,
  options: Partial<RpcServerOptions> = {},
): Promise<RpcServer> {
  const server = await startRpcServer({
    address: '127.0.0.1',
    port: 0,
    identity: h1,
    log: silentLog(),
    ...options,
    routes: new Map(
      CALLS.flatMap(({ name, callers, request }) =>
        handlers[name] === undefined
          ? []
          : [[name, { callers, request, handle: handlers[name] } as Route]],
      ),
    ),
  });
  onTestFinished(() => server.close());
  return server;
}

function client(port: number, identity: Identity = admin, host = 'h1'): RpcClient {
  const made = new RpcClient({ address: '127.0.0.1', port, host }, identity);
  onTestFinished(() => made.close());
  return made;
}

const pingAt = (...to: Parameters<typeof client>) => client(...to).call('GET /v1/ping', {});

/** A promise and the function that resolves it. */
function deferred(): { promise: Promise<void>; resolve(): void } {
  const settle = new EventEmitter();
  return {
    promise: once(settle, 'done').then(() => undefined),
    resolve: () => void settle.emit('done'),
  };
}

/** A handler that blocks until its signal aborts, with promises for its start and for the abort. */
function longPoll(): { handlers: Handlers; began: Promise<void>; aborted: Promise<void> } {
  const began = deferred();
  const aborted = deferred();
  const handlers: Handlers = {
    'GET /v1/ping': (_request, { signal }) =>
      new Promise((_resolve, reject) => {
        signal.addEventListener('abort', () => {
          aborted.resolve();
          reject(new Error('the poll was aborted'));
        });
        began.resolve();
      }),
  };
  return { handlers, began: began.promise, aborted: aborted.promise };
}

it('passes the query of a GET, the body of a POST, and the caller to the handler', async () => {
  const callers: string[] = [];
  const { port } = await serve({
    'GET /v1/events': async ({ after, waitMs }, { caller }) => {
      callers.push(caller);
      return { events: [], sequence: Number(after) + Number(waitMs) };
    },
    'POST /v1/port': async ({ from, except }, { caller }) => {
      callers.push(caller);
      return { port: from + except.length };
    },
  });
  expect(await client(port).call('GET /v1/events', { after: '5', waitMs: '2' })).toEqual({
    events: [],
    sequence: 7,
  });
  expect(
    await client(port).call('POST /v1/port', {
      address: 'ü',
      from: 10,
      except: [1],
      exactly: false,
    }),
  ).toEqual({ port: 11 });
  expect(callers).toEqual(['admin', 'admin']);
});

it('refuses a caller of another cluster, and one without a certificate', async () => {
  const { port } = await serve({ 'GET /v1/ping': async () => ping });
  await expect(pingAt(port, { ...stranger, ca: h1.ca })).rejects.toMatchObject(UNREACHABLE);
  expect(await rawCall({ port })).toMatch(/CERTIFICATE_REQUIRED|ECONNRESET/);
});

it('refuses to call an agent whose certificate belongs to another cluster or host', async () => {
  const theirs = await serve({ 'GET /v1/ping': async () => ping }, { identity: stranger });
  await expect(pingAt(theirs.port)).rejects.toMatchObject({
    code: 'agent-unreachable',
    hint: expect.stringContaining('does not belong to this cluster'),
  });
  const other = await serve({ 'GET /v1/ping': async () => ping }, { identity: h2 });
  await expect(pingAt(other.port)).rejects.toMatchObject({
    code: 'agent-unreachable',
    hint: expect.stringContaining('Another agent'),
  });
});

it("does not accept the CLI's certificate as an agent's", async () => {
  const { port } = await serve({ 'GET /v1/ping': async () => ping }, { identity: admin });
  await expect(pingAt(port, h1, 'admin')).rejects.toMatchObject(UNREACHABLE);
});

it('supports keep-alive connections and TLS session resumption', async () => {
  const callers: string[] = [];
  const { port } = await serve({
    'GET /v1/ping': async (_request, { caller }) => {
      callers.push(caller);
      return ping;
    },
  });
  const get = (options: object): Promise<{ port: number | undefined; resumed: boolean }> =>
    new Promise((resolve, reject) => {
      const call = httpsRequest(
        { host: '127.0.0.1', port, path: '/v1/ping', ...h2, servername: 'h1', ...options },
        (response) => {
          const socket = response.socket as TLSSocket;
          const seen = { port: socket.localPort, resumed: socket.isSessionReused() };
          response.resume().on('end', () => resolve(seen));
        },
      );
      call.on('error', reject);
      call.end();
    });
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  const first = await get({ agent });
  const second = await get({ agent });
  expect(second.port).toBe(first.port);
  const session = await new Promise<Buffer>((resolve, reject) => {
    const socket = tlsConnect({ host: '127.0.0.1', port, ...h2, servername: 'h1' });
    socket.on('error', reject);
    socket.once('session', (ticket: Buffer) => {
      socket.destroy();
      resolve(ticket);
    });
  });
  expect((await get({ session, agent: false })).resumed).toBe(true);
  // The caller is also known in the resumed session, where the certificate is not sent again.
  expect(callers).toEqual(['h2', 'h2', 'h2']);
});

it('passes on the error of a handler, with its code and hint', async () => {
  const { port } = await serve({
    'GET /v1/ping': async () => {
      throw new PgorbitError('remove-primary', 'n1 is the primary.', {
        hint: 'Switch over first.',
      });
    },
  });
  const failure = pingAt(port);
  await expect(failure).rejects.toBeInstanceOf(PgorbitError);
  await expect(failure).rejects.toMatchObject({
    code: 'remove-primary',
    message: 'n1 is the primary.',
    hint: 'Switch over first.',
  });
});

it('answers an unexpected error with "internal", logs its stack, and keeps running', async () => {
  const logged: object[] = [];
  const log: Log = { ...silentLog(), error: (fields) => logged.push(fields), debug: () => {} };
  const { port } = await serve(
    {
      'GET /v1/ping': async () => {
        throw new TypeError('x is undefined');
      },
      'GET /v1/secrets': async () => ({ secrets: null }),
    },
    { log },
  );
  await expect(pingAt(port)).rejects.toMatchObject({
    code: 'internal',
    message: 'x is undefined',
  });
  expect(logged).toEqual([
    {
      err: expect.objectContaining({ stack: expect.stringContaining('rpc.test') }),
      call: 'GET /v1/ping',
      caller: 'admin',
    },
  ]);
  expect(await client(port).call('GET /v1/secrets', {})).toEqual({ secrets: null });
});

it('refuses unknown calls, whatever their names', async () => {
  const { port } = await serve({});
  await expect(client(port).call('GET /v1/status', {})).rejects.toEqual(
    errorWith(
      'older-release',
      'host h1 runs an older release, which lacks the call "GET /v1/status"',
    ),
  );
  await expect(client(port).call('GET constructor' as 'GET /v1/status', {})).rejects.toMatchObject({
    code: expect.any(String),
  });
});

it('accepts a large body, and refuses an oversized one before it is sent', async () => {
  const { port } = await serve({
    'POST /v1/port': async ({ address }) => ({ port: address.length }),
  });
  const asking = (address: string): Promise<{ port: number | null }> =>
    calling.call('POST /v1/port', { address, from: 1, except: [], exactly: false });
  const calling = client(port);
  const large = 'x'.repeat(BODY_LIMIT - 1000);
  expect(await asking(large)).toEqual({ port: large.length });
  await expect(asking(`${large}${'x'.repeat(1000)}`)).rejects.toEqual(errorWith('usage', 'larger'));
  expect(await asking('x')).toEqual({ port: 1 });
});

it('stops reading an oversized body at the limit', async () => {
  const { port } = await serve({
    'GET /v1/ping': async () => ping,
    'POST /v1/operate': async () => ({ id: 'never' }),
  });
  const outcome = await rawCall({ port, ...OPERATE, ...admin }, 'x'.repeat(3 * BODY_LIMIT));
  // The server closes the connection during the upload, so the answer may be lost.
  expect(outcome).toMatch(/status 400|ECONNRESET|EPIPE/);
  expect(await pingAt(port)).toEqual(ping);
});

it('returns a large answer completely', async () => {
  const text = 'é'.repeat(3_000_000);
  const { port } = await serve({ 'GET /v1/logs': async () => ({ text, offset: 1 }) });
  expect(
    (await client(port).call('GET /v1/logs', { group: 'g', member: 'm', offset: '0', lines: '1' }))
      .text,
  ).toBe(text);
});

it('refuses a body that is not a JSON object', async () => {
  const { port } = await serve({ 'POST /v1/operate': async () => ({ id: 'never' }) });
  for (const body of ['{"kind":', '[1]', 'null', '"text"'])
    expect(await rawCall({ port, ...OPERATE, ...admin }, body)).toBe('status 400');
});

it('survives connections that do not use TLS or are interrupted', async () => {
  const { port } = await serve({
    'GET /v1/ping': async () => ping,
    'POST /v1/operate': async () => ({ id: 'never' }),
  });
  for (const text of ['GET / HTTP/1.1\r\n\r\n', '']) {
    await new Promise<void>((resolve) => {
      const socket = connect(port, '127.0.0.1', () => socket.end(text));
      socket.on('error', () => {});
      socket.resume();
      socket.on('close', () => resolve());
    });
  }
  await new Promise<void>((resolve) => {
    const socket = tlsConnect({ host: '127.0.0.1', port, ...admin, servername: 'h1' }, () => {
      socket.write(
        'POST /v1/operate HTTP/1.1\r\nhost: h1\r\ncontent-length: 100\r\n\r\n{"half',
        () => socket.destroy(),
      );
    });
    socket.on('error', () => {});
    socket.on('close', () => resolve());
  });
  expect(await pingAt(port)).toEqual(ping);
});

it('aborts a long poll when its caller disconnects', async () => {
  const poll = longPoll();
  const { port } = await serve(poll.handlers);
  const caller = new AbortController();
  const calling = client(port).call('GET /v1/ping', {}, { signal: caller.signal });
  await poll.began;
  caller.abort(new Error('enough'));
  await expect(calling).rejects.toThrow('enough');
  await poll.aborted;
});

it('aborts long polls when the server closes, and returns an error to their callers', async () => {
  const poll = longPoll();
  const server = await serve(poll.handlers);
  const calling = pingAt(server.port);
  calling.catch(() => undefined);
  await poll.began;
  await server.close();
  await expect(calling).rejects.toMatchObject({
    code: 'agent-unreachable',
    message: 'the agent is stopping',
  });
});

it('closes in spite of connections that are idle or never finished their handshake', async () => {
  const server = await serve({ 'GET /v1/ping': async () => ping });
  await pingAt(server.port);
  const closed = deferred();
  await new Promise<void>((resolve, reject) => {
    const socket = connect(server.port, '127.0.0.1', () => resolve());
    socket.on('error', reject);
    socket.on('close', () => closed.resolve());
    socket.resume();
  });
  await server.close();
  await closed.promise;
  await expect(pingAt(server.port)).rejects.toMatchObject(UNREACHABLE);
});

it('times out, and says that the call may still take effect', async () => {
  const poll = longPoll();
  const { port } = await serve(poll.handlers);
  await expect(client(port).call('GET /v1/ping', {}, { timeoutMs: 30 })).rejects.toMatchObject({
    code: 'timed-out',
    exitCode: 4,
  });
});

it('does not blame the agent for the time in which the caller was suspended', async () => {
  const { port } = await serve({ 'GET /v1/ping': async () => ping });
  const answer = client(port).call('GET /v1/ping', {}, { timeoutMs: 5_000, connectMs: 5_000 });
  await new Promise(setImmediate);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5_100);
  expect(await answer).toEqual(ping);
});

it('applies the connection timeout to the handshake, but not to a slow answer', async () => {
  const mute = await listenOnLoopback(createTcpServer());
  await expect(client(mute).call('GET /v1/ping', {}, { connectMs: 50 })).rejects.toEqual(
    errorWith('agent-unreachable', 'no connection within 0.05 s'),
  );
  const skip = skippableTime();
  const { port } = await serve({
    'GET /v1/ping': async () => {
      skip(61_000);
      return ping;
    },
  });
  await expect(
    client(port).call('GET /v1/ping', {}, { connectMs: 60_000, timeoutMs: 600_000 }),
  ).resolves.toEqual(ping);
});

it('names the address if the connection is refused', async () => {
  const { port, close } = await serve({});
  await close();
  await expect(pingAt(port)).rejects.toMatchObject({
    code: 'agent-unreachable',
    message: expect.stringContaining(`127.0.0.1:${port}`),
    hint: expect.stringContaining('h1'),
  });
});

it('reconnects after the agent has restarted', async () => {
  const first = await serve({ 'GET /v1/ping': async () => ping });
  const calling = client(first.port);
  await calling.call('GET /v1/ping', {});
  await first.close();
  await serve({ 'GET /v1/ping': async () => ({ ...ping, pid: 2 }) }, { port: first.port });
  expect((await calling.call('GET /v1/ping', {})).pid).toBe(2);
});

it('fails calls in progress when the client is closed', async () => {
  const poll = longPoll();
  const { port } = await serve(poll.handlers);
  const calling = client(port);
  const running = calling.call('GET /v1/ping', {});
  running.catch(() => undefined);
  await poll.began;
  calling.close();
  await expect(running).rejects.toMatchObject(UNREACHABLE);
});

it('cannot listen on a port that is in use, or on an address of another machine', async () => {
  const port = await listenOnLoopback(createTcpServer());
  const start = (address: string): Promise<RpcServer> =>
    startRpcServer({ address, port, identity: h1, routes: new Map(), log: silentLog() });
  await expect(start('127.0.0.1')).rejects.toEqual(errorWith('port-in-use', String(port)));
  await expect(start('192.0.2.1')).rejects.toMatchObject({ code: 'host-unreachable' });
});

it('restricts a caller without a certificate to the calls needed for joining', async () => {
  const callers: string[] = [];
  const { port } = await serve({
    'GET /v1/ping': async () => ping,
    'GET /v1/ca': async (_request, { caller }) => {
      callers.push(caller);
      return { ca: h1.ca };
    },
  });
  const get = (path: string, options = {}): Promise<string> => rawCall({ port, path, ...options });
  expect(await get('/v1/ca')).toBe('status 200');
  expect(callers).toEqual(['']);
  expect(await get('/v1/ping')).toBe('ECONNRESET');
  // A certificate of another cluster is refused, even if it has the name of one of our hosts.
  expect(await get('/v1/ca', { cert: stranger.cert, key: stranger.key })).toBe('ECONNRESET');
});

it('refuses a certificate of another cluster in a resumed TLS session, too', async () => {
  const { port } = await serve({ 'GET /v1/ping': async () => ping });
  const session = await new Promise<Buffer | null>((resolve) => {
    const socket = tlsConnect({
      host: '127.0.0.1',
      port,
      cert: stranger.cert,
      key: stranger.key,
      rejectUnauthorized: false,
    });
    socket.on('error', () => {});
    socket.once('session', (ticket: Buffer) => resolve(ticket));
    socket.once('close', () => resolve(null));
  });
  const resumed = { cert: stranger.cert, key: stranger.key, ...(session && { session }) };
  expect(await rawCall({ port, ...resumed })).not.toMatch(/^status/);
});

it('presents a renewed certificate on new connections, without a restart', async () => {
  const ours = await testCluster('renewed');
  const before = await ours.host('h1');
  const after = await ours.host('h1');
  const server = await serve({ 'GET /v1/ping': async () => ping }, { identity: before });
  const shown = (): Promise<string> =>
    new Promise((resolve, reject) => {
      const socket = tlsConnect(
        { host: '127.0.0.1', port: server.port, ...ours.admin, servername: 'h1' },
        () => {
          resolve(socket.getPeerX509Certificate()?.fingerprint256 ?? '');
          socket.destroy();
        },
      );
      socket.on('error', reject);
    });
  expect(await shown()).toBe(new X509Certificate(before.cert).fingerprint256);
  server.setIdentity(after);
  expect(await shown()).toBe(new X509Certificate(after.cert).fingerprint256);
  const caller = client(server.port, ours.admin);
  await caller.call('GET /v1/ping', {});
  caller.setIdentity(await ours.host('h2'));
  expect(await caller.call('GET /v1/ping', {})).toEqual(ping);
});

it('restricts another site to the calls that are meant for sites', async () => {
  const seen: string[] = [];
  const handlers: Handlers = {
    'GET /v1/site': async (_request, { caller }) => {
      seen.push(caller);
      return {
        cluster: 'c',
        clusterId: 'ours',
        site: null,
        agents: [],
        addresses: [],
        ca: '',
        groups: {},
      };
    },
    'GET /v1/secrets': async () => {
      seen.push('secrets');
      return { secrets: null };
    },
    'POST /v1/site/promote': async () => {
      seen.push('promote');
      return { epoch: 1, points: {} };
    },
  };
  const { port } = await serve(handlers);
  const other = client(port, site);
  expect(await other.call('GET /v1/site', { from: 'x' })).toMatchObject({ clusterId: 'ours' });
  await expect(other.call('GET /v1/secrets', {})).rejects.toMatchObject(FORBIDDEN);
  await expect(other.call('POST /v1/site/promote', { force: true })).rejects.toMatchObject(
    FORBIDDEN,
  );
  expect(seen).toEqual(['site:other']);
});

it('refuses a stream from another site, because streams carry Raft messages', async () => {
  const taken: string[] = [];
  const accept = (caller: string): string => {
    taken.push(caller);
    return 'not now';
  };
  const server = await serve({}, { upgrades: { accept, relay: accept } });
  const open = (identity: Identity): Promise<unknown> =>
    openStream(
      { socket: connect(server.port, '127.0.0.1') },
      { address: '127.0.0.1', port: server.port, host: 'h1' },
      identity,
      AbortSignal.timeout(60_000),
    );
  await expect(open(site)).rejects.toThrow(/404/);
  await expect(open(h2)).rejects.toThrow(/403/);
  expect(taken).toEqual(['h2']);
});

it('treats a caller with a PostgreSQL server certificate as unauthenticated', async () => {
  const key = makeKey();
  const of = { host: 'h2', address: '127.0.0.2' };
  const cert = await certifyServer(authority, of, publicKeyOf(key));
  const { port } = await serve({ 'GET /v1/ping': async () => ping });
  await expect(pingAt(port, { ca: h1.ca, cert, key })).rejects.toBeInstanceOf(PgorbitError);
  expect(kindOf('server:h2', 'h1')).toBe('guest');
  expect(kindOf('server:h2', 'h2')).toBe('guest');
});

it("does not send a token's secret to a peer that presents a PostgreSQL server certificate", async () => {
  const key = makeKey();
  const of = { host: 'h1', address: '127.0.0.1' };
  const cert = await certifyServer(authority, of, publicKeyOf(key));
  const secrets: string[] = [];
  const handlers: Handlers = {
    'GET /v1/ca': async () => ({ ca: h1.ca }),
    'POST /v1/login': async ({ secret }) => {
      secrets.push(secret);
      throw new PgorbitError('token-invalid', 'enough of the test');
    },
  };
  const login = async (identity: Identity): Promise<unknown> => {
    const { port } = await serve(handlers, { identity });
    const agents = [{ address: '127.0.0.1', port }];
    const token = { agents, ca: fingerprintOf(h1.ca), cluster: 'ours' } as Token;
    const request = { name: 'a', secret: 'hush', request: makeRequest('admin', makeKey()) };
    return askAsGuest(token, 'POST /v1/login', request);
  };
  await expect(login({ ca: h1.ca, cert, key })).rejects.toMatchObject(UNREACHABLE);
  expect(secrets).toEqual([]);
  await expect(login(h1)).rejects.toMatchObject({ code: 'token-invalid' });
  expect(secrets).toEqual(['hush']);
});

it('lets a host make the calls that are meant for hosts, but not those for administrators', async () => {
  const made: string[] = [];
  const { port } = await serve({
    'GET /v1/ping': async () => ping,
    'GET /v1/secrets': async () => {
      made.push('secrets');
      return { secrets: null };
    },
    'GET /v1/here': async () => ({ document: null, detached: [] }),
  });
  expect(await pingAt(port, h2)).toEqual(ping);
  await expect(client(port, h2).call('GET /v1/secrets', {})).rejects.toEqual(
    errorWith('permission', 'h2 may not call "GET /v1/secrets"'),
  );
  await expect(client(port, h2).call('GET /v1/here', {})).rejects.toMatchObject(FORBIDDEN);
  // The agent's own certificate is accepted, because the CLI on its machine may have no other.
  expect(await client(port, h1).call('GET /v1/here', {})).toMatchObject({ document: null });
  expect(made).toEqual([]);
  expect(await client(port).call('GET /v1/secrets', {})).toEqual({ secrets: null });
});

it('trusts only control hosts to name the caller of a forwarded call', async () => {
  const callers: (string | null)[][] = [];
  const { port } = await serve(
    {
      'GET /v1/secrets': async (_request, { caller, via }) => {
        callers.push([caller, via]);
        return { secrets: null };
      },
    },
    { trust: { isRevoked: () => false, isControlHost: (host) => host === 'h2' } },
  );
  const passOn = (identity: Identity, onBehalfOf: string): Promise<unknown> =>
    client(port, identity).call('GET /v1/secrets', {}, { onBehalfOf });
  expect(await passOn(h2, 'admin')).toEqual({ secrets: null });
  await expect(passOn(h2, 'site:other')).rejects.toMatchObject(FORBIDDEN);
  for (const identity of [h1, site])
    await expect(passOn(identity, 'admin')).rejects.toMatchObject(UNREACHABLE);
  expect(callers).toEqual([['admin', 'h2']]);
});

it('refuses the certificate of a removed host, also on open connections', async () => {
  let revoked = '';
  const { port } = await serve(
    { 'GET /v1/ping': async () => ping },
    { trust: { isRevoked: ({ fingerprint: one }) => one === revoked, isControlHost: () => true } },
  );
  const removed = client(port, h2);
  expect(await removed.call('GET /v1/ping', {})).toEqual(ping);
  revoked = fingerprintOf(h2.cert);
  for (const calling of [removed, client(port, h2)])
    await expect(calling.call('GET /v1/ping', {})).rejects.toMatchObject(UNREACHABLE);
  expect(await pingAt(port)).toEqual(ping);
});

it('reports invalid requests to unauthenticated callers, but hides details of the cluster', async () => {
  const logged: object[] = [];
  const log: Log = { ...silentLog(), error: (fields) => logged.push(fields) };
  const failures = [
    new PgorbitError('token-invalid', 'the token expired'),
    new PgorbitError('timed-out', 'The agent of host h2 at 10.0.0.2:7400 did not answer'),
  ];
  const { port } = await serve(
    {
      'POST /v1/login': async () => {
        throw failures.shift();
      },
    },
    { log },
  );
  const post = (body: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const call = httpsRequest(
        {
          host: '127.0.0.1',
          port,
          path: '/v1/login',
          method: 'POST',
          rejectUnauthorized: false,
          agent: false,
        },
        (response) => {
          response.setEncoding('utf8').on('data', (text: string) => resolve(text));
        },
      );
      call.on('error', reject);
      call.end(body);
    });
  for (const body of ['{}', '{"name":1}', '{"name":"a","secret":"b","request":null}'])
    expect(JSON.parse(await post(body))).toEqual(errorWith('usage', 'is wrong at'));
  const sound = JSON.stringify({
    name: 'a',
    secret: 'b',
    request: { name: 'admin', publicKey: '', signature: '' },
  });
  expect(await post(sound)).toContain('the token expired');
  const masked = await post(sound);
  expect(masked).toContain('cannot answer');
  expect(masked).not.toContain('h2');
  expect(logged).toEqual([]);
});

it('limits unauthenticated connections, and still accepts authenticated ones', async () => {
  const { port } = await serve(
    { 'GET /v1/ping': async () => ping, 'GET /v1/ca': async () => ({ ca: '' }) },
    { limits: { strangers: 3, strangerMs: 60_000, perCaller: 1 } },
  );
  const open: boolean[] = [];
  const knock = async (i: number): Promise<Socket> => {
    const socket = connect(port, '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    socket.on('error', () => {}).on('close', () => (open[i] = false));
    await once(socket, 'connect');
    open[i] = true;
    return socket;
  };
  for (let i = 0; i < 5; i += 1) await knock(i);
  await expect.poll(() => open).toEqual([false, false, true, true, true]);
  // The oldest unauthenticated connection is closed to make room for a new one.
  const first = client(port);
  expect(await first.call('GET /v1/ping', {})).toEqual(ping);
  await expect.poll(() => open).toEqual([false, false, false, true, true]);
  await knock(5);
  expect(await first.call('GET /v1/ping', {})).toEqual(ping);
  // The number of connections per certificate is limited, too.
  await expect(pingAt(port)).rejects.toMatchObject(UNREACHABLE);
  expect(await pingAt(port, h2)).toEqual(ping);
});

it('closes an unauthenticated connection after a timeout, with or without a TLS handshake', async () => {
  const { port } = await serve({}, { limits: { strangers: 9, strangerMs: 50, perCaller: 9 } });
  const silent = connect(port, '127.0.0.1');
  const shaken = tlsConnect({ host: '127.0.0.1', port, rejectUnauthorized: false });
  for (const socket of [silent, shaken]) socket.on('error', () => {}).resume();
  // If the time ends during the handshake, an error precedes the close, and once() would throw it.
  await Promise.all([silent, shaken].map((one) => new Promise((done) => one.once('close', done))));
  expect([silent.destroyed, shaken.destroyed]).toEqual([true, true]);
});

it('answers only one request on each unauthenticated connection', async () => {
  let asked = 0;
  const { port } = await serve({
    'GET /v1/ca': async () => {
      asked += 1;
      return { ca: '' };
    },
  });
  const socket = tlsConnect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () =>
    socket.write('GET /v1/ca HTTP/1.1\r\nhost: h1\r\n\r\n'.repeat(100)),
  );
  socket.on('error', () => {}).resume();
  await once(socket, 'close');
  expect(asked).toBe(1);
});

it('keeps a cluster apart from the one that has inherited its authority', async () => {
  const { cert, key } = await inheritAuthority(authority, 'heir');
  const heir = await issueHost(authorityFrom(cert, key), {
    host: 'h1',
    address: '127.0.0.1',
    control: true,
  });
  const { port } = await serve({ 'GET /v1/ping': async () => ping }, { identity: heir });
  const ask = (identity: Identity): Promise<unknown> =>
    client(port, identity).call('GET /v1/ping', {});
  expect(await ask({ ...heir, ca: authority.cert })).toEqual(ping);
  await expect(ask(admin)).rejects.toMatchObject({
    cause: { message: 'the certificate is that of another cluster' },
  });
  // The clients of earlier releases do not check that.
  expect(await rawCall({ port, ...admin })).toMatch(/ECONNRESET|EPIPE/);
});
