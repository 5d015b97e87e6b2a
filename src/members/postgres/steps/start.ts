/**
 * Starts a member's server. If changed settings prevent it from starting, it is started with their
 * former values.
 */
import { toReport } from '../../../system/errors.ts';
import { formerSettings } from '../former-settings.ts';
import type { Member } from '../member.ts';
import type { RefusedSettings } from '../runtime.ts';
import { placeTablespaces } from '../tablespaces.ts';

/** @throws `fenced`, `locked`, `unsafe`, and the errors of startPostgres() */
export async function start(member: Member, as: 'primary' | 'standby'): Promise<void> {
  const { environment, orders, place } = member;
  // A crash directly after a promotion leaves restore_command pointing at the predecessor, whose
  // WAL may have diverged since.
  const takesOver = orders.goal.kind === 'promote' && orders.spec.storage === 'shared';
  if (takesOver && !(await member.lookAtData()).standbySignal)
    await environment.machine.closeRestore(place.homeDir);
  const failure = await member.log.failedStart();
  if (failure !== null && !(await placeTablespaces(member)))
    return member.start(as, await refusedFor(member, as, failure));
  try {
    await member.start(as);
  } catch (error) {
    const refused = await refusedFor(member, as, error);
    if (refused === undefined) throw error;
    await member.start(as, refused);
  }
}

/** The former settings to start with after this failure; undefined if they would not help. */
async function refusedFor(
  member: Member,
  as: 'primary' | 'standby',
  failure: unknown,
): Promise<RefusedSettings | undefined> {
  const { former = {} } = await member.environment.machine.readRuntime(member.place.homeDir);
  const { control } = await member.lookAtData();
  const why = toReport(failure);
  const limits = as === 'standby' && 'limits' in control ? control.limits : null;
  const settings = formerSettings(why, former, limits);
  return settings === null ? undefined : { settings, why: why.message };
}
