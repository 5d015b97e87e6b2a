/** The program of a coordinator's worker. Its supervisor is that of a router (router/main.ts). */
import { runWorker } from '../router/worker-process.ts';
import { ShardedRouter } from './sharded-router.ts';

await runWorker((start, _supervisor, life) => new ShardedRouter(start, life));
