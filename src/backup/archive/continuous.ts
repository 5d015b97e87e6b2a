/**
 * The main loop of the archiver that an agent runs. After an error it tries each member that may
 * have the WAL. It runs until it is stopped or its successor, which has a higher epoch, starts.
 */
import type { ErrorReport } from '../../system/errors.ts';
import type { ArchiveProgress, ArchiveGap } from '../../model/report.ts';
import type { Succession } from '../../model/upgrade.ts';
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { formatLsn, type Lsn, segmentName, parseLsn } from '../../system/lsn.ts';
import type { Writer } from '../owner.ts';
import type { SystemFolder } from '../repository.ts';
import type { Identity } from '../../wal/receive.ts';
import { noteSuccessions } from '../succession.ts';
import type { Store } from '../store.ts';
import { explain, newestBackupEnd } from './archiver.ts';
import { holdArchive, type Held, Superseded } from './hold.ts';
import { WalGapDetector } from './wal-gap-detector.ts';
import { OpenArchive } from './open.ts';
import { type ArchiveSource, archiveSession, TimelineEnded, WalGone } from './session.ts';
import type { ArchiveWriter } from './writer.ts';
import type { WalPoint } from '../../wal/history.ts';
import { GAP, type Grant } from '../../contract/backups.ts';
import { decodeText } from '../../contract/format.ts';

/** The part of the configuration that may change while the archiver runs. */
export interface ArchiveOrders {
  /**
   * The members to stream from, in order of preference. The first member that answers and has the
   * required WAL is used. `slot` is null for a member that retains WAL without a slot.
   */
  sources: (ArchiveSource & { slot: string | null })[];
  flushMs: number;
  /** Whether a segment may be stored before an earlier one (pending.ts). */
  overtakes?: boolean | undefined;
}

export interface ContinuousOptions {
  cluster: string;
  group: string;
  grant: Grant;
  /**
   * Opens the repository. If `make` is true, a missing repository is created. Called before each
   * session that follows a failure.
   */
  open: (make: boolean) => Promise<Store>;
  /** The level at which WAL is compressed. */
  zstd?: number | null | undefined;
  /** The group's last major upgrades and rollbacks. */
  successions?: readonly Succession[] | undefined;
  /** The name of the repository in messages. */
  where: string;
  orders: () => ArchiveOrders;
  onProgress: (progress: Progress) => void;
  signal: AbortSignal;
  /** Returns milliseconds since 1970, which other processes can compare with their clocks. */
  now: () => number;
}

export interface Progress extends ArchiveProgress {
  state: 'starting' | 'streaming' | 'waiting';
  /** All WAL that the source had at this time (milliseconds since 1970) is archived. */
  currentAt: number | null;
  error: ErrorReport | null;
}

export const BEGINNING: Progress = {
  state: 'starting',
  source: null,
  timeline: null,
  lsn: null,
  segment: null,
  currentAt: null,
  error: null,
  gap: null,
};

const STREAMING = { state: 'streaming', error: null } as const;

const QUICK_MS = 200;
const SLOW_MS = 1_000;
/** How often to check for changed ArchiveOrders while WAL is received. */
const LOOK_MS = 500;
/** How often to check for WAL to upload, if the store is not a folder. */
const FLUSH_MS = 1_000;
/** After this time with a fallback source, the preferred source is tried again. */
const BACK_MS = 15_000;
/** How often to check whether a newer backup has made a gap in the archive harmless. */
const GAP_LOOK_MS = 30_000;

/** A session that has not begun to stream after this time is reported, and goes on trying. */
const BEGIN_MS = 15_000;

/** Its code keeps the archiver on this host: a start that is only slow would never end otherwise. */
const notBegun = (where: string): ErrorReport => ({
  code: 'timed-out',
  message: `archiving to ${where} has not begun within ${BEGIN_MS / 1000} s`,
  hint: 'check whether the disk, network file system or store of the repository answers',
});

/** The file that records the newest range of WAL that is missing from the archive. */
const GAP_FILE = 'gap.json';
/** The maximum number of WAL positions that ArchiveLag remembers. */
const KEPT_MOMENTS = 1_000;

/** Runs until the signal aborts. Throws Superseded if an archiver with a higher epoch starts. */
export async function archiveContinuously(options: ContinuousOptions): Promise<void> {
  const { signal, orders } = options;
  const archiver = new Continuous(options);
  try {
    for (let attempt = 0; !signal.aborted;) {
      const { sources } = orders();
      const source = sources[attempt % Math.max(1, sources.length)];
      const streamed = source !== undefined && (await archiver.session(source));
      attempt = streamed ? 0 : attempt + 1;
      await sleep(streamed ? QUICK_MS : SLOW_MS, signal);
    }
  } finally {
    await archiver.stop();
  }
}

class Continuous {
  readonly #options: ContinuousOptions;
  readonly #lag: ArchiveLag;
  readonly #gapDetector: WalGapDetector;
  readonly #life = new Lifecycle((error) =>
    this.#tell({ error: explain(error, this.#options.where).toReport() }),
  );
  #progress = BEGINNING;
  #store: Store | null = null;
  /** The furthest position that this process knows to be stored. */
  #stored: WalPoint = { timeline: 0, lsn: 0n };
  /** Whether the store has yet to take WAL after a refusal or a start. A connection proves nothing. */
  #isUnproven = false;
  readonly #archive: OpenArchive<Held>;

  constructor(options: ContinuousOptions) {
    this.#options = options;
    this.#archive = new OpenArchive({
      ...options,
      lock: (...at) => holdArchive(...at, options.grant),
    });
    this.#lag = new ArchiveLag(options.now);
    this.#gapDetector = new WalGapDetector(options.now);
    this.#life.every(GAP_LOOK_MS, 'checking whether the gap still matters', async () => {
      if (this.#progress.gap !== null) this.#tell({ gap: await readGap(this.#archive.system!) });
    });
  }

  async stop(): Promise<void> {
    await this.#life.stop();
    await this.#archive.close();
  }

  /** Streams from one source until the connection ends. Returns whether any WAL arrived. */
  async session(source: ArchiveOrders['sources'][number]): Promise<boolean> {
    const { signal, orders, now } = this.#options;
    const began = now();
    const { flushMs } = orders();
    const cut = new AbortController();
    let streamed = false;
    const watch = setInterval(() => {
      if (!streamed && now() - began > BEGIN_MS && this.#progress.error === null)
        this.#tell({ state: 'waiting', error: notBegun(this.#options.where) });
      if (!keepsSource(source, orders().sources, now() - began) || orders().flushMs !== flushMs)
        cut.abort();
    }, LOOK_MS);
    try {
      this.#store ??= await this.#options.open(this.#archive.held === null);
      await archiveSession({
        source,
        slot: source.slot === null ? null : { name: source.slot, make: false },
        signal: AbortSignal.any([signal, cut.signal]),
        // A store that is not a folder decides itself when to upload an incomplete segment.
        flushMs: this.#store.local('.') === null ? Math.min(flushMs, FLUSH_MS) : flushMs,
        start: this.#gapDetector.start(orders().sources.map(({ member }) => member)),
        open: (identity, history) => this.#open(identity, history),
        first: ({ systemIdentifier }) => this.#firstWal(systemIdentifier),
        wanted: () => newestBackupEnd(this.#archive.system!),
        check: () => this.#archive.held?.check(),
        onStreaming: (from, hasBacklog) => {
          streamed = true;
          // The previous archiver may have left the backlog because the store refuses it.
          if (hasBacklog && this.#stored.timeline === 0) this.#isUnproven = true;
          this.#streams(source.member, from);
        },
        onPoint: (point) => this.#archive.notePoint(point),
        onRefused: () => void (this.#isUnproven = true),
        onFlushed: (writer, sourceEnd) => this.#flushed(writer, sourceEnd, streamed),
      });
    } catch (error) {
      if (error instanceof Superseded) throw error;
      const isOrderly = cut.signal.aborted || (streamed && error instanceof TimelineEnded);
      if (!signal.aborted && !isOrderly) this.#failed(source.member, error);
    } finally {
      clearInterval(watch);
    }
    return streamed;
  }

  async #open(
    { systemIdentifier, segmentSize }: Identity,
    history: Writer['history'],
  ): Promise<ArchiveWriter> {
    const {
      orders,
      grant: { clusterId },
      successions = [],
    } = this.#options;
    const archive = this.#archive;
    if (await archive.lock(this.#store!, systemIdentifier, { clusterId, history }))
      this.#tell({ gap: await readGap(archive.system!) });
    archive.held!.check();
    await archive.noteHistory({ clusterId, history });
    await noteSuccessions(archive.system!, successions, clusterId);
    return archive.newWriter(segmentSize, () => orders().sources, {
      partialMs: orders().flushMs,
      zstd: this.#options.zstd,
      mayOvertake: () => orders().overtakes === true,
    });
  }

  #firstWal(systemIdentifier: string): WalPoint | null {
    const { to, start = null } = this.#options.successions?.at(-1) ?? {};
    return to === systemIdentifier && start !== null ? { timeline: 1, lsn: parseLsn(start) } : null;
  }

  #streams(source: string, from: WalPoint): void {
    const gap = this.#gapDetector.found(from);
    if (isAfter(from, this.#stored)) this.#stored = from;
    this.#tell({ source, timeline: from.timeline, ...(!this.#isUnproven && STREAMING) });
    if (gap === null) return;
    const told = {
      timeline: gap.from.timeline,
      from: formatLsn(gap.from.lsn),
      to: formatLsn(gap.to.lsn),
    };
    this.#tell({ gap: told });
    this.#life.run('recording the gap', () => writeGap(this.#archive.system!, told));
  }

  #flushed(writer: ArchiveWriter, sourceEnd: Lsn, streamed: boolean): void {
    const { flushed, timeline, segmentSize } = writer;
    this.#lag.saw(sourceEnd, flushed);
    if (!streamed) return;
    const hasGrown = isAfter({ timeline, lsn: flushed }, this.#stored);
    if (hasGrown) this.#stored = { timeline, lsn: flushed };
    const isMended = this.#isUnproven && (hasGrown || flushed >= sourceEnd);
    if (isMended) this.#isUnproven = false;
    this.#tell({
      timeline,
      lsn: formatLsn(flushed),
      segment: segmentName(timeline, flushed - 1n, segmentSize),
      currentAt: this.#lag.currentAt,
      ...(isMended && STREAMING),
    });
  }

  #failed(member: string, error: unknown): void {
    const told = explain(error, this.#options.where).toReport();
    if (error instanceof WalGone) this.#gapDetector.lacks(member, error.due);
    // An error about missing WAL takes precedence over one about an unreachable member.
    const known =
      this.#gapDetector.any && !(error instanceof WalGone) ? this.#progress.error : null;
    // Another file system may be mounted at the repository's path by now, so the repository is
    // opened and checked again before anything is written.
    this.#store = null;
    this.#tell({ state: 'waiting', error: known ?? told });
  }

  #tell(change: Partial<Progress>): void {
    this.#progress = { ...this.#progress, ...change };
    this.#options.onProgress(this.#progress);
  }
}

const isAfter = (a: WalPoint, b: WalPoint): boolean =>
  a.timeline > b.timeline || (a.timeline === b.timeline && a.lsn > b.lsn);

/** True if `source` is the preferred source, or a fallback in use for less than BACK_MS. */
function keepsSource(
  source: ArchiveSource,
  sources: readonly ArchiveSource[],
  lastedMs: number,
): boolean {
  const at = sources.findIndex(
    (one) =>
      one.member === source.member &&
      one.host === source.host &&
      one.port === source.port &&
      one.password === source.password,
  );
  return at === 0 || (at > 0 && lastedMs < BACK_MS);
}

async function writeGap(system: SystemFolder, gap: ArchiveGap): Promise<void> {
  await system.store.put(system.key(GAP_FILE), Buffer.from(`${JSON.stringify(gap)}\n`));
}

/** The newest gap, unless a newer backup ends after it and so does not need that WAL. */
export async function readGap(system: SystemFolder): Promise<ArchiveGap | null> {
  const text = await system.store.get(system.key(GAP_FILE));
  if (text === null) return null;
  const gap = decodeText(GAP, text, system.path(GAP_FILE));
  const backup = await newestBackupEnd(system);
  if (backup === null || backup.timeline < gap.timeline) return gap;
  if (backup.lsn >= parseLsn(gap.to)) return null;
  // After a restore in place, a later backup can end at an earlier position.
  const recordedMs = (await system.store.stat(system.key(GAP_FILE)))?.modifiedMs ?? Infinity;
  return backup.timeline > gap.timeline && backup.startedMs > recordedMs ? null : gap;
}

/** Determines up to which time the source's WAL is archived. Pure except for its clock. */
export class ArchiveLag {
  readonly #now: () => number;
  /** Ends of the source's WAL that are not archived yet, and when they were seen. */
  #ahead: { at: number; end: Lsn }[] = [];
  #currentAt: number | null = null;

  /** @param now returns the time in milliseconds since 1970 */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Notes that the source has WAL up to `sourceEnd`, and that it is archived up to `archived`. */
  saw(sourceEnd: Lsn, archived: Lsn): void {
    const now = this.#now();
    // After a restore the WAL ends earlier, and what lay beyond is never archived.
    while ((this.#ahead.at(-1)?.end ?? 0n) > sourceEnd) this.#ahead.pop();
    while (this.#ahead[0] !== undefined && this.#ahead[0].end <= archived)
      this.#currentAt = this.#ahead.shift()!.at;
    if (sourceEnd <= archived) this.#currentAt = now;
    else if (this.#ahead.length < KEPT_MOMENTS) this.#ahead.push({ at: now, end: sourceEnd });
  }

  /** The time up to which WAL is archived, in milliseconds since 1970; null if unknown. */
  get currentAt(): number | null {
    return this.#currentAt;
  }
}
