/** Promotes a standby. */
import { allEnded } from '../../../system/all-ended.ts';
import { PgorbitError } from '../../../system/errors.ts';
import { endClients } from '../end-clients.ts';
import type { Member } from '../member.ts';
import { processKey } from '../runtime.ts';
import { conflictEnder } from './replay.ts';

const POLL_MS = 10;
/** A promotion that takes longer than this may be waiting for a query. */
const USUAL_MS = 500;
const PROMOTE_MS = 20_000;

/** A client that outlasted the promotion of a detached site could write through its foreign servers. */
export async function keepClientsOut(member: Member): Promise<void> {
  const { orders, configurator, environment } = member;
  if (!orders.keepsClientsOut) return;
  if (!configurator.keepsClientsOut) await configurator.reload();
  // A login that began before the reload is judged by the former rules, and may have ended since.
  await endClients(member.sql(), environment.secrets, environment.machine.clock);
}

/**
 * Records that the running server is being asked to promote. This must be called before PostgreSQL
 * is asked, because the request can't be withdrawn and the promotion may complete at any time.
 */
export async function notePromotion(member: Member): Promise<void> {
  const { place, environment } = member;
  const { postmaster } = member.server;
  const { machine } = environment;
  const runtime = await machine.readRuntime(place.homeDir);
  await allEnded([
    machine.writeRuntime(place.homeDir, { ...runtime, standby: false }),
    postmaster === null
      ? null
      : machine.writePromotionAsked(place.homeDir, processKey(postmaster.id)),
  ]);
}

/**
 * Requests the promotion, and polls until it is complete. pg_promote() could wait itself, but polls
 * only every 100 ms ("Recovery Control"). Call notePromotion() before.
 */
export async function promote(member: Member, signal: AbortSignal): Promise<void> {
  const sql = member.sql();
  if (await sql.isInRecovery()) await sql.promote();
  const started = member.now();
  const endConflicts = conflictEnder(member);
  while (await sql.isInRecovery()) {
    if (member.now() - started > PROMOTE_MS) {
      throw new PgorbitError(
        'timed-out',
        `${member.place.member} was asked to promote ${PROMOTE_MS / 1000} s ago and still is in recovery`,
        { hint: `pgorbit logs ${member.place.member}` },
      );
    }
    signal.throwIfAborted();
    await endConflicts(started + USUAL_MS);
    await member.sleep(POLL_MS, signal);
  }
}

/**
 * Makes the promotion begin the timeline that was assigned to it.
 * @param wanted the assigned timeline; null if the next free one may be used
 */
export async function reserveTimelines(member: Member, wanted: number | null): Promise<void> {
  const present = member.observation?.timeline ?? 1;
  if (wanted !== null && wanted > present + 1) await member.data.reserveTimelines(present, wanted);
}
