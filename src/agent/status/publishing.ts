/** The leading agent's chore of building the status for the notifier and for all agents. */
import type { Chores } from '../leading/chores.ts';
import type { Notifier } from '../notify/notifier.ts';
import type { Bulletin } from './bulletin.ts';
import { currentStatus, type StatusNeeds } from './current-status.ts';

export const BULLETIN_EVERY_MS = 2_000;

export function keepPublishingStatus(
  agent: StatusNeeds & { chores: Chores; notifier: Notifier },
  bulletin: Bulletin,
): void {
  const publish = async (): Promise<void> => {
    const status = await currentStatus(agent);
    agent.notifier.see(status);
    await bulletin.publish(status);
  };
  agent.chores.every(BULLETIN_EVERY_MS, 'telling the status', publish, bulletin.due);
}
