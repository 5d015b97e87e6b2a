import { once } from 'node:events';
import { connect as tcpConnect, createServer, type Socket } from 'node:net';
import { beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import type { Log } from '../../system/log.ts';
import type { Identity } from '../../common/identity/ca.ts';
import { silentLog } from '../../system/testing/silent-log.ts';
import { testCluster, type TestCluster } from '../testing/identities.ts';
import { dialThrough } from './relay.ts';
import { startRpcServer, type RpcServer } from './server.ts';
import { frameOf } from './stream-frames.ts';
import { dial, openStream, STREAM_PATH, STREAM_PROTOCOL } from './stream-upgrade.ts';
import { AgentStreams } from './streams.ts';
import { sleep } from '../../system/lifecycle.ts';
import { listenOnLoopback } from '../../system/testing/fixtures.ts';
import { rawCall } from '../testing/raw-call.ts';
import type { ReportRequest } from '../../contract/reports.ts';

let identities: Record<string, Identity>;
let admin: Identity;
let stranger: Identity;
let ours: TestCluster;
beforeAll(async () => {
  ours = await testCluster('ours');
  identities = {
    h1: await ours.host('h1'),
    h2: await ours.host('h2'),
    h3: await ours.host('h3'),
    member: await ours.host('member', false),
  };
  admin = ours.admin;
  // It has the same id, so that only the signature tells the two apart.
  stranger = await (await testCluster('ours')).host('h1');
});

/** A TCP relay in front of an agent. It can drop bytes, and cut and count connections. */
interface Relay {
  port: number;
  to: number;
  connections: number;
  /** Discards the bytes from the called agent (`back`), or those to it (`forth`). */
  mute: { back: boolean; forth: boolean };
  /** A connection is cut once this many more bytes have been sent to the called agent. */
  cutAfter: number;
  cut(): void;
}

async function relay(to: number): Promise<Relay> {
  const pairs = new Set<[Socket, Socket]>();
  const server = createServer((near) => {
    made.connections += 1;
    const far = tcpConnect(made.to, '127.0.0.1');
    const pair: [Socket, Socket] = [near, far];
    pairs.add(pair);
    const end = (): void => {
      for (const socket of pair) socket.destroy();
      pairs.delete(pair);
    };
    for (const socket of pair) socket.on('error', end).on('close', end);
    near.on('data', (chunk: Buffer) => {
      if (made.mute.forth) return;
      far.write(chunk.subarray(0, made.cutAfter));
      made.cutAfter -= chunk.length;
      if (made.cutAfter <= 0) {
        made.cutAfter = Infinity;
        far.end();
        near.destroy();
      }
    });
    far.on('data', (chunk) => {
      if (!made.mute.back) near.write(chunk);
    });
  });
  const made: Relay = {
    port: await listenOnLoopback(server),
    to,
    connections: 0,
    mute: { back: false, forth: false },
    cutAfter: Infinity,
    cut: () => {
      for (const pair of pairs) for (const socket of pair) socket.destroy();
    },
  };
  onTestFinished(() => made.cut());
  return made;
}

interface Node {
  streams: AgentStreams;
  server: RpcServer;
  received: { from: string; message: unknown }[];
  /** The senders of the received messages that were delivered with `mayVote` true. */
  voters: string[];
  reports: ReportRequest[];
  answers: [number, boolean][];
  leads: boolean;
  /** Called before a frame is sent to the peer. */
  beforeSend: (peer: string) => void;
  /** What was logged. */
  log: { fields: Record<string, unknown>; message: string }[];
  stop(): Promise<void>;
}

/**
 * An agent's streams and its server.
 * @param peers the ports of the other agents, by host
 */
async function node(
  self: string,
  peers: Record<string, number>,
  options: { port?: number; now?: () => number } = {},
): Promise<Node> {
  const lines: Node['log'] = [];
  const note = (fields: object, message: string): void =>
    void lines.push({ fields: fields as Record<string, unknown>, message });
  const log: Log = {
    ...silentLog(),
    debug: note,
    info: note,
    warn: note,
    error: note,
    child: () => log,
  };
  const streams = new AgentStreams({
    self,
    identity: identities[self]!,
    log,
    now: options.now ?? (() => performance.now()),
    peers: Object.entries(peers).map(([host, port]) => ({ host, address: '127.0.0.1', port })),
  });
  const made: Node = {
    streams,
    received: [],
    voters: [],
    reports: [],
    answers: [],
    leads: true,
    beforeSend: () => undefined,
    log: lines,
    server: await startRpcServer({
      address: '127.0.0.1',
      port: options.port ?? 0,
      identity: identities[self]!,
      routes: new Map(),
      upgrades: streams,
      log,
    }),
    stop: async () => {
      await streams.stop();
      await made.server.close();
    },
  };
  streams.onMessage((from, message, mayVote) => {
    made.received.push({ from, message });
    if (mayVote) made.voters.push(from);
  });
  streams.handle({
    report: (request) => {
      made.reports.push(request);
      return { known: made.leads };
    },
    reportAnswered: (id, { known }) => made.answers.push([id, known]),
    status: () => undefined,
    connected: () => undefined,
    beforeSend: (peer) => made.beforeSend(peer),
  });
  onTestFinished(() => made.stop());
  return made;
}

/** Two agents with a relay between them. h1 opens the connection. */
async function agents(
  options: { now?: () => number } = {},
): Promise<{ h1: Node; h2: Node; between: Relay }> {
  const h2 = await node('h2', { h1: 1 }, options);
  const between = await relay(h2.server.port);
  const h1 = await node('h1', { h2: between.port }, options);
  h1.streams.start();
  h2.streams.start();
  return { h1, h2, between };
}

/** Opens a stream without AgentStreams, and expects the agent of `host` to answer. */
async function streamTo({ server }: Node, as = identities['h1']!, host = 'h2'): Promise<Socket> {
  const target = { host, address: '127.0.0.1', port: server.port };
  const { signal } = new AbortController();
  const { socket } = await openStream({ socket: await dial(target, signal) }, target, as, signal);
  onTestFinished(() => void socket.destroy());
  return socket;
}

const until = (what: () => void): Promise<void> =>
  vi.waitFor(what, { timeout: 60_000, interval: 5 });
const both = (...nodes: Node[]): Promise<void> =>
  until(() => nodes.forEach(({ streams }) => expect(streams.connected()).toHaveLength(1)));
const messages = ({ received }: Node): unknown[] => received.map(({ message }) => message);
const reasons = ({ log }: Node): unknown[] => log.flatMap(({ fields }) => fields['why'] ?? []);

it('delivers messages in order in both directions, including those queued earlier', async () => {
  // The clock stands still, because a message that has waited for a second is dropped.
  const { h1, h2, between } = await agents({ now: () => 0 });
  for (const n of [1, 2, 3]) h1.streams.send('h2', { n });
  h2.streams.send('h1', { n: 'back' });
  await until(() => {
    expect(h2.received).toEqual([1, 2, 3].map((n) => ({ from: 'h1', message: { n } })));
    expect(h1.received).toEqual([{ from: 'h2', message: { n: 'back' } }]);
  });
  const large = 'ü'.repeat(3_000_000);
  h1.streams.send('h2', { large });
  h1.streams.send('h2', { n: 4 });
  await until(() => expect(messages(h2).slice(3)).toEqual([{ large }, { n: 4 }]));
  expect(between.connections).toBe(1);
});

it('drops messages for an unknown host', async () => {
  const { h1, h2 } = await agents();
  await both(h1, h2);
  h1.streams.send('h9', { n: 0 });
  h1.streams.report('h9', 1, {
    host: 'h1',
    pid: 1,
    started: 1,
    release: '0.2.0',
    number: 1,
    reports: [],
  });
  h1.streams.send('h2', { n: 1 });
  await until(() => expect(messages(h2)).toEqual([{ n: 1 }]));
  expect(h2.reports).toEqual([]);
});

it('delivers the newest of the waiting reports, and its answer', async () => {
  const { h1, h2 } = await agents();
  const report = (pid: number): ReportRequest => ({
    host: 'h2',
    pid,
    started: 1,
    release: '0.2.0',
    number: 1,
    reports: [],
  });
  h2.streams.report('h1', 1, report(1));
  h2.streams.report('h1', 2, report(2));
  await until(() => expect(h2.answers).toEqual([[2, true]]));
  expect(h1.reports).toEqual([report(2)]);
  h1.leads = false;
  h2.streams.report('h1', 3, report(3));
  await until(() => expect(h2.answers.at(-1)).toEqual([3, false]));
});

it('exchanges messages with a non-voting host, but trusts it only once it is a control host', async () => {
  const member = await node('member', { h1: 1 });
  const h1 = await node('h1', { member: member.server.port });
  h1.streams.start();
  member.streams.start();
  await both(h1, member);
  member.streams.send('h1', { n: 1 });
  const report = { host: 'member', pid: 1, started: 1, release: '0.2.0', number: 1, reports: [] };
  member.streams.report('h1', 1, report);
  await until(() => expect(h1.reports).toHaveLength(1));
  // The answer to the report is piggybacked on this message.
  h1.streams.send('member', { n: 2 });
  await until(() => expect(member.answers).toEqual([[1, true]]));
  expect([h1.reports, h1.voters, h1.streams.showsControl('member')]).toEqual([[report], [], false]);
  expect(member.voters).toEqual(['h1']);
  // h1 must ignore the non-voting host's answers to reports, because answers extend the lease.
  h1.streams.report('member', 1, { ...report, host: 'h1' });
  h1.streams.report('member', 2, { ...report, host: 'h1' });
  await until(() => expect(member.reports.length).toBeGreaterThan(0));
  member.streams.report('h1', 2, report);
  await until(() => expect(h1.reports).toHaveLength(2));
  expect(h1.answers).toEqual([]);
  // The host becomes a control host. h1 learns this from its new certificate.
  const chosen = await ours.host('member');
  member.server.setIdentity(chosen);
  member.streams.identify(chosen);
  await until(() => expect(h1.streams.showsControl('member')).toBe(true));
  member.streams.send('h1', { n: 3 });
  await until(() => expect(h1.voters).toContain('member'));
});

it('delays the answer to a piggybacked report until the next message', async () => {
  const { h1, h2 } = await agents();
  await both(h1, h2);
  const report: ReportRequest = {
    host: 'h2',
    pid: 1,
    started: 1,
    release: '0.2.0',
    number: 1,
    reports: [],
  };
  h2.beforeSend = (peer) => h2.streams.report(peer, 1, report);
  h2.streams.send('h1', { n: 1 });
  await until(() => expect(h1.received).toHaveLength(1));
  expect(h1.reports).toEqual([report]);
  h2.beforeSend = () => undefined;
  await sleep(50);
  expect(h2.answers).toEqual([]);
  h1.streams.send('h2', { n: 2 });
  await until(() => expect(h2.received).toHaveLength(1));
  expect(h2.answers).toEqual([[1, true]]);
});

it('reconnects after a cut in the middle of a frame, and discards that frame', async () => {
  const { h1, h2, between } = await agents();
  await both(h1, h2);
  between.cutAfter = 100_000;
  h1.streams.send('h2', { torn: 'x'.repeat(1_000_000) });
  await until(() => expect(between.connections).toBe(2));
  await both(h1, h2);
  h1.streams.send('h2', { n: 1 });
  await until(() => expect(messages(h2)).toEqual([{ n: 1 }]));
});

it('replaces a connection on which nothing arrives', async () => {
  let skipped = 0;
  const { h1, h2, between } = await agents({ now: () => performance.now() + skipped });
  await both(h1, h2);
  h2.streams.send('h1', {});
  await until(() => expect(h1.received).toHaveLength(1));
  between.mute.back = true;
  // Advance the clock in steps too small to be mistaken for a pause of this process.
  const skipping = setInterval(() => {
    skipped += 400;
  }, 500);
  onTestFinished(() => clearInterval(skipping));
  await until(() => expect(reasons(h1)).toContain('nothing came from it for 3 s'));
  between.mute.back = false;
  await until(() => expect(between.connections).toBeGreaterThan(1));
  await until(() => {
    h2.streams.send('h1', { again: true });
    expect(messages(h1)).toContainEqual({ again: true });
  });
});

it('keeps the connection after its own process was paused', async () => {
  let skipped = 0;
  const { h1, h2, between } = await agents({ now: () => performance.now() + skipped });
  await both(h1, h2);
  skipped = 60_000;
  await sleep(700);
  h1.streams.send('h2', { n: 1 });
  await until(() => expect(messages(h2)).toEqual([{ n: 1 }]));
  expect(between.connections).toBe(1);
});

it('sends keepalives on an idle connection', async () => {
  let skipped = 0;
  const { h1, h2, between } = await agents({ now: () => performance.now() + skipped });
  await both(h1, h2);
  for (let step = 0; step < 6; step += 1) {
    skipped += 900;
    await sleep(520);
  }
  expect(between.connections).toBe(1);
  expect([...reasons(h1), ...reasons(h2)]).toEqual([]);
});

it('connects to a peer that has restarted, and to one that starts late', async () => {
  const { h1, h2, between } = await agents();
  await both(h1, h2);
  await h2.stop();
  await until(() => expect(h1.streams.connected()).toEqual([]));
  // Its clock stands still, so that the message can wait for the connection.
  const again = await node('h2', { h1: 1 }, { now: () => 0 });
  between.to = again.server.port;
  again.streams.start();
  again.streams.send('h1', { n: 1 });
  await until(() => expect(messages(h1)).toEqual([{ n: 1 }]));
});

it('connects to an agent that joins, and disconnects from one that leaves', async () => {
  const h2 = await node('h2', {});
  const h1 = await node('h1', {});
  h1.streams.start();
  h2.streams.start();
  const at = (host: string, port: number) => ({ host, address: '127.0.0.1', port });
  h2.streams.setPeers([at('h1', 1), at('h2', 2)]);
  h1.streams.setPeers([at('h1', 1), at('h2', h2.server.port)]);
  await both(h1, h2);
  h1.streams.setPeers([at('h1', 1), at('h2', h2.server.port)]);
  expect(h1.streams.connected()).toEqual(['h2']);
  h1.streams.setPeers([]);
  await until(() => expect([h1.streams.connected(), h2.streams.connected()]).toEqual([[], []]));
  h1.streams.send('h2', { n: 1 });
  expect(h1.log.filter(({ message }) => message.startsWith('there is a stream'))).toHaveLength(1);
});

it('closes the older connection when a peer opens a second one', async () => {
  const h2 = await node('h2', { h1: 1 });
  const first = await streamTo(h2);
  const closed = once(first.resume(), 'close');
  const second = await streamTo(h2);
  await closed;
  const told = once(second, 'data');
  h2.streams.send('h1', { n: 1 });
  expect(((await told) as [Buffer])[0].toString()).toContain('{"n":1}');
});

it.each([
  ['a frame beyond the limit', Buffer.from([0xff, 0xff, 0xff, 0xff]), /larger/],
  ['no JSON', Buffer.from([0, 0, 0, 1, 0x7b]), /not valid JSON/],
  ['no list', Buffer.concat([Buffer.from([0, 0, 0, 2]), Buffer.from('{}')]), /not a list/],
  ['a raft item without a message', frameOf(['{"kind":"raft","message":1}']), /without a message/],
  [
    "another host's report",
    frameOf([
      '{"kind":"report","id":1,"request":{"host":"h3","pid":1,"started":1,"number":1,"reports":[]}}',
    ]),
    /report of host h3/,
  ],
  ['a report without a number', frameOf(['{"kind":"report"}']), /report of another shape/],
])('closes a connection that receives %s, and logs the reason', async (_what, bytes, why) => {
  const h2 = await node('h2', { h1: 1 });
  const socket = await streamTo(h2);
  socket.on('error', () => undefined);
  const closed = once(socket.resume(), 'close');
  socket.write(bytes);
  await closed;
  await until(() => expect(reasons(h2)).toEqual([expect.stringMatching(why)]));
  expect(h2.streams.connected()).toEqual([]);
  expect([h2.reports, h2.received]).toEqual([[], []]);
});

it('continues if the handler of a message fails', async () => {
  const { h1, h2, between } = await agents();
  await both(h1, h2);
  h2.streams.onMessage((from, message) => {
    if ((message as { n: number }).n === 1) throw new Error('a defect');
    h2.received.push({ from, message });
  });
  h1.streams.send('h2', { n: 1 });
  h1.streams.send('h2', { n: 2 });
  await until(() => expect(messages(h2)).toEqual([{ n: 2 }]));
  expect(between.connections).toBe(1);
});

it('accepts streams only from other agents of the cluster', async () => {
  const h2 = await node('h2', { h1: 1 });
  const opened = async (identity: Identity): Promise<string> => {
    (await streamTo(h2, identity)).destroy();
    return 'opened';
  };
  await expect(opened(admin)).rejects.toThrow('status 403');
  await expect(opened(identities['h2']!)).rejects.toThrow('status 403');
  await expect(opened({ ...stranger, ca: identities['h1']!.ca })).rejects.toThrow(
    /hang up|ECONNRESET|alert/,
  );
  await expect(opened(identities['h1']!)).resolves.toBe('opened');
  // The unknown host h3 is accepted: it may have joined while this agent was down.
  await expect(opened(identities['h3']!)).resolves.toBe('opened');
  await expect(streamTo(h2, identities['h1'], 'h3')).rejects.toThrow(/h3/);
});

it('accepts a stream from an agent whose address it does not know', async () => {
  const h1 = await node('h1', {});
  const h2 = await node('h2', { h1: h1.server.port });
  h1.streams.start();
  h2.streams.start();
  await both(h1, h2);
  h2.streams.send('h1', { n: 1 });
  h1.streams.send('h2', { n: 2 });
  await until(() => expect([messages(h1), messages(h2)]).toEqual([[{ n: 1 }], [{ n: 2 }]]));
});

it('refuses an HTTP Upgrade with another path or protocol', async () => {
  const h2 = await node('h2', { h1: 1 });
  const target = { port: h2.server.port, ...identities['h1']! };
  const status = (path: string, upgrade: string): Promise<string> =>
    rawCall({ ...target, path, headers: { connection: 'Upgrade', upgrade } });
  expect(await status('/v1/ping', STREAM_PROTOCOL)).toBe('status 404');
  expect(await status(STREAM_PATH, 'websocket')).toBe('status 404');
});

/** Three agents. The port at which h1 looks for h2 is closed until `mend` is called. */
async function withBrokenLink() {
  const h3 = await node('h3', { h1: 1, h2: 1 });
  const h2 = await node('h2', { h1: 1, h3: h3.server.port });
  const unused = createServer();
  const port = await listenOnLoopback(unused);
  unused.close();
  const h1 = await node('h1', { h2: port, h3: h3.server.port });
  const at = (host: string, { server }: Node) => ({
    host,
    address: '127.0.0.1',
    port: server.port,
  });
  h3.streams.setPeers([at('h1', h1), at('h2', h2)]);
  for (const { streams } of [h1, h2, h3]) streams.start();
  await until(() => expect(h2.streams.cutLinks()).toMatchObject([{ host: 'h1', via: 'h3' }]));
  const mend = async () => {
    const link = createServer((near) => {
      const far = tcpConnect(h2.server.port, '127.0.0.1');
      for (const side of [near, far]) side.on('error', () => side.destroy());
      near.pipe(far).pipe(near);
    });
    await once(link.listen(port, '127.0.0.1'), 'listening');
    onTestFinished(() => void link.close());
  };
  return { h1, h2, h3, mend, at };
}

it('relays a stream through a third agent, which reads nothing of it, until the link works', async () => {
  const { h1, h2, h3, mend } = await withBrokenLink();
  await until(() => {
    h1.streams.send('h2', { n: 1 });
    expect(h2.received[0]).toEqual({ from: 'h1', message: { n: 1 } });
  });
  expect(h1.streams.cutLinks()).toMatchObject([{ host: 'h2', via: 'h3' }]);
  expect([h3.received, h3.streams.cutLinks()]).toEqual([[], []]);
  await mend();
  await until(() => {
    expect([h1.streams.cutLinks(), h2.streams.cutLinks()]).toEqual([[], []]);
    expect(h1.streams.connected()).toContain('h2');
  });
});

it("relays only for the cluster's agents, and only to them", async () => {
  const { h3, at } = await withBrokenLink();
  const through = (host: string, identity: Identity) =>
    dialThrough(at('h3', h3), host, identity, AbortSignal.timeout(60_000));
  await expect(through('h2', admin)).rejects.toThrow('403');
  await expect(through('127.0.0.1:1', identities['h1']!)).rejects.toThrow('403');
  await expect(through('h2', stranger)).rejects.toThrow(/certificate/);
  (await through('h2', identities['h1']!)).destroy();
});
