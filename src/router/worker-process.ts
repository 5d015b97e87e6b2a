/** What the workers of routers and of coordinators have in common. */
import { endWith, log } from '../system/companion-log.ts';
import { giveUpRoot } from '../system/give-up-root.ts';
import { Channel, type Peer, type SupervisorCalls, type WorkerCalls } from './channel.ts';
import { loadParser } from './sql/statement.ts';

/** Makes this process a worker that answers these calls of its supervisor. */
export async function serveSupervisor(
  calls: Partial<WorkerCalls> & Pick<WorkerCalls, 'start' | 'accept' | 'stop'>,
): Promise<Channel<SupervisorCalls>> {
  await loadParser();
  giveUpRoot();
  const supervisor = new Channel<SupervisorCalls>(process as unknown as Peer, calls);
  // Exit with the supervisor, because nothing else could find or stop this worker.
  if (!process.connected) process.exit();
  for (const event of ['disconnect', 'SIGTERM'])
    process.on(event, () => void calls.stop(0).catch(endWith));
  log('info', `worker ${process.pid} has started`);
  return supervisor;
}
