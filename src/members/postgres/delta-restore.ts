/**
 * A member's part in `restore --in-place --delta`. Before the first file changes, the marker gets
 * the incarnation 0, so that the folder counts as holding no data: it is not started, has no vote,
 * and is nobody's source. An attempt needs nothing from an earlier one, whose files it finds equal.
 */
import { join } from 'node:path';
import type { DeltaJob } from '../../jobs/restore/delta.ts';
import type { Made } from '../../jobs/restore/prepare.ts';
import type { MemberRecord } from '../../model/record.ts';
import { isDelta, type Restore, type RestoreReport } from '../../model/restore.ts';
import { traitsOf } from '../../model/storage.ts';
import { PgorbitError } from '../../system/errors.ts';
import type { Holding } from '../../common/place.ts';
import type { DataDirectory } from '../../engine/data-directory.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import type { MemberFolder } from './folder.ts';
import { preparationJob } from './preparation-job.ts';
import type { WalDisk } from './wal-disk.ts';

type Parts = MemberBase<MemberEnvironment> & {
  data: DataDirectory;
  folder: MemberFolder;
  wal: WalDisk;
};

/** A pin that can't be removed in this time expires by itself. */
const UNPIN_MS = 30_000;

/** False for data that an earlier restore or a failover has promised to keep. Pure. */
function mayOverwrite(
  holding: Holding,
  { replaced = [], kept }: Pick<MemberRecord, 'replaced' | 'kept'>,
): boolean {
  if (holding.kind !== 'data') return false;
  const incarnation = holding.marker.rewinding ?? holding.marker.incarnation;
  const promised = [...replaced, ...(kept === undefined ? [] : [kept])];
  return incarnation === 0 || promised.every((one) => incarnation > one.incarnation);
}

export class DeltaRestore {
  readonly #member: Parts;
  #report: RestoreReport | undefined;
  /** The restore that may have pinned a backup. */
  #pinning: { restore: Restore; home: string } | null = null;

  constructor(member: Parts) {
    this.#member = member;
  }

  /** How far the overwriting has got; undefined before it has begun. */
  get report(): RestoreReport | undefined {
    const isCurrent = this.#report?.id === this.#member.orders.restore?.wanted.id;
    return isCurrent ? this.#report : undefined;
  }

  /** Pins the backup, and checks it, its WAL and the free space. It changes no data. */
  async verify(
    restore: Restore,
    signal: AbortSignal,
    onProgress: (news: Partial<RestoreReport>) => void,
  ): Promise<Made> {
    const { place, orders, folder, storage, wal, environment } = this.#member;
    const usage = wal.folder === null || wal.isMisplaced ? null : await storage.usage(signal);
    const job = await this.#job(restore, {
      do: 'verify',
      reuses: mayOverwrite(await folder.holding(), orders.record),
      sharesBlocks: traitsOf(place).onVolume,
      walBytes: usage?.wal ?? 0,
    });
    return (await environment.machine.deltaRestore(job, signal, onProgress))!;
  }

  /** Leaves restored data that were shut down cleanly. The caller gives them their incarnation. */
  async overwrite(restore: Restore, signal: AbortSignal): Promise<void> {
    const { place, environment } = this.#member;
    const { machine } = environment;
    const verified = restore.prepared!;
    this.#tell({ id: restore.id, doing: `overwrite the data of ${place.member}`, detail: '' });
    await this.#giveUpData(signal);
    const job = await this.#job(restore, {
      do: 'overwrite',
      backup: verified.backup!,
      repository: verified.repository,
      target: verified.target!,
      lockDir: join(place.homeDir, 'restoring'),
    });
    const made = await machine
      .deltaRestore(job, signal, (news) => this.#tell({ ...news, id: restore.id }))
      // A job that is killed leaves its server running.
      .finally(() => machine.fence(place.dataDir, place.cgroupOf(place.member)));
    this.#report = { ...this.#report!, prepared: { ...verified, ...made } };
  }

  /** Reports the timelines of the restored data, which may be the work of an earlier agent. */
  async describe({ id, prepared: verified }: Restore): Promise<void> {
    const { data } = this.#member;
    const { timeline } = await data.walEnd(null, new AbortController().signal);
    const known = this.report?.prepared ?? verified!;
    const prepared = { ...known, timeline, timelines: await data.history(timeline) };
    this.#tell({ id, doing: 'start the primary', detail: '', prepared });
  }

  notePins(restore: Restore): void {
    this.#pinning = { restore, home: this.#member.orders.restore?.home ?? '' };
  }

  /** Lets the backup go once its restore is over, with whatever result. */
  async unpinEnded(): Promise<void> {
    const { orders, environment } = this.#member;
    const pinning = this.#pinning;
    if (pinning === null || pinning.restore.id === orders.restore?.wanted.id) return;
    this.#pinning = null;
    const job = { ...(await this.#job(pinning.restore, { do: 'unpin' })), home: pinning.home };
    await environment.machine
      .deltaRestore(job, AbortSignal.timeout(UNPIN_MS))
      .catch((err: unknown) =>
        environment.log.warn({ err }, 'could not unpin the restored backup'),
      );
  }

  async #giveUpData(signal: AbortSignal): Promise<void> {
    const { place, orders, folder, storage, wal, environment } = this.#member;
    await wal.requireMounted();
    await folder.prepareHome();
    signal.throwIfAborted();
    if (mayOverwrite(await folder.holding(), orders.record))
      return folder.writeMarker(0, orders.term);
    await storage.setAside();
    await environment.volume.createMember(place.dir, folder.marker(0, orders.term));
  }

  async #job({ id, source, timeline }: Restore, work: DeltaJob['work']): Promise<DeltaJob> {
    if (!isDelta(source)) throw new PgorbitError('internal', `${id} is not a delta restore`);
    const { dir } = this.#member.place;
    return { ...(await preparationJob(this.#member)), id, source, dir, timeline, work };
  }

  #tell(report: RestoreReport): void {
    this.#report = report;
    this.#member.environment.progressed();
  }
}
