/**
 * The thread of an agent that serves health checks and metrics. It has an event loop of its own,
 * so requests never wait in front of the messages that renew a lease.
 */
import type { RequestListener, ServerResponse } from 'node:http';
import { parentPort, workerData } from 'node:worker_threads';
import type { MemberReport } from '../model/report.ts';
import { isLoopback } from '../system/addresses.ts';
import { answer, METHODS, type Answer } from './answer.ts';
import type { View } from './checks/view.ts';
import { tidyHeap } from './heap.ts';
import type { Documents, ThreadData, ToAgent, ToThread } from './messages.ts';
import { Moment } from './moment.ts';
import { Ports, type WantedPort } from './ports.ts';
import { Scrapes } from './scrapes.ts';

/** The pause between attempts to open a port. */
const RETRY_MS = 1_000;

const agent = parentPort!;
const tell = (message: ToAgent): void => agent.postMessage(message, []);
const [ran, heard] = [(workerData as ThreadData).ran, (workerData as ThreadData).heard].map(
  (buffer) => new Moment(buffer),
) as [Moment, Moment];
const reports = new Map<string, MemberReport>();
const scrapes = new Scrapes(() => tell({ kind: 'scraped' }));
const ports = new Ports(answerer);
let documents: Documents;
let opening = Promise.resolve();
let retry: NodeJS.Timeout | undefined;

function viewOf(port: number): View | null {
  const own = documents.members.find((one) => one.port === port);
  const group = documents.groups.find(({ spec }) => spec.name === own?.group);
  if (own === undefined || group === undefined) return null;
  return {
    ...group,
    cluster: documents.cluster,
    name: own.member,
    report: reports.get(`${own.group}/${own.member}`) ?? null,
    leased: new Moment(own.leaseEnd).ago < 0,
    ranMs: ran.ago,
    heardMs: heard.ago,
    now: Date.now(),
  };
}

function send(response: ServerResponse, { status, type, body }: Answer): void {
  const hasBody = response.req.method !== 'OPTIONS';
  response.writeHead(status, {
    'Content-Type': type,
    'Content-Length': hasBody ? Buffer.byteLength(body) : 0,
    'Cache-Control': 'no-store',
    'X-Content-Type-Options': 'nosniff',
    Connection: 'close',
    ...(status === 405 && { Allow: METHODS.join(', ') }),
  });
  response.end(hasBody ? body : undefined, tidyHeap);
}

function answerer(port: number): RequestListener {
  return ({ method = '', url = '' }, response) => {
    const view = viewOf(port);
    const only = view === null ? undefined : { group: view.spec.name, member: view.name };
    const result = answer(method, url, { view, metrics: () => scrapes.text(only) });
    if (!(result instanceof Promise)) return send(response, result);
    // A fault of the metrics must not take the checks away.
    result.then(
      (late) => send(response, late),
      (error: Error) => {
        tell({ kind: 'failed', error: error.stack ?? String(error) });
        send(response, { status: 500, type: 'text/plain', body: "See the agent's log.\n" });
      },
    );
  };
}

function wantedPorts({ addresses, metricsPort, members }: Documents): WantedPort[] {
  const checks = members.map(({ port }) => port);
  const all = metricsPort === null ? checks : [...checks, metricsPort];
  // vip-manager and Consul ask on the loopback address by default.
  const local = addresses.every((one) => one !== 'localhost' && !isLoopback(one)) ? checks : [];
  return [
    ...addresses.flatMap((address) => all.map((port) => ({ address, port }))),
    ...local.map((port) => ({ address: '127.0.0.1', port, isOptional: true })),
  ];
}

function openPorts(): void {
  opening = opening.then(async () => {
    const wanted = wantedPorts(documents);
    const errors = await ports.open(wanted);
    const open = [...new Set(wanted.map(({ port }) => port))].filter((port) => !(port in errors));
    tell({ kind: 'ports', report: { open, errors } });
    clearTimeout(retry);
    if (Object.keys(errors).length > 0) retry = setTimeout(openPorts, RETRY_MS);
  });
}

agent.on('message', (message: ToThread) => {
  if (message.kind === 'facts') return scrapes.take(message.facts);
  if (message.kind === 'reports') {
    for (const report of message.reports) reports.set(`${report.group}/${report.member}`, report);
    return;
  }
  const before = documents && JSON.stringify(wantedPorts(documents));
  ({ documents } = message);
  const keys = new Set(documents.members.map(({ group, member }) => `${group}/${member}`));
  for (const key of reports.keys()) if (!keys.has(key)) reports.delete(key);
  ports.useTls(documents.tls);
  if (before !== JSON.stringify(wantedPorts(documents))) openPorts();
});
