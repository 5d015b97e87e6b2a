/** The program of a router's worker, which serves the clients that the supervisor hands to it. */
import { log } from '../system/companion-log.ts';
import { Router } from './router.ts';
import { serveSupervisor } from './worker-process.ts';

let router: Router | undefined;
const supervisor = await serveSupervisor({
  start: (start) => {
    router = new Router(start, supervisor, (text) => log('warning', text));
  },
  accept: (endpoint, socket) => router!.accept(endpoint, socket),
  useTls: (tls) => router!.useTls(tls),
  cancel: (key) => router!.cancelKeys.cancel(Buffer.from(key, 'base64')),
  cancelOwn: (own) => router!.cancelKeys.cancelOwn(own),
  show: (table) => router!.show(table).map((row) => ({ ...row, worker: process.pid })),
  pause: () => router!.servers.pause(),
  resume: () => router!.servers.resume(),
  stop: async (drainMs) => {
    await router?.stop(drainMs);
    process.exit();
  },
});
