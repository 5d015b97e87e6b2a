/**
 * Runs the archiver of one group on this host. Its process keeps running when the agent exits, and
 * the next agent finds it by its folder.
 */
import { join } from 'node:path';
import { mkdir, rm } from '../../system/paths/fs.ts';
import { logFile, readConfig, readStatus, writeConfig } from '../../backup/archive/files.ts';
import { adoptArchiver, startArchiver, stopArchiver } from '../../backup/archive/process.ts';
import type { ArchiveReport } from '../../model/report.ts';
import { exists } from '../../system/durable.ts';
import { toReport, type ErrorReport } from '../../system/errors.ts';
import type { EventDraft } from '../../system/event.ts';
import { agentDir } from '../../system/home.ts';
import { Bell, type Lifecycle } from '../../system/lifecycle.ts';
import type { Log } from '../../system/log.ts';
import { rotateLog } from '../../system/rotate.ts';
import { archiverStep, reportOf, ArchiveEvents } from './archiving.ts';
import type { ArchiverFile, ArchiverStatus } from '../../contract/backups.ts';
import { Supervised } from '../supervised.ts';

export interface ArchiverRunnerOptions {
  group: string;
  /** Which of the group's archivers this is. Default: 0. */
  index?: number;
  host: string;
  /** The archiver's own folder in archivesDir(). */
  dir: string;
  /** The environment variables that the process needs for S3 stores. */
  environment: () => Promise<Record<string, string>>;
  /** Whether the group is stopped. Then nothing is archived, and that is no error to report. */
  stopped: () => boolean;
  /** Whether every host that may archive next would fill the holes of uploads in progress. */
  mayOvertake: () => boolean;
  tell: (event: EventDraft) => void;
  log: Log;
}

/**
 * The folder of the archivers. It is inside the agent's folder, so that both are deleted together.
 */
export const archivesDir = (home: string, cluster: string, host: string): string =>
  join(agentDir(home, cluster, host), 'archive');

const LOOK_MS = 500;

export class ArchiverRunner {
  readonly #options: ArchiverRunnerOptions;
  readonly #bell = new Bell();
  readonly #events = new ArchiveEvents();
  /**
   * The configuration that the archiver is to have; null if this host is to have no archiver of the
   * group; undefined until the agent knows.
   */
  #wanted: ArchiverFile | null | undefined;
  readonly #own: Supervised = new Supervised((wasShort) => {
    if (wasShort) this.#own.delay();
    this.#bell.ring();
  });
  #status: ArchiverStatus | null = null;
  #error: ErrorReport | null = null;
  /** The last status with an error. A restart mends nothing, so it counts until WAL is archived. */
  #failed: ArchiverStatus | null = null;
  /** Whether the group is archived elsewhere, and nothing of its archiver is left here. */
  #gone = false;

  constructor(options: ArchiverRunnerOptions) {
    this.#options = options;
  }

  start(life: Lifecycle): void {
    life.run(`archiving ${this.#options.group}`, async (signal) => {
      while (!signal.aborted) {
        if (!this.#gone) await this.#round();
        await this.#bell.wait(this.#gone ? Infinity : LOOK_MS, signal);
      }
      this.#own.process?.release();
      this.#own.process = null;
    });
  }

  obey(wanted: ArchiverFile | null): void {
    this.#wanted = wanted;
    if (wanted !== null) this.#gone = false;
    this.#bell.ring();
  }

  /** @returns null if this host has no archiver of the group any more */
  report(): ArchiveReport | null {
    if (this.#gone) return null;
    const { group, index, host } = this.#options;
    const epoch = this.#wanted?.epoch ?? 0;
    const report = reportOf({
      group,
      host,
      epoch,
      pid: this.#own.process?.id.pid ?? null,
      status: this.#status,
      error: this.#error ?? (this.#failed?.epoch === epoch ? this.#failed.error : null),
      now: Date.now(),
    });
    return index ? { ...report, index } : report;
  }

  outdated(): string | null {
    const isCurrent =
      this.#own.process === null ? this.#error !== null : !this.#own.process.outdated;
    return this.#wanted === null || isCurrent ? null : `the archiver of ${this.#options.group}`;
  }

  /** Stops the process. The loop must have ended. */
  async halt(): Promise<void> {
    this.#adopt();
    if (this.#own.process !== null) await stopArchiver(this.#own.process);
  }

  async #round(): Promise<void> {
    try {
      await this.#take();
    } catch (error) {
      this.#options.log.warn({ err: error }, 'could not supervise the archiver');
      this.#error = toReport(error);
      this.#own.delay();
    }
    this.#narrate();
  }

  async #take(): Promise<void> {
    const { dir, environment, mayOvertake } = this.#options;
    const wanted = this.#wanted && { ...this.#wanted, overtakes: mayOvertake() };
    this.#adopt();
    this.#status = await readStatus(dir);
    if (this.#status !== null && this.#status.state !== 'starting')
      this.#failed = this.#status.error === null ? null : this.#status;
    if (wanted === undefined) return;
    const step =
      this.#own.process?.outdated === true
        ? 'stop'
        : archiverStep(wanted, await readConfig(dir), this.#own.process !== null);
    if (step === 'stop' && this.#own.process !== null) {
      const process = this.#own.process;
      await stopArchiver(process);
      this.#own.ended(process);
    } else if (step === 'forget') {
      await rm(dir, { recursive: true, force: true });
      this.#gone = this.#wanted === null;
    } else if (step === 'write' && wanted !== null) {
      await writeConfig(dir, wanted);
    } else if (step === 'start' && wanted !== null && this.#own.isDue) {
      await mkdir(dir, { recursive: true, mode: 0o700 });
      if (await exists(logFile(dir))) await rotateLog(logFile(dir));
      await writeConfig(dir, wanted);
      this.#own.watch(await startArchiver(dir, await environment()));
      this.#error = null;
    }
  }

  #adopt(): void {
    if (this.#own.process !== null) return;
    const found = adoptArchiver(this.#options.dir);
    if (found !== null) this.#own.watch(found);
  }

  #narrate(): void {
    if (!this.#wanted || this.#options.stopped()) return;
    const report = this.report();
    if (report === null) return;
    for (const event of this.#events.next(report, this.#wanted.to, performance.now()))
      this.#options.tell({ group: report.group, member: report.source, ...event });
  }
}
