/** Keeps a member that is detached beside its source from acting on other systems. */
import { disconnect } from '../../../backup/copy/reconnect.ts';
import { workersOf } from '../../../backup/copy/workers.ts';
import { activeLibraries, PRELOADED, WORKERS } from '../../../engine/extensions.ts';
import type { Detachment } from '../../../model/report.ts';
import type { Member } from '../member.ts';

/** Subscriptions and extensions need workers, of which a hot standby must have as many as its primary. */
export const WITHOUT_WORKERS = { [WORKERS]: '0', hot_standby: 'off' };

/** Whether the server would act by itself as soon as it is promoted. */
export async function wouldAct(member: Member): Promise<boolean> {
  const { preloaded, isSubscriber } = await workersOf(member.sql());
  return isSubscriber || activeLibraries(preloaded).length > 0;
}

/** The server has been promoted. */
export async function cutOff(member: Member): Promise<NonNullable<Detachment['cutOff']>> {
  // No standby is connected that could confirm a commit.
  const more = { settings: ['synchronous_commit=local'], connectTimeoutMs: 15_000 };
  const links = await disconnect((name) => member.connections.toSelf(name, undefined, more));
  const { preloaded, altered } = await workersOf(member.sql());
  if (activeLibraries(preloaded).length === 0) return links;
  // It would override `workers: held`, and moves into the manifest.
  if (altered !== null) await member.sql().query(`alter system reset ${WORKERS}`);
  return { ...links, held: { [PRELOADED]: preloaded, ...(altered && { [WORKERS]: altered }) } };
}
