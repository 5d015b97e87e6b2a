/**
 * Creates a new member's data by cloning a folder on the shared volume, usually its upstream's.
 * First the slot is created, so that no WAL after the clone is lost. Then a checkpoint is run, so
 * that the clone starts quickly. After the clone, the marker file is completed, so that only a
 * complete clone counts.
 */
import { inSession } from '../../../engine/sql.ts';
import { PgorbitError } from '../../../system/errors.ts';
import type { Endpoint, Goal } from '../../../model/record.ts';
import type { Cloner } from '../../storage/storage.ts';
import { CHECKPOINT_MS, type PostgresClient } from '../client.ts';
import type { Member } from '../member.ts';

export interface AttachOrder {
  goal: Extract<Goal, { kind: 'follow' }>;
  incarnation: number;
  term: number;
  checkpoint: 'fast' | 'spread';
  /**
   * The maximum rate at which a base backup reads its source, in bytes per second; null for no
   * limit.
   */
  rate: number | null;
}

/** The duration of each part in ms, and how the data were copied. */
export interface AttachTimes {
  checkpoint: number;
  copy: number;
  method: 'clone' | 'snapshot' | 'base backup' | 'reuse of files';
}

/** @returns null if the source can't be cloned, so that the member needs a base backup */
export async function attach(
  member: Member,
  cloner: Cloner,
  order: AttachOrder,
  signal: AbortSignal,
): Promise<AttachTimes | null> {
  const { place } = member;
  await cloner.requireRoom();
  await member.folder.prepareHome();
  const source = order.goal.base ?? order.goal.upstream;
  const server = member.connections.to(source);
  const started = member.now();
  try {
    if (order.goal.base === undefined) await server.makeSlot(order.goal.slot);
    else await makeSlotOn(member, order.goal.upstream, order.goal.slot);
    const isWhole = !(await server.hasTablespacesOutside());
    if (!isWhole && !cloner.takesTablespaces) return null;
    member.nowDoing(`waiting for a ${order.checkpoint} checkpoint of ${source.member}`);
    // Tablespaces outside the data directory are copied after the snapshot, so not atomically.
    const atomic = cloner.atomic && isWhole;
    const clone = async (): Promise<number> => {
      const from = member.now();
      member.nowDoing(`cloning ${source.member}`);
      const { notes, tablespaces } = await cloner.clone(
        member.folder.marker(0, order.term),
        signal,
      );
      if (atomic && tablespaces.length > 0)
        throw new PgorbitError(
          'operation-failed',
          `a tablespace was created while ${source.member} was cloned`,
          { hint: 'the clone is made again' },
        );
      for (const note of notes)
        member.tell({ level: 'info', kind: 'clone-note', message: `${place.member}: ${note}` });
      return member.now() - from;
    };
    let duration: number;
    let label: string | null = null;
    if (atomic && order.checkpoint === 'fast') {
      await server.checkpoint();
      duration = await clone();
    } else {
      // pg_backup_start() is also the only way to request a spread checkpoint and to wait for it.
      ({ label, duration } = await underBackup(server, order, clone));
      // An atomic clone needs no backup_label. It starts with crash recovery from its own
      // pg_control.
      if (atomic) label = null;
    }
    await makeStandby(member, label);
    await member.folder.writeMarker(order.incarnation, order.term);
    return { checkpoint: member.now() - started - duration, copy: duration, method: 'clone' };
  } finally {
    await server.close();
  }
}

/**
 * Runs `clone` during a backup ("Making a Base Backup Using the Low Level API"). The backup must be
 * started and stopped in the same session, and backup_label is written into the copy only.
 */
async function underBackup(
  server: PostgresClient,
  order: AttachOrder,
  clone: () => Promise<number>,
): Promise<{ label: string; duration: number }> {
  await server.query(
    'select pg_backup_start($1, fast => $2)',
    [`pgorbit ${order.goal.slot}`, order.checkpoint === 'fast'],
    { timeoutMs: CHECKPOINT_MS },
  );
  const duration = await clone();
  const rows = await server.query<{ label: string }>(
    'select labelfile as label from pg_backup_stop(wait_for_archive => false)',
    [],
    { timeoutMs: CHECKPOINT_MS },
  );
  const label = rows[0]?.label;
  if (label === undefined)
    throw new PgorbitError('postgres-failed', 'pg_backup_stop returned nothing');
  return { label, duration };
}

/**
 * Removes the files that concern only the source, and makes the copy a standby's data directory.
 */
export async function makeStandby(member: Member, label: string | null): Promise<void> {
  await member.data.finishClone(label);
  await member.storage.releaseLeftWal();
  await member.configurator.becomeStandby();
}

export async function makeSlotOn(member: Member, upstream: Endpoint, slot: string): Promise<void> {
  await inSession(member.connections.to(upstream), (session) => session.makeSlot(slot));
}
