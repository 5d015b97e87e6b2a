/**
 * The foreground archiver of `pgorbit backup archive`: archives a group's WAL until it is stopped,
 * also across failovers. The archiver that agents run is in continuous.ts.
 */
import { createHash } from 'node:crypto';
import { errnoOf, messageOf, PgorbitError } from '../../system/errors.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { UpstreamError } from '../../wire/client.ts';
import { explainStore } from '../folder-store.ts';
import { OfAnotherCluster } from '../owner.ts';
import type { SystemFolder } from '../repository.ts';
import type { Store } from '../store.ts';
import { OpenArchive } from './open.ts';
import { type ArchiveSource, archiveSession, dropSlot } from './session.ts';
import type { WalPoint } from '../../wal/history.ts';

export interface ArchiverOptions {
  store: Store;
  cluster: string;
  clusterId: string;
  group: string;
  /** The level at which WAL is compressed. */
  zstd?: number | null | undefined;
  /**
   * `source` is the member from which WAL is received now. `others` are members that may still have
   * a replication slot from the time when they were the source.
   */
  find: () => Promise<{ source: ArchiveSource; others: ArchiveSource[] }>;
  onEvent: (event: ArchiveEvent) => void;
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
 * The name of the archiver's replication slot. Each repository has its own slot. pgorbit leaves
 * slots with such names alone when it manages the slots of a group.
 */
export function slotOf(store: Store): string {
  return `backup_${createHash('sha256').update(store.where).digest('hex').slice(0, 12)}`;
}

/**
 * Runs until the signal aborts. After a lost connection, a full disk or a failover it tries again.
 * Throws PgorbitError `locked` if another archiver is running, `wal-invalid` if the server no
 * longer has the WAL that the archive needs next, `permission`, `not-ours`, and OfAnotherCluster.
 */
export async function runArchiver(options: ArchiverOptions): Promise<void> {
  const { store, signal, onEvent } = options;
  const slot = slotOf(store);
  const archive = new OpenArchive({ ...options, lock: (_, key, what) => store.lock(key, what) });
  let waiting = '';
  let announced = '';
  // Slots on former sources retain WAL there. A member that was down when the source changed still
  // has its slot when it returns, so members that can't be reached are tried again later.
  const life = new Lifecycle(() => {});
  life.every(SWEEP_MS, 'dropping old slots', async () => {
    const { others } = await options.find();
    await Promise.allSettled(others.map((one) => dropSlot(one, slot, life.signal)));
  });
  try {
    while (!signal.aborted) {
      let streamed = false;
      try {
        const { source, others } = await options.find();
        await archiveSession({
          source,
          slot: { name: slot, make: true },
          signal,
          open: async ({ systemIdentifier, segmentSize }, history) => {
            const writer = { clusterId: options.clusterId, history };
            await archive.lock(store, systemIdentifier, writer);
            await archive.noteHistory(writer);
            return archive.newWriter(segmentSize, () => [source, ...others], {
              zstd: options.zstd,
            });
          },
          wanted: () => newestBackupEnd(archive.system!),
          onPoint: (point) => archive.notePoint(point),
          onStreaming: ({ timeline }) => {
            streamed = true;
            const dir = archive.system!.path('wal');
            onEvent({ kind: 'streaming', member: source.member, timeline, slot, dir });
          },
          onFlushed: ({ timeline, flushed }) => {
            const lsn = formatLsn(flushed);
            if (announced === `${timeline}:${lsn}`) return;
            onEvent({ kind: 'archived', timeline, lsn });
            waiting = '';
            announced = `${timeline}:${lsn}`;
          },
        });
      } catch (error) {
        if (signal.aborted) break;
        const told = explain(error, store.where);
        // A lock that was lost while the store could not be reached is taken again, unless another
        // process holds it by then.
        if (told.code === 'locked' && archive.held?.lost.aborted !== true) throw told;
        if (told instanceof OfAnotherCluster) throw told;
        if (['wal-invalid', 'permission', 'not-ours'].includes(told.code)) throw told;
        if (told.message !== waiting) onEvent({ kind: 'waiting', error: told });
        waiting = told.message;
      }
      await sleep(streamed ? QUICK_MS : SLOW_MS, signal);
    }
  } finally {
    await life.stop();
    await archive.close();
  }
}

/** Where the newest complete backup ends; null if there is no backup. */
export async function newestBackupEnd(
  system: SystemFolder,
): Promise<(WalPoint & { startedMs: number }) | null> {
  const label = (await system.labels()).at(-1);
  if (label === undefined) return null;
  const { timeline, stopLsn, startedAt } = await system.info(label);
  return { timeline, lsn: parseLsn(stopLsn) - 1n, startedMs: Date.parse(startedAt) };
}

/** Turns an error of the archiver into a PgorbitError with a message for the user. */
export function explain(error: unknown, where: string): PgorbitError {
  // SQLSTATEs 57Pxx: the source starts or stops. An archiver on another host would fare no better.
  if (error instanceof UpstreamError && error.state.startsWith('57P'))
    return new PgorbitError('host-unreachable', error.message, { cause: error });
  const told = explainStore(error, where);
  if (told instanceof PgorbitError) return told;
  return new PgorbitError('operation-failed', `archiving to ${where}: ${messageOf(error)}`, {
    cause: error,
    hint: errnoOf(error),
  });
}
