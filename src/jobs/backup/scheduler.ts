/**
 * Watches one repository of a group, and carries out what its `backup` in the manifest asks for. It
 * runs in a child of the archiving host's agent (agent/host/backups.ts), which restarts it after a
 * failure, and after each backup or test restore, so that their memory is released.
 */
import type { ScheduleNews, ScheduleOrders } from './messages.ts';
import {
  readContinuation,
  readCoverage,
  type Continuation,
  type Coverage,
} from '../../backup/coverage.ts';
import { reviewDamagedSegments } from '../../backup/damaged-wal.ts';
import { ifDamaged } from '../../backup/info.ts';
import { firstMarkAfter } from '../../backup/marks.ts';
import { OfAnotherCluster, readOwner } from '../../backup/owner.ts';
import { pruneBackups } from '../../backup/remove.ts';
import { SystemFolder } from '../../backup/repository.ts';
import type { Store } from '../../backup/store.ts';
import { relativesOf } from '../../backup/succession.ts';
import type { BackupInfo } from '../../contract/backups.ts';
import { repositoryAt } from '../../contract/repositories.ts';
import { unarchivedDatanodes } from '../../decide/cluster/shards.ts';
import {
  awaitsArchiver,
  chooseJob,
  firstBackup,
  nextBackup,
  nextTest,
  type DueBackup,
  type Job,
} from '../../decide/cluster/backups.ts';
import type { ArchiveStatus } from '../../model/api.ts';
import type { BackupStatus, BackupTask, MarksStatus } from '../../model/backups.ts';
import { hasCode, PgorbitError, toReport } from '../../system/errors.ts';
import type { EventDraft } from '../../system/event.ts';
import { Bell } from '../../system/lifecycle.ts';
import type { Control } from '../../common/control.ts';
import { formatBytes, formatMs } from '../../common/units.ts';
import { repositoryOf } from '../repository.ts';
import { Marker } from './marker.ts';
import { takeScheduled } from './scheduled-backup.ts';
import type { StoredOptions } from '../stored.ts';
import { failureOf, lastTest, testRestore } from '../restore/test-restore.ts';

/** How often the names of the backups are read, so that those taken by hand count. */
const LOOK_MS = { folder: 2_000, bucket: 20_000 };
/** How often the whole archive is listed and pruned even if no backup has come or gone. */
const REVIEW_MS = 3_600_000;

const iso = (time: number): string => new Date(time).toISOString();

interface Next {
  job: Job | null;
  due: DueBackup | null;
}

export class Scheduler {
  readonly #control: Control;
  readonly #orders: () => ScheduleOrders;
  readonly #tell: (news: ScheduleNews) => void;
  readonly #bell = new Bell();
  #system: SystemFolder | null = null;
  #task: BackupTask = 'look';
  #running: BackupStatus['running'] = null;
  /** What the repository had when `key` described it. */
  #known: {
    key: string;
    looks: number;
    until: number;
    coverage: Coverage;
    /** Null unless it is a sharded cluster with marks. */
    marked: Continuation | null;
    former: SystemFolder[];
  } | null = null;
  #pruneAt = 0;
  #marker: Marker | null = null;
  #marks: MarksStatus = { from: null, until: null, problem: null };
  #exposedSince: number | null;

  /** @param orders returns the newest orders of the agent */
  constructor(control: Control, orders: () => ScheduleOrders, tell: (news: ScheduleNews) => void) {
    let step = '';
    const show = (progress: string): void =>
      this.#show(this.#running && { ...this.#running, progress });
    this.#control = {
      ...control,
      progress: {
        ...control.progress,
        step: (text) => show((step = text)),
        detail: (text) => show(`${step}: ${text}`),
      },
    };
    this.#orders = orders;
    this.#tell = tell;
    this.#exposedSince = orders().exposedSince;
  }

  get #repository(): StoredOptions & { repo: string } {
    const { to, packing } = this.#orders().repository.archive;
    return { repo: to, ...(packing?.keyFile != null && { keyFile: packing.keyFile }) };
  }

  /** Returns after a backup, a test restore or a failure, or when the signal aborts. */
  async run(): Promise<void> {
    const control = this.#control;
    const { document, group, systemIdentifier } = this.#orders();
    const ended = new AbortController();
    let marking: Promise<void> | undefined;
    try {
      const store = await this.#open();
      const system = SystemFolder.of(store, document.spec.cluster, group, systemIdentifier);
      this.#system = system;
      const pause = store.local('.') === null ? LOOK_MS.bucket : LOOK_MS.folder;
      while (!control.signal.aborted) {
        const barred = await this.#barred(system);
        if (this.#wantsMarks && !barred.includes('prune'))
          marking ??= (this.#marker = new Marker(control, this.#orders, system)).run(
            ended.signal,
            (news) => this.#showMarks(news),
          );
        const { job, due } = await this.#look(system, barred);
        if (job !== null && (await this.#attempt(system, job))) return;
        const untilDue = (due?.at ?? Infinity) - Date.now();
        if (job !== 'prune' || this.#pruneAt < Date.now())
          await this.#bell.wait(untilDue > 0 ? Math.min(pause, untilDue) : pause, control.signal);
      }
    } catch (error) {
      if (!control.signal.aborted) this.#tell({ ended: this.#task, error: toReport(error) });
    } finally {
      ended.abort();
      await marking;
    }
  }

  get #wantsMarks(): boolean {
    const { document, group } = this.#orders();
    const { sharding, backup } = document.spec.groups[group]!;
    return sharding !== undefined && backup !== undefined;
  }

  /** The archivers of the datanodes by name, unless the cluster can have no marks. */
  get #datanodes(): Map<string, ArchiveStatus | undefined> | null {
    const { document, group, repository, status } = this.#orders();
    const { to } = repository.archive;
    if (!this.#wantsMarks || unarchivedDatanodes(document.spec, group, to).length > 0) return null;
    const archiverOf = (name: string): ArchiveStatus | undefined =>
      repositoryAt(
        status.groups.find((one) => one.name === name),
        to,
      )?.archive;
    return new Map(
      document.spec.groups[group]!.sharding!.datanodes.map((name) => [name, archiverOf(name)]),
    );
  }

  #showMarks(news: Partial<MarksStatus>): void {
    this.#tell({ marks: (this.#marks = { ...this.#marks, ...news }) });
  }

  async #showFirstMark(gtm: SystemFolder, oldest: BackupInfo | undefined): Promise<void> {
    const first =
      oldest && (await firstMarkAfter(gtm, Date.parse(oldest.stoppedAt)).catch(ifDamaged(null)));
    this.#showMarks({ from: first == null ? null : iso(first) });
  }

  /** Waits for a repository that the archiver has yet to create. That one tells if it can't. */
  async #open(): Promise<Store> {
    const control = this.#control;
    for (;;) {
      const [{ hasBegun }, { repo, ...options }] = [this.#orders(), this.#repository];
      try {
        return await repositoryOf(control, repo, options);
      } catch (error) {
        if (hasBegun || !hasCode(error, 'no-such-backup')) throw error;
      }
      await this.#bell.wait(LOOK_MS.folder, control.signal);
      control.signal.throwIfAborted();
    }
  }

  /** Reads the archive at once, also beside a job, which may take hours. */
  lookAgain(): void {
    this.#bell.ring();
    // An error shows again in the look after the job.
    if (this.#running !== null) this.#survey(this.#system!, []).catch(() => undefined);
  }

  /**
   * The jobs that have to wait until the archiver has claimed the folder, because it may be that of
   * this cluster's source. An archiver that finds no room has been admitted.
   */
  async #barred(system: SystemFolder): Promise<Job[]> {
    const { clusterId, archiver } = this.#orders();
    const owner = await readOwner(system);
    if (owner !== null && owner.clusterId !== clusterId)
      throw new OfAnotherCluster(system, owner.successor);
    const isAdmitted = owner !== null || archiver.error?.code === 'volume-full';
    if (!isAdmitted) return ['backup', 'test', 'prune'];
    // The WAL after a backup would be missing.
    const archivers = [...(this.#datanodes?.values() ?? [])];
    return archivers.some((one) => one === undefined || awaitsArchiver(one)) ? ['backup'] : [];
  }

  #look(system: SystemFolder, except: Job[] = []): Promise<Next> {
    this.#task = 'look';
    return this.#survey(system, except);
  }

  /** Tells the agent what the repository has, and returns what is to be done now. */
  async #survey(system: SystemFolder, except: Job[]): Promise<Next> {
    const { looks, suspects, document, group, repository, archiver } = this.#orders();
    const settings = repository.backup;
    const datanodes = this.#datanodes;
    const key = JSON.stringify([
      await system.labels(),
      this.#orders().datanodes,
      [...(datanodes ?? [])].map(([name, one]) => [name, one?.state, one?.timeline, one?.gap]),
      [archiver.state, archiver.timeline, archiver.gap, settings.keep, settings.timezone],
    ]);
    if (this.#known?.key !== key) this.#pruneAt = 0;
    const before = this.#known;
    if (this.#known?.key !== key || this.#known.looks !== looks || Date.now() > this.#known.until) {
      const coverage = await readCoverage(
        system,
        document.spec.groups[group]!.sharding !== undefined,
        datanodes === null ? await reviewDamagedSegments(system, suspects) : undefined,
      );
      const marked = datanodes && (await this.#readContinuation(system, coverage.usable));
      this.#marker?.markSoon();
      const mayMend = coverage.isUnsettled || (marked?.continued ?? coverage.current).length === 0;
      const until = Date.now() + (mayMend ? LOOK_MS.bucket : REVIEW_MS);
      this.#known = { key, looks, until, coverage, marked, former: await relativesOf(system) };
    }
    if (this.#wantsMarks && (this.#known !== before || this.#marks.from === null))
      await this.#showFirstMark(system, this.#known.marked?.continued[0]);
    const { usable, current } = this.#known.coverage;
    const test = await lastTest(system).catch(ifDamaged(null));
    const now = Date.now();
    const taken = usable.map(({ kind, startedAt }) => ({ kind, startedAt: Date.parse(startedAt) }));
    const { marked } = this.#known;
    const [oldest] = marked?.continued ?? current;
    this.#exposedSince = oldest !== undefined ? null : (this.#exposedSince ?? now);
    const since = this.#exposedSince;
    // Only one is taken, even if it does not lead to the present.
    const needsBackup = this.#orders().needsBackup || (marked !== null && usable.length > 0);
    const isOwed = needsBackup && since !== null && !taken.some((one) => one.startedAt >= since);
    const due = nextBackup(settings, taken, since, now) ?? (isOwed ? firstBackup(since) : null);
    const testAt = nextTest(settings, taken, test && Date.parse(test.startedAt), now);
    const last = current.at(-1) ?? usable.at(-1);
    const former = (await Promise.all(this.#known.former.map((one) => one.labels()))).flat();
    const survey = {
      ...(former.length > 0 && { ofOtherVersions: former.length }),
      last: last
        ? { label: last.label, kind: last.kind, stoppedAt: last.stoppedAt, bytes: last.bytes }
        : null,
      restorableFrom: oldest?.stoppedAt ?? null,
      ...(marked?.awaitsBackup === true && { awaitsBackup: true }),
      next: due && { kind: due.kind, at: iso(due.at) },
      test: test && {
        backup: test.backup,
        startedAt: test.startedAt,
        tookMs: Math.round(test.seconds.total * 1000),
        failure: failureOf(test),
      },
      nextTest: testAt === null ? null : iso(testAt),
    };
    this.#tell({ survey, due, exposedSince: this.#exposedSince, looks });
    // Pruning comes first, because it may make the room that a backup needs.
    const prune = settings.keep === null || now < this.#pruneAt ? null : 0;
    const dueAt = { backup: due?.at ?? null, test: testAt, prune };
    return { job: chooseJob(dueAt, [...this.#orders().held, ...except], now), due };
  }

  async #readContinuation(gtm: SystemFolder, usable: readonly BackupInfo[]): Promise<Continuation> {
    const { cluster, datanodes, suspects } = this.#orders();
    const folders = datanodes.flatMap(({ name, systemIdentifier: id }) =>
      id === null ? [] : SystemFolder.of(gtm.store, cluster, name, id),
    );
    return folders.length < datanodes.length
      ? { continued: [], awaitsBackup: true }
      : readContinuation(gtm, usable, folders, suspects);
  }

  /** Returns true if this process has done enough. A locked repository is tried again later. */
  async #attempt(system: SystemFolder, job: Job): Promise<boolean> {
    this.#task = job;
    try {
      if (job !== 'prune') return await this.#exclusively(system, job);
      await this.#prune(system);
    } catch (error) {
      if (!hasCode(error, 'locked')) throw error;
      this.#tell({ waiting: job, error: toReport(error) });
    }
    return false;
  }

  /** An earlier archiving host may still be at work, or have finished just now. */
  async #exclusively(system: SystemFolder, job: 'backup' | 'test'): Promise<boolean> {
    const held = await system.store.lock(system.key('schedule.lock'), 'a scheduled job');
    try {
      this.#known!.until = 0;
      const now = await this.#look(system, ['prune']);
      if (now.job !== job) return false;
      this.#task = job;
      const control = {
        ...this.#control,
        signal: AbortSignal.any([this.#control.signal, held.lost]),
      };
      const event = await (job === 'backup'
        ? this.#backUp(control, now.due!)
        : this.#test(control, system));
      this.#tell({ event });
      await this.#look(system);
      this.#tell({ ended: job, error: null });
      return true;
    } catch (error) {
      held.lost.throwIfAborted();
      throw error;
    } finally {
      this.#show(null);
      await held.release();
    }
  }

  async #backUp(control: Control, due: DueBackup): Promise<EventDraft> {
    const began = performance.now();
    this.#begin(due.kind);
    const infos = await takeScheduled(control, this.#orders, {
      due,
      // A replica's backup may end before the WAL that is missing.
      needsPrimary: this.#exposedSince !== null && this.#known!.coverage.usable.length > 0,
      lastFull: this.#known!.coverage.usable.findLast(({ kind }) => kind === 'full'),
      noteCheck: async (check) => this.#tell({ check }),
    });
    const { label, source } = infos[0]!;
    const size = formatBytes(infos.reduce((sum, { bytes }) => sum + bytes, 0));
    return {
      level: 'info',
      kind: 'backup-done',
      message: `backup ${label} has copied ${size} from ${infos.map((one) => one.source).join(', ')} in ${formatMs(performance.now() - began)}`,
      member: source,
    };
  }

  async #test(control: Control, system: SystemFolder): Promise<EventDraft> {
    this.#begin('test');
    const { sql, database } = this.#orders().repository.backup.verify!;
    const { usable, current } = this.#known!.coverage;
    const { parts } = await testRestore(
      { ...control, wantedCluster: system.name },
      {
        ...this.#repository,
        backup: (current.at(-1) ?? usable.at(-1)!).label,
        checks: sql.map((text) => ({ name: text, sql: text })),
        recordsChecks: true,
        database: database ?? undefined,
        engine: this.#orders().document.spec.engine,
      },
    );
    const { record } = parts[0]!;
    // Without its record, the test would be repeated at once.
    if ((await lastTest(system))?.startedAt !== record.startedAt)
      throw new PgorbitError(
        'operation-failed',
        `its result could not be recorded in ${system.path()}`,
      );
    const failure = failureOf(record);
    const what = `the test restore of ${record.backup}`;
    return failure === null
      ? {
          level: 'info',
          kind: 'backup-tested',
          message: `${what} has passed in ${formatMs(record.seconds.total * 1000)}`,
        }
      : { level: 'error', kind: 'backup-test-failed', message: `${what} has failed: ${failure}` };
  }

  /** Takes the locks only if there is something to remove, because they refuse others meanwhile. */
  async #prune(system: SystemFolder): Promise<void> {
    const { keep, timezone } = this.#orders().repository.backup;
    if (keep === null) return;
    const policy = { keep, timezone, now: Date.now() };
    const found = await pruneBackups(system, policy, { dryRun: true });
    if (found.backups.length + found.segments.length > 0) {
      const { progress, signal } = this.#control;
      this.#begin('prune');
      progress.step('remove');
      const { backups, segments } = await pruneBackups(system, policy, {
        signal,
        onProgress: (done, total) => progress.detail(`${done} of ${total} WAL segments`),
      }).finally(() => this.#show(null));
      const message = `retention has removed ${backups.join(', ') || 'no backup'}, and ${segments.length} WAL segments`;
      this.#tell({ event: { level: 'info', kind: 'backup-pruned', message } });
    }
    this.#pruneAt = Date.now() + REVIEW_MS;
    this.#tell({ ended: 'prune', error: null });
  }

  #begin(task: NonNullable<BackupStatus['running']>['task']): void {
    this.#show({ task, startedAt: iso(Date.now()), progress: '' });
  }

  #show(running: BackupStatus['running']): void {
    this.#running = running;
    this.#tell({ running });
  }
}
