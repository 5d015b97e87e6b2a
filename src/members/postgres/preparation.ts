/**
 * Prepares the data of a restore in place or of a major upgrade beside the member's folder. The work
 * is done by a child process (restore-process.ts, upgrade.ts). Progress is kept in memory only:
 * the next agent begins again in a new folder, and deletes every folder that nothing refers to.
 */
import { randomBytes } from 'node:crypto';
import {
  isDelta,
  type PreparedData,
  type Restore,
  type RestoreReport,
  type RestoreSource,
} from '../../model/restore.ts';
import type { SecretsDocument } from '../../model/spec.ts';
import type { UpgradedData } from '../../model/upgrade.ts';
import { PgorbitError, toReport } from '../../system/errors.ts';
import { same } from '../../system/same.ts';
import { PREPARED } from '../storage/folders.ts';
import { preparationJob, requireRoomForCopies, systemToPrepare } from './preparation-job.ts';
import type { Member } from './member.ts';
import type { PreparationJob } from '../../jobs/restore/prepare.ts';
import { refuseLaterWrites } from './rollback.ts';
import { upgradeInto } from './upgrade.ts';

/** The pause after folders could not be deleted. */
const RETRY_MS = 5_000;

interface Attempt {
  report: RestoreReport;
  suffix: string;
  aborter: AbortController;
  /** The passwords that the prepared data have. */
  secrets: SecretsDocument | null;
  /** Present while an upgrade waits for the member's server to exit. */
  onStopped?: () => void;
}

const agentRestarted = ({ member }: Restore): PgorbitError =>
  new PgorbitError('operation-failed', `the agent of ${member} was restarted`, {
    hint: 'run the command again',
  });

export class Preparation {
  readonly #member: Member;
  #attempt: Attempt | null = null;
  /** One piece of work at a time, in the background of the member's loop. */
  #work: Promise<void> | null = null;
  #isTidy = false;
  #isStopped = false;

  constructor(member: Member) {
    this.#member = member;
  }

  get report(): RestoreReport | undefined {
    return this.#attempt?.report;
  }

  /** Begins or ends work as the orders require. Called in each round of the member's loop. */
  look(): void {
    const { orders, environment } = this.#member;
    if (orders.record.hasPrepared !== true || !environment.current() || this.#isStopped) return;
    const restore = orders.restore?.wanted;
    if (this.#attempt !== null && this.#attempt.report.id !== restore?.id) this.#abandon();
    if (restore?.source.kind === 'upgrade' && restore.step === 'stop') this.#whileStopping(restore);
    if (this.#work !== null) return;
    const work = this.#next(restore);
    if (work === null) return;
    this.#work = work.finally(() => {
      this.#work = null;
      environment.wake();
    });
  }

  /** Ends the child process, and deletes its folder unless the record refers to it. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    if (this.#attempt === null) return;
    const { prepared } = this.#attempt.report;
    this.#abandon();
    await this.#work;
    // Once the data were reported, the next agent has to ask the record.
    if (prepared === undefined) await this.#tidy().catch(() => undefined);
  }

  /** No step of the member runs now, and with this goal none starts its server again. */
  #whileStopping(restore: Restore): void {
    const { orders, server } = this.#member;
    const attempt = this.#attempt;
    if (attempt === null) return;
    if (attempt.suffix !== restore.prepared?.suffix) attempt.aborter.abort(agentRestarted(restore));
    else if (orders.goal.kind === 'stop' && server.postmaster === null) attempt.onStopped?.();
  }

  #abandon(): void {
    this.#attempt?.aborter.abort();
    this.#attempt = null;
    this.#isTidy = false;
  }

  #next(restore: Restore | undefined): Promise<void> | null {
    const attempt = this.#attempt;
    if (attempt === null && !this.#isTidy)
      return this.#tidy().catch(async (err: unknown) => {
        this.#member.environment.log.warn({ err }, 'could not delete the data of a restore');
        await this.#member.sleep(RETRY_MS);
      });
    if (restore === undefined) return null;
    if (attempt === null) return this.#begin(restore);
    const { error, final } = attempt.report;
    return restore.step === 'stop' && error === undefined && !final
      ? this.#guarded(attempt, () => this.#finish(attempt, restore))
      : null;
  }

  async #tidy(): Promise<void> {
    const { storage, orders } = this.#member;
    await storage.dropPrepared(orders.restore?.wanted.prepared?.suffix);
    await this.#member.delta.unpinEnded();
    this.#isTidy = true;
  }

  #begin(restore: Restore): Promise<void> {
    const attempt: Attempt = {
      report: { id: restore.id, doing: 'begin', detail: '' },
      suffix: `${PREPARED}${randomBytes(4).toString('hex')}`,
      aborter: new AbortController(),
      secrets: null,
    };
    this.#attempt = attempt;
    if (isDelta(restore.source)) this.#member.delta.notePins(restore);
    return restore.step === 'prepare'
      ? this.#guarded(attempt, () => this.#prepare(attempt, restore))
      : Promise.resolve();
  }

  async #guarded(attempt: Attempt, work: () => Promise<void>): Promise<void> {
    await work().catch((error: unknown) => this.#tell(attempt, { error: toReport(error) }));
  }

  #tell(attempt: Attempt, news: Partial<RestoreReport>): void {
    attempt.report = { ...attempt.report, ...news };
    this.#member.environment.progressed();
  }

  async #prepare(attempt: Attempt, restore: Restore): Promise<void> {
    const { source, timeline } = restore;
    const { folder, storage, environment } = this.#member;
    const { volume } = environment;
    const dir = storage.preparedDir(attempt.suffix);
    const marker = folder.marker(0, 0);
    await folder.prepareHome();
    if (isDelta(source)) return this.#verify(attempt, restore);
    if (source.kind === 'backup') {
      await storage.beginPrepared(attempt.suffix);
      await volume.createMember(dir, marker);
      return this.#run(attempt, source, timeline);
    }
    if (source.kind === 'upgrade') return this.#upgrade(attempt, source);
    await refuseLaterWrites(this.#member, source, attempt.aborter.signal);
    await systemToPrepare(this.#member);
    const kept = (await storage.replaced())?.find(({ number }) => number === source.number);
    this.#tell(attempt, { doing: `copy ${kept?.path ?? 'the kept data'}` });
    await storage.copyReplaced(source.number, attempt.suffix, {
      marker,
      signal: attempt.aborter.signal,
      onProgress: (done, total) => {
        attempt.report = { ...attempt.report, detail: `${Math.floor((100 * done) / total)} %` };
      },
    });
    return this.#run(attempt, null, timeline);
  }

  /** A delta restore prepares no data. */
  async #verify(attempt: Attempt, restore: Restore): Promise<void> {
    const { suffix, aborter } = attempt;
    const made = await this.#member.delta.verify(restore, aborter.signal, (news) =>
      this.#tell(attempt, news),
    );
    this.#tell(attempt, {
      doing: 'wait for the switch',
      detail: '',
      prepared: { ...made, suffix },
    });
  }

  /** Lasts until the data are final, or the rehearsal has ended. */
  async #upgrade(
    attempt: Attempt,
    source: Extract<RestoreSource, { kind: 'upgrade' }>,
  ): Promise<void> {
    const { suffix, aborter } = attempt;
    const report = (upgrade: UpgradedData, more: Partial<RestoreReport> = {}): void => {
      const fresh = { timeline: 1, timelines: [], backup: null, subscriptions: [] };
      const prepared: PreparedData = { ...fresh, suffix, upgrade };
      this.#tell(attempt, { doing: 'wait for the switch', detail: '', prepared, ...more });
    };
    const prepared = (upgrade: UpgradedData): Promise<void> =>
      new Promise((resolve) => {
        attempt.onStopped = resolve;
        report(upgrade);
      });
    const progress = (news: Partial<RestoreReport>): void => this.#tell(attempt, news);
    const made = await upgradeInto(
      this.#member,
      suffix,
      source,
      { prepared, progress },
      aborter.signal,
    );
    report(made, source.rehearse ? {} : { final: true });
  }

  /** Makes up for a failover or new passwords since the data were prepared. */
  async #finish(attempt: Attempt, restore: Restore): Promise<void> {
    const { prepared } = attempt.report;
    if (prepared === undefined || prepared.suffix !== restore.prepared?.suffix)
      throw agentRestarted(restore);
    const { secrets } = this.#member.environment;
    const isOvertaken = prepared.timeline < restore.timeline;
    if (isDelta(restore.source)) {
      if (isOvertaken) await this.#verify(attempt, restore);
    } else if (isOvertaken || !same(attempt.secrets, secrets))
      await this.#run(attempt, null, Math.max(restore.timeline, prepared.timeline + 1));
    await refuseLaterWrites(this.#member, restore.source, attempt.aborter.signal);
    this.#tell(attempt, { final: true });
  }

  async #run(attempt: Attempt, source: PreparationJob['source'], timeline: number): Promise<void> {
    const { storage, environment } = this.#member;
    const job: PreparationJob = {
      ...(await preparationJob(this.#member)),
      source,
      dir: storage.preparedDir(attempt.suffix),
      volume: (await storage.preparedRoom(attempt.suffix))?.disk,
      timeline,
    };
    const made = await environment.machine.prepareRestore(job, attempt.aborter.signal, (news) =>
      this.#tell(attempt, news),
    );
    if (source !== null) await requireRoomForCopies(this.#member, job, attempt.aborter.signal);
    const { backup, subscriptions, repository } = attempt.report.prepared ?? made;
    attempt.secrets = job.secrets;
    this.#tell(attempt, {
      doing: 'wait for the switch',
      detail: '',
      prepared: {
        ...made,
        backup,
        subscriptions,
        ...(repository !== undefined && { repository }),
        suffix: attempt.suffix,
      },
    });
  }
}
