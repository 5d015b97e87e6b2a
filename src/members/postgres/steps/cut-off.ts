/** Keeps a member that is detached beside its source from acting on other systems. */
import { disconnect } from '../../../backup/copy/reconnect.ts';
import { AUTO_CONF_FILE } from '../../../engine/config.ts';
import { activeLibraries, PRELOADED } from '../../../engine/extensions.ts';
import type { Detachment } from '../../../model/report.ts';
import type { Member } from '../member.ts';

const WORKERS = 'max_worker_processes';

/** Subscriptions and extensions need workers, of which a hot standby must have as many as its primary. */
export const WITHOUT_WORKERS = { [WORKERS]: '0', hot_standby: 'off' };

interface Facts {
  preloaded: string;
  isSubscriber: boolean;
  /** What ALTER SYSTEM has made of max_worker_processes. */
  altered: string | null;
}

const FACTS = `
  select current_setting('${PRELOADED}') as preloaded,
    exists (select from pg_subscription where subenabled) as "isSubscriber",
    (select setting from pg_file_settings where name = '${WORKERS}' and sourcefile like '%/${AUTO_CONF_FILE}'
      order by seqno desc limit 1) as altered`;

const factsOf = async (member: Member): Promise<Facts> =>
  (await member.sql().query<Facts>(FACTS))[0]!;

/** Whether the server would act by itself as soon as it is promoted. */
export async function wouldAct(member: Member): Promise<boolean> {
  const { preloaded, isSubscriber } = await factsOf(member);
  return isSubscriber || activeLibraries(preloaded).length > 0;
}

/** The server has been promoted. */
export async function cutOff(member: Member): Promise<NonNullable<Detachment['cutOff']>> {
  // No standby is connected that could confirm a commit.
  const more = { settings: ['synchronous_commit=local'], connectTimeoutMs: 15_000 };
  const links = await disconnect((name) => member.connections.toSelf(name, undefined, more));
  const { preloaded, altered } = await factsOf(member);
  if (activeLibraries(preloaded).length === 0) return links;
  // It would override `workers: held`, and moves into the manifest.
  if (altered !== null) await member.sql().query(`alter system reset ${WORKERS}`);
  return { ...links, held: { [PRELOADED]: preloaded, ...(altered && { [WORKERS]: altered }) } };
}
