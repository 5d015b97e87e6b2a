/** What the workers of routers and of coordinators have in common. */
import { createServer, type Server } from 'node:net';
import { endWith, log } from '../system/companion-log.ts';
import { giveUpRoot } from '../system/give-up-root.ts';
import { collectWhenIdle } from '../system/idle-heap.ts';
import { loadSocketCalls } from '../system/tcp.ts';
import { Channel, type Peer, type SupervisorCalls, type WorkerCalls } from './channel.ts';
import { Router, type ServiceOf } from './router.ts';
import { loadParser } from './sql/statement.ts';
import { BACKLOG } from './port.ts';

const ORPHAN_MS = 100;

/** Makes this process a worker that answers the calls of its supervisor. */
export async function runWorker(serviceOf: ServiceOf): Promise<void> {
  await loadParser();
  loadSocketCalls();
  giveUpRoot();
  collectWhenIdle();
  const borrowed: Server[] = [];
  let router: Router | undefined;
  const calls: WorkerCalls = {
    start: (start) => {
      router = new Router(start, supervisor, serviceOf, (text) => log('warning', text));
      return { borrows: true, takesRoots: true };
    },
    borrow: async ({ endpoint, loan }, handle) => {
      const server = createServer((socket) => router!.accept(endpoint, socket));
      server.on('error', (error) => log('warning', `accepting a client: ${error.message}`));
      borrowed.push(server.listen(handle, BACKLOG));
      if (!server.listening) return;
      // Node does not emit 'disconnect' while a descriptor is being passed.
      const watch = setInterval(() => process.connected || process.exit(), ORPHAN_MS);
      server.on('close', () => clearInterval(watch));
      await supervisor.call('keep', loan, handle).finally(() => clearInterval(watch));
    },
    giveBack: () => {
      for (const server of borrowed.splice(0)) server.close();
    },
    accept: (endpoint, socket) => router!.accept(endpoint, socket),
    useTls: (tls) => router!.useTls(tls),
    configure: (config) => router!.configure(config),
    cancel: (key) => router!.cancelKeys.cancel(Buffer.from(key, 'base64')),
    cancelOwn: (own) => router!.cancelKeys.cancelOwn(own),
    show: (table) => router!.show(table).map((row) => ({ ...row, worker: process.pid })),
    pause: () => router!.servers.pause(),
    resume: () => router!.servers.resume(),
    stop: async (drainMs) => {
      calls.giveBack(null);
      await router?.stop(drainMs);
      process.exit();
    },
  };
  const supervisor = new Channel<SupervisorCalls>(process as unknown as Peer, calls);
  // Exit with the supervisor, because nothing else could find or stop this worker.
  if (!process.connected) process.exit();
  for (const event of ['disconnect', 'SIGTERM'])
    process.on(event, () => void calls.stop(0).catch(endWith));
  log('info', `worker ${process.pid} has started`);
}
