/**
 * Supervises the process that takes a group's scheduled backups (jobs/backup/scheduler.ts). It
 * runs on the archiving host, and ends with the agent. The agent only remembers failures, so that
 * retries slow down, and never touches the repository itself.
 */
import { awaitsArchiver, isOverdue, retryAfter } from '../../decide/cluster/backups.ts';
import type { ClusterDocument, StatusDocument } from '../../model/api.ts';
import type { BackupStatus, BackupSurvey, BackupTask, MarksStatus } from '../../model/backups.ts';
import type { GroupRecord } from '../../model/record.ts';
import type { PageCheck } from '../../model/report.ts';
import type { BackupSettings, RepositorySpec, SecretsDocument } from '../../model/spec.ts';
import { engineOf } from '../../model/upgrade.ts';
import { type ErrorReport, toReport } from '../../system/errors.ts';
import type { ProblemCode } from '../../system/event-kinds.ts';
import type { EventDraft } from '../../system/event.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import type { ScheduleOrders, ScheduleNews } from '../../jobs/backup/messages.ts';
import { startJob } from '../../jobs/start.ts';
import type { Job } from '../../system/job.ts';
import type { Announced, Announcement } from '../../common/announce.ts';
import { archiversOf, hasSeveral, repositoryAt } from '../../contract/repositories.ts';

export interface Assignment {
  document: ClusterDocument;
  secrets: SecretsDocument;
  systemIdentifier: string;
  datanodes: ScheduleOrders['datanodes'];
  repository: Required<RepositorySpec>;
  needsBackup: boolean;
  hasBegun: boolean;
  /** Whether the process only reads what the repository has. */
  watchesOnly: boolean;
}

/** Null unless this host is to watch the backups of the archiver `index`. A standby site has none. */
export function assignmentOf(
  host: string,
  known: { cluster: ClusterDocument; secrets: SecretsDocument },
  recordOf: (group: string) => GroupRecord | undefined,
  { group, index }: { group: string; index: number },
): Assignment | null {
  const { cluster: document, secrets } = known;
  const record = recordOf(group);
  // A restore needs pgorbit's roles in the backup.
  if (secrets.adoption !== undefined) return null;
  if (record?.systemIdentifier == null || record.standbySite === true || document.stopped)
    return null;
  const { systemIdentifier } = record;
  const archiver = archiversOf(record)[index];
  if (archiver?.host !== host) return null;
  const configured = repositoryAt(document.spec.groups[group], archiver.to);
  // The record follows the manifest a moment later.
  if (configured === undefined) return null;
  const needsBackup = archiver.needsBackup === true;
  const watchesOnly = configured.backup === undefined && !needsBackup;
  // The backups of a datanode are parts of those of its gtm.
  const isPart = Object.values(document.spec.groups).some(({ sharding }) =>
    sharding?.datanodes.includes(group),
  );
  if (watchesOnly && isPart) return null;
  const { archive, backup = { ...UNSCHEDULED, to: archive.to } } = configured;
  return {
    document: { ...document, spec: { ...document.spec, engine: engineOf(document.spec, record) } },
    secrets,
    systemIdentifier,
    datanodes: (document.spec.groups[group]!.sharding?.datanodes ?? []).map((name) => ({
      name,
      systemIdentifier: recordOf(name)?.systemIdentifier ?? null,
    })),
    repository: { archive, backup },
    needsBackup,
    hasBegun: archiver.begun,
    watchesOnly,
  };
}

/** If the manifest has only `archive`. The only backup is then the first one after a major upgrade. */
const UNSCHEDULED: Omit<BackupSettings, 'to'> = {
  full: null,
  byHand: true,
  incremental: null,
  timezone: 'UTC',
  source: 'replica',
  rate: null,
  keep: null,
  verify: null,
};

export interface BackupRunnerOptions {
  home: string;
  clusterId: string;
  group: string;
  ca: () => string;
  /** The last status that the leading agent has sent. */
  status: () => StatusDocument | null;
  noteCheck: (check: PageCheck & { group: string }) => void;
  tell: (event: EventDraft) => void;
  announce: (what: Announced) => Announcement;
}

const MOST_SUSPECTS = 8;
const TICK_MS = 1_000;
/** After this long without a status, another host may be in charge, and by another manifest. */
const STALE_MS = 15_000;
const AGE_STEP_MS = 5_000;

const FAILED: Record<BackupTask, string> = {
  backup: 'the scheduled backup has failed',
  test: 'the test restore could not be made',
  prune: 'old backups could not be removed',
  look: 'the backups cannot be read',
};

const UNKNOWN: BackupSurvey = {
  last: null,
  restorableFrom: null,
  next: null,
  test: null,
  nextTest: null,
};

const UNMARKED: MarksStatus = {
  from: null,
  until: null,
  problem:
    'the gtm has `archive`, but a sharded cluster needs `backup`, even if with `full: never`',
};

export class BackupRunner {
  readonly #options: BackupRunnerOptions;
  readonly #bell = new Bell();
  #wanted: Assignment | null = null;
  #child: (Job<void> & { ending: AbortController }) | null = null;
  /** What the last orders were made of. */
  #sent: unknown[] = [];
  #seen: { status: StatusDocument | null; at: number } = { status: null, at: 0 };
  #known: Extract<ScheduleNews, { survey: unknown }> | null = null;
  #running: BackupStatus['running'] = null;
  #marks: MarksStatus | null = null;
  /** `count` is 0 while the task only waits. `retryAt` is a time of performance.now(). */
  readonly #failures = new Map<
    BackupTask,
    { count: number; retryAt: number; error: ErrorReport }
  >();
  #announced: Announcement | null = null;
  #wasOverdue = false;
  #looks = 0;
  #suspects: string[] = [];
  /** Set if the process serves a repository that is no longer the wanted one. */
  #isSuperseded = false;

  constructor(options: BackupRunnerOptions) {
    this.#options = options;
  }

  start(life: Lifecycle): void {
    life.run(`the backups of ${this.#options.group}`, async (signal) => {
      while (!signal.aborted) {
        if (this.#isSuperseded) await this.#forget();
        if (this.#wanted !== null) this.#round(this.#wanted);
        await this.#bell.wait(
          this.#wanted === null && !this.#isSuperseded ? Infinity : TICK_MS,
          signal,
        );
      }
      await this.#forget();
    });
  }

  obey(wanted: Assignment | null): void {
    const [before, after] = [this.#wanted, wanted].map((one) => {
      const { backup, archive } = one?.repository ?? {};
      return {
        place: JSON.stringify([one?.systemIdentifier, backup?.to, archive?.packing?.keyFile]),
        settings: JSON.stringify([backup, archive]),
      };
    });
    this.#wanted = wanted;
    if (before!.settings === after!.settings && before!.place === after!.place) return;
    this.#isSuperseded ||= before!.place !== after!.place;
    // The new settings may mend what has failed, so retry at once.
    for (const failure of this.#failures.values()) failure.retryAt = 0;
    this.#bell.ring();
  }

  /**
   * Has the archive read at once. Returns the function that tells whether that is done, or null if
   * this host does not watch the repository.
   * @param suspect a segment whose content is to be checked
   */
  lookAgain(suspect?: string): (() => boolean) | null {
    if (this.#wanted === null) return null;
    if (suspect !== undefined) this.#suspects = [...this.#suspects, suspect].slice(-MOST_SUSPECTS);
    const looks = ++this.#looks;
    this.#bell.ring();
    return () => (this.#known?.looks ?? 0) >= looks;
  }

  /** The process is a child of this agent, and so of the same build. */
  outdated(): null {
    return null;
  }

  async halt(): Promise<void> {}

  /** Undefined until the repository has been read, or that has failed. */
  report(): BackupStatus | undefined {
    if (this.#wanted === null || this.#isSuperseded) return undefined;
    if (this.#known === null && this.#failures.size === 0) return undefined;
    const { survey = UNKNOWN, due = null } = this.#known ?? {};
    const now = Date.now();
    const age = survey.last && Math.max(0, now - Date.parse(survey.last.stoppedAt));
    const hasFailed = Boolean(this.#failures.get('backup')?.count);
    const isFirstAttempt = this.#task() === 'backup' && !hasFailed;
    // A test restore may keep the backup back for hours.
    const isAboutToBegin = due !== null && due.at <= now && !hasFailed && this.#task() !== 'test';
    const { sharding, backup } = this.#wanted.document.spec.groups[this.#options.group]!;
    const marks = sharding !== undefined && backup === undefined ? UNMARKED : this.#marks;
    return {
      ...survey,
      ageMs: age === null ? null : age - (age % AGE_STEP_MS),
      ...(marks && { marks }),
      running: this.#running,
      overdue: isOverdue(due, isFirstAttempt, now),
      ...((isFirstAttempt || isAboutToBegin) && { firstAttempt: true }),
      ...(this.#wanted.watchesOnly && { watchedOnly: true }),
      errors: [...this.#failures].map(([task, { error }]) => ({ task, error })),
    };
  }

  #task(): BackupTask {
    const task = this.#running?.task ?? 'look';
    return task === 'full' || task === 'incremental' ? 'backup' : task;
  }

  #round(wanted: Assignment): void {
    const { home, clusterId, group, ca } = this.#options;
    const status = this.#options.status();
    const now = performance.now();
    if (status !== this.#seen.status) this.#seen = { status, at: now };
    this.#narrate();
    const groupStatus = status?.groups.find(({ name }) => name === group);
    const archiver = repositoryAt(groupStatus, wanted.repository.archive.to)?.archive;
    // The status may be of an earlier manifest.
    if (status === null || archiver === undefined) return;
    const held = [...this.#failures].flatMap(([task, { retryAt }]) => (retryAt > now ? task : []));
    const isEarly = awaitsArchiver(archiver);
    if (this.#child === null && (isEarly || held.includes('look'))) return;
    const isDown = status.groups.some(
      ({ name, state, reasons }) =>
        state === 'down' &&
        // A backup needs no transaction ID.
        reasons?.[0]?.parameters['problem'] !== ('wraparound' satisfies ProblemCode) &&
        (name === group || groupStatus?.sharding?.datanodes.includes(name)),
    );
    if (now - this.#seen.at > STALE_MS) held.push('backup', 'test', 'prune');
    else if (isDown || isEarly) held.push('backup');
    const { document, secrets, hasBegun, datanodes } = wanted;
    const parts = [
      status,
      document,
      secrets,
      hasBegun,
      held.join(),
      this.#looks,
      JSON.stringify(datanodes),
    ];
    if (this.#child !== null && parts.every((part, i) => part === this.#sent[i])) return;
    this.#sent = parts;
    const orders: ScheduleOrders = {
      ...wanted,
      cluster: wanted.document.spec.cluster,
      home,
      clusterId,
      authorities: ca(),
      status,
      archiver,
      group,
      held,
      failures: this.#failures.get('backup')?.count ?? 0,
      exposedSince: this.#known?.exposedSince ?? null,
      looks: this.#looks,
      suspects: this.#suspects,
    };
    if (this.#child === null) this.#launch(orders);
    else this.#child.send(orders);
  }

  #launch(orders: ScheduleOrders): void {
    const ending = new AbortController();
    const { signal } = ending;
    const job = startJob('schedule', orders, signal, (news) => signal.aborted || this.#hear(news));
    const result = job.result
      .catch((error: unknown) => {
        if (!signal.aborted) this.#fail(this.#task(), toReport(error));
      })
      .finally(() => {
        this.#child = this.#running = null;
        this.#conclude({ code: 'operation-failed', message: 'the backup process was ended' });
      });
    this.#child = { ...job, result, ending };
  }

  #hear(news: ScheduleNews): void {
    const failures = this.#failures;
    if ('ended' in news && (news.ended === 'backup' || news.error !== null))
      this.#conclude(news.error);
    if ('waiting' in news) this.#announced?.show({ detail: news.error.message });
    if ('survey' in news) {
      this.#known = news;
      failures.delete('look');
      // Somebody may have done it by hand, or have changed the manifest.
      const { due, survey } = news;
      if (due === null || due.at > Date.now()) {
        failures.delete('backup');
        if (this.#running === null)
          this.#conclude({ code: 'operation-failed', message: 'it is no longer due' });
      }
      if (survey.nextTest === null || Date.parse(survey.nextTest) > Date.now())
        failures.delete('test');
      if (this.#wanted?.repository.backup.keep === null) failures.delete('prune');
    } else if ('running' in news) {
      this.#running = news.running;
      if (this.#task() === 'backup') {
        const { group, announce } = this.#options;
        this.#announced ??= announce({ kind: 'backup', group, by: 'the schedule' });
        this.#announced.show({ detail: news.running!.progress });
      }
      if (failures.get(this.#task())?.count === 0) failures.delete(this.#task());
    } else if ('marks' in news) {
      const until = news.marks.until ?? this.#marks?.until ?? null;
      // The end of an earlier range is not that of one which a new backup has begun.
      const isOutdated = until !== null && until < (news.marks.from ?? '');
      this.#marks = { ...news.marks, until: isOutdated ? null : until };
    } else if ('event' in news) this.#tell(news.event);
    else if ('check' in news) this.#options.noteCheck(news.check);
    else if ('waiting' in news)
      failures.set(news.waiting, {
        count: 0,
        retryAt: 0,
        ...failures.get(news.waiting),
        error: news.error,
      });
    else if (news.error === null) failures.delete(news.ended);
    else this.#fail(news.ended, news.error);
  }

  #conclude(error: ErrorReport | null): void {
    void this.#announced?.end(error);
    this.#announced = null;
  }

  #fail(task: BackupTask, error: ErrorReport): void {
    const before = this.#failures.get(task);
    const count = (before?.count ?? 0) + 1;
    const wait = retryAfter(task, count);
    this.#failures.set(task, { count, retryAt: performance.now() + wait, error });
    if (task === 'look' && before?.error.message === error.message) return;
    // The archiver tells of a repository that can't be used.
    if (this.#wanted?.watchesOnly) return;
    this.#tell({
      level: 'error',
      kind: 'backup-failed',
      message: `${FAILED[task]}: ${error.message}; the next attempt is in ${wait / 1000} s`,
    });
  }

  #narrate(): void {
    const { overdue = false, next } = this.report() ?? {};
    if (overdue && !this.#wasOverdue)
      this.#tell({
        level: 'error',
        kind: 'backup-overdue',
        message: `the ${next!.kind} backup of ${next!.at} is overdue`,
      });
    this.#wasOverdue = overdue;
  }

  #tell(event: EventDraft): void {
    const { group, tell } = this.#options;
    const { document, repository } = this.#wanted ?? {};
    const prefix = hasSeveral(document?.spec.groups[group])
      ? `repository ${repository?.archive.to}: `
      : '';
    tell({ group, ...event, message: prefix + event.message });
  }

  /** Ends the process, and forgets what it has said. */
  async #forget(): Promise<void> {
    const child = this.#child;
    this.#child = this.#known = this.#running = this.#marks = null;
    this.#failures.clear();
    this.#isSuperseded = false;
    child?.ending.abort();
    await child?.result;
  }
}
