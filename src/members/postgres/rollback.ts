/** What the preparation of kept data has to check if they are of another major version. */
import type { RestoreSource } from '../../model/restore.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Member } from './member.ts';

const STOPPED_POLL_MS = 20;
const ACCEPT = '`pgorbit upgrade --rollback --accept-loss`';

/**
 * Only the primary is certain to have every commit. In the step `stop`, this waits until its server
 * has exited, so that the answer stays true.
 * @throws `unsafe` if the restore would drop writes that it must not drop, or if that is not known
 */
export async function refuseLaterWrites(
  member: Member,
  source: RestoreSource,
  signal: AbortSignal,
): Promise<void> {
  if (source.kind !== 'kept' || source.unlessWrittenSince === undefined) return;
  const { place, environment } = member;
  if (member.orders.restore?.isPrimary !== true)
    throw new PgorbitError(
      'unsafe',
      `clients may have written since the upgrade: ${place.member}, which keeps the old data, is not the primary and can't tell`,
      {
        hint: `run \`pgorbit switchover ${place.member}\` first; ${ACCEPT} drops whatever was written`,
      },
    );
  if (member.orders.restore.wanted.step === 'stop')
    while (!hasExited(member)) await member.sleep(STOPPED_POLL_MS, signal);
  const { machine, account } = environment;
  const found = await machine.laterWrites(
    account,
    place.dataDir,
    source.unlessWrittenSince,
    signal,
  );
  if (found.kind === 'none') return;
  throw new PgorbitError(
    'unsafe',
    found.kind === 'written'
      ? `clients have written since the upgrade, first at ${found.at}`
      : `clients may have written since the upgrade: ${found.why}`,
    { hint: `${ACCEPT} returns to the old data without these writes` },
  );
}

/** The member's loop may be in the middle of a step that it began under earlier orders. */
const hasExited = ({ orders, server, doing }: Member): boolean =>
  orders.goal.kind === 'stop' && server.postmaster === null && doing === null;
