/**
 * Archives the WAL of a group until it is stopped. After a failover it continues with the new
 * source.
 */
import { createHash } from 'node:crypto';
import { errnoOf, PgorbitError } from '../../system/errors.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { explainStore } from '../folder-store.ts';
import { SystemFolder } from '../repository.ts';
import type { Held, Store } from '../store.ts';
import { type OpenArchive, openArchive } from './open.ts';
import { type ArchiveSource, archiveSession, dropSlot } from './session.ts';
import type { ArchivePosition } from './writer.ts';

export interface ArchiverOptions {
  store: Store;
  cluster: string;
  group: string;
  /**
   * `source` is the member from which WAL is received now. `others` are members that may still have
   * a replication slot from the time when they were the source.
   */
  find: () => Promise<{ source: ArchiveSource; others: ArchiveSource[] }>;
  onEvent: (event: ArchiveEvent) => void;
  now: () => number;
  signal: AbortSignal;
}

export type ArchiveEvent =
  | { kind: 'streaming'; member: string; timeline: number; slot: string; dir: string }
  /** Everything before `lsn` is archived. */
  | { kind: 'archived'; timeline: number; lsn: string }
  /** The connection could not be made, or was lost. The archiver tries again. */
  | { kind: 'waiting'; error: PgorbitError };

const QUICK_MS = 200;
const SLOW_MS = 1_000;
const SWEEP_MS = 30_000;

/**
 * The name of the archiver's replication slot. Each repository has its own. pgorbit leaves slots
 * with such names alone when it manages the slots of a group.
 */
export function slotOf(store: Store): string {
  return `backup_${createHash('sha256').update(store.where).digest('hex').slice(0, 12)}`;
}

/**
 * Runs until the signal aborts. After a lost connection, a full disk or a failover it tries again.
 * Throws PgorbitError `locked` if another archiver is running, `wal-invalid` if the server no
 * longer has the WAL that the archive needs next, `permission`, and `not-ours`.
 */
export async function runArchiver(options: ArchiverOptions): Promise<void> {
  const { store, signal, onEvent } = options;
  const slot = slotOf(store);
  let held: (Held & { name: string }) | null = null;
  let archive: OpenArchive | null = null;
  let waiting = '';
  let announced = '';
  // A member that was down when the source changed still has its old slot when it returns. Members
  // that can't be reached are tried again later.
  const life = new Lifecycle(() => {});
  life.every(SWEEP_MS, 'dropping old slots', async () =>
    leaveOthers((await options.find()).others, slot, life.signal),
  );
  try {
    while (!signal.aborted) {
      let streamed = false;
      try {
        const { source, others } = await options.find();
        let system: SystemFolder | null = null;
        const session = archiveSession({
          source,
          slot: { name: slot, make: true },
          now: options.now,
          signal,
          open: async (identity) => {
            system = new SystemFolder(
              store,
              SystemFolder.nameOf(options.cluster, options.group, identity.systemIdentifier),
            );
            await archive?.close();
            archive = null;
            if (held?.name !== system.name || held.lost.aborted) {
              await held?.release();
              held = null;
              const { lost, release } = await store.lock(
                system.key('archive.lock'),
                `the archiver of ${options.cluster}`,
              );
              held = { name: system.name, lost, release };
            }
            archive = await openArchive(
              system,
              identity.segmentSize,
              () => [source, ...others],
              held.lost,
            );
            return archive.writer;
          },
          wanted: async () => (system === null ? null : newestBackupEnd(system)),
          onStreaming: ({ timeline }) => {
            streamed = true;
            onEvent({
              kind: 'streaming',
              member: source.member,
              timeline,
              slot,
              dir: system === null ? store.where : system.path('wal'),
            });
          },
          onFlushed: (writer) => {
            const lsn = `${writer.timeline}:${formatLsn(writer.flushed)}`;
            if (lsn !== announced)
              onEvent({
                kind: 'archived',
                timeline: writer.timeline,
                lsn: formatLsn(writer.flushed),
              });
            if (lsn !== announced) waiting = '';
            announced = lsn;
          },
        });
        await session;
      } catch (error) {
        if (signal.aborted) break;
        const told = explain(error, store.where);
        // A lock that was lost while the store could not be reached is taken again, unless another
        // process holds it by then.
        const lost = (held as Held | null)?.lost.aborted === true;
        if (
          (told.code === 'locked' && !lost) ||
          told.code === 'wal-invalid' ||
          told.code === 'permission' ||
          told.code === 'not-ours'
        )
          throw told;
        if (told.message !== waiting) onEvent({ kind: 'waiting', error: told });
        waiting = told.message;
      }
      await sleep(streamed ? QUICK_MS : SLOW_MS, signal);
    }
  } finally {
    await life.stop();
    await (archive as OpenArchive | null)?.close();
    await (held as Held | null)?.release();
  }
}

/** Where the newest complete backup ends; null if there is no backup. */
export async function newestBackupEnd(system: SystemFolder): Promise<ArchivePosition | null> {
  const label = (await system.labels()).at(-1);
  if (label === undefined) return null;
  const { timeline, stopLsn } = await system.info(label);
  return { timeline, lsn: parseLsn(stopLsn) - 1n };
}

/**
 * Drops the archiver's slots on former sources, because they retain WAL there. A member that does
 * not answer is tried again the next time.
 */
async function leaveOthers(
  others: readonly ArchiveSource[],
  slot: string,
  signal: AbortSignal,
): Promise<void> {
  await Promise.allSettled(others.map((one) => dropSlot(one, slot, signal)));
}

/** Turns an error of the archiver into a PgorbitError with a message for the user. */
export function explain(error: unknown, where: string): PgorbitError {
  const told = explainStore(error, where);
  if (told instanceof PgorbitError) return told;
  return new PgorbitError(
    'operation-failed',
    `archiving to ${where}: ${error instanceof Error ? error.message : String(error)}`,
    { cause: error, hint: errnoOf(error) },
  );
}
