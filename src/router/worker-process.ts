/** What the workers of routers and of coordinators have in common. */
import { endWith, log } from '../system/companion-log.ts';
import { giveUpRoot } from '../system/give-up-root.ts';
import { Channel, type Peer, type SupervisorCalls, type WorkerCalls } from './channel.ts';
import { Router, type ServiceOf } from './router.ts';
import { loadParser } from './sql/statement.ts';

/** Makes this process a worker that answers the calls of its supervisor. */
export async function runWorker(serviceOf: ServiceOf): Promise<void> {
  await loadParser();
  giveUpRoot();
  let router: Router | undefined;
  const calls: WorkerCalls = {
    start: (start) => {
      router = new Router(start, supervisor, serviceOf, (text) => log('warning', text));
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
