/** The program of a coordinator's worker. Its supervisor is that of a router (router/main.ts). */
import { serveSupervisor } from '../router/worker-process.ts';
import { log } from '../system/companion-log.ts';
import { ShardedRouter } from './sharded-router.ts';

let router: ShardedRouter | undefined;
await serveSupervisor({
  start: ({ config, feed }) => {
    router = new ShardedRouter(config, feed, (text) => log('warning', text));
  },
  accept: (_endpoint, socket) => router!.accept(socket),
  configure: (config) => router!.use(config),
  stop: async (drainMs) => {
    await router?.stop(drainMs);
    process.exit();
  },
});
