/**
 * Creates a new member's data by a base backup. This is used for local storage, and if the upstream
 * is on another site. The source is the upstream, or the member that the goal names as `base`.
 * The slot is created before the backup, so that no WAL after the backup is lost, and advances with
 * the WAL that the backup streams. The marker file is completed last, so that only a complete copy
 * counts.
 */
import type { BaseBackupProgress } from '../../../engine/basebackup/basebackup.ts';
import { hasCode, PgorbitError, toReport } from '../../../system/errors.ts';
import type { Member } from '../member.ts';
import { sourceAt } from '../source.ts';
import { makeSlotOn, type AttachOrder, type AttachTimes } from './attach.ts';
import { remoteTlsTo } from '../../orders.ts';

export async function attachByCopy(
  member: Member,
  order: AttachOrder,
  signal: AbortSignal,
): Promise<AttachTimes> {
  const { place, environment } = member;
  const { machine, volume } = environment;
  const { upstream, slot, name } = order.goal;
  const source = order.goal.base ?? upstream;
  const remoteTls = remoteTlsTo(member.orders, source);
  const foreign = sourceAt(environment.secrets, source);
  await member.folder.prepareHome();
  if (order.goal.makesSlot === true)
    await machine.makeLoggerSlot(
      upstream,
      slot,
      environment.secrets.replication,
      remoteTlsTo(member.orders, upstream),
    );
  else await makeSlotOn(member, upstream, slot);
  await member.storage.create(member.folder.marker(0, order.term));
  member.nowDoing(`waiting for a ${order.checkpoint} checkpoint of ${source.member}`);
  const { user, password } = environment.secrets.replication;
  const isUpstream = source.member === upstream.member;
  // A logger keeps the WAL of its slots without a limit.
  const keeper =
    isUpstream || order.goal.makesSlot === true ? null : slotKeeper(member, order.goal);
  const started = member.now();
  await volume.makeData(place.dir);
  const { durations } = await member.copies
    .take(
      source,
      {
        source: {
          host: source.address,
          port: source.port,
          user,
          password,
          applicationName: `${name} base backup`,
          remoteTls: foreign ? undefined : remoteTls,
        },
        foreign,
        checkpoint: order.checkpoint,
        rate: order.rate,
        wal: true,
        standby: { slot: isUpstream ? slot : null },
        label: `pgorbit ${slot}`,
      },
      (progress) => {
        if (progress.walLsn !== undefined) keeper?.advance(progress.walLsn);
        member.nowDoing(describeCopy(source.member, progress, member.now() - started));
      },
      signal,
    )
    .catch((error: unknown) => nameOldData(member, error))
    .finally(() => keeper?.close());
  await member.storage.releaseLeftWal();
  await member.configurator.becomeStandby();
  await member.folder.writeMarker(order.incarnation, order.term);
  return {
    checkpoint: durations.checkpoint,
    copy: durations.copy + durations.sync,
    method: 'base backup',
  };
}

/** Throws the error. If the disk is full, its hint names the old data that take the space. */
async function nameOldData({ storage, orders }: Member, error: unknown): Promise<never> {
  // An automatic repair puts its old data back.
  const mayHelp = hasCode(error, 'volume-full') && orders.record.automatic !== true;
  const aside = mayHelp ? await storage.dispensable() : null;
  if (aside === null) throw error;
  throw new PgorbitError('volume-full', toReport(error).message, {
    hint: `free space on its disk; or, if the primary works, delete its old data in ${aside}/data`,
    cause: error,
  });
}

const ADVANCE =
  'select pg_replication_slot_advance(slot_name, $2::pg_lsn) from pg_replication_slots where slot_name = $1 and not active and restart_lsn < $2::pg_lsn';

/**
 * Advances the slot at the upstream while another member sends the WAL. A failure only leaves the
 * slot behind until the next call.
 */
function slotKeeper(
  member: Member,
  { upstream, slot }: AttachOrder['goal'],
): { advance: (lsn: string) => void; close: () => Promise<void> } {
  const session = member.connections.to(upstream);
  let running: Promise<unknown> | null = null;
  return {
    advance(lsn) {
      running ??= session
        .query(ADVANCE, [slot, lsn])
        .catch((error: unknown) => member.environment.log.debug({ err: error }, 'a slot stays'))
        .finally(() => (running = null));
    },
    async close() {
      await running;
      await session.close();
    },
  };
}

const MB = 1024 * 1024;

/** Describes the progress: the bytes copied, the rate and the remaining time. Pure. */
export function describeCopy(
  source: string,
  { done, total, step }: BaseBackupProgress,
  ms: number,
): string {
  if (step === 'checkpoint') return `waiting for a checkpoint of ${source}`;
  if (step === 'sync') return `writing the copy of ${source} through to the disk`;
  const rate = done / Math.max(1, ms / 1000);
  const left = rate === 0 ? '' : `, ${span(Math.ceil((total - done) / rate))} left`;
  return `copying ${source}: ${Math.floor(done / MB)} of ${Math.ceil(total / MB)} MB (${Math.floor((100 * done) / Math.max(1, total))} %), ${(rate / MB).toFixed(rate < 10 * MB ? 1 : 0)} MB/s${left}`;
}

function span(seconds: number): string {
  if (seconds < 120) return `${seconds} s`;
  const minutes = Math.ceil(seconds / 60);
  return minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
