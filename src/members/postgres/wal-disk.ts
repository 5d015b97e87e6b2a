/** Keeps a member's WAL where the manifest wants it, and keeps data without their WAL from being used. */
import { dirname } from 'node:path';
import type { WalFolder } from '../../contract/member-files.ts';
import type { DataDirectory } from '../../engine/data-directory.ts';
import type { MemberProblem } from '../../model/report.ts';
import { walRootOf } from '../../model/storage.ts';
import { toReport } from '../../system/errors.ts';
import { walError, type WalFault, walIn } from '../../volume/wal-disk/marks.ts';
import type { MemberBase } from '../base.ts';
import type { MemberEnvironment } from '../orders.ts';
import type { Observation } from './observe.ts';

const COUNT_EVERY_MS = 500;
const SWEEP_EVERY_MS = 10_000;

type Parts = MemberBase<MemberEnvironment> & {
  data: DataDirectory;
  observation: Observation | null;
  now(): number;
  nowDoing(doing: string): void;
};

export class WalDisk {
  /** As of the last look; null if the WAL is in the data directory. */
  folder: WalFolder | null = null;
  readonly #member: Parts;
  #counted = { at: -Infinity, position: '' };
  #counting: Promise<void> | null = null;
  /** The size of a folder's disk is read once, so that the settings stay. */
  #measured = { path: '', bytes: 0 };
  /** The deletion of former folders: when it may be tried again, and those that are gone. */
  #swept = { notBefore: -Infinity, gone: [] as string[] };
  #failure: MemberProblem | null = null;
  #lost: MemberProblem | null = null;

  constructor(member: Parts) {
    this.#member = member;
  }

  get #wanted(): string | null {
    return walRootOf(this.#member.orders.spec, this.#member.place.member);
  }

  /** Whether the next start moves the WAL. */
  get isMisplaced(): boolean {
    return (this.folder && dirname(this.folder.path)) !== this.#wanted;
  }

  /** The size of the disk of `folder`; null if there is none, or if it is not known. */
  get diskBytes(): number | null {
    const { path, bytes } = this.#measured;
    return path === this.folder?.path && bytes > 0 ? bytes : null;
  }

  get problems(): MemberProblem[] {
    return [this.isMisplaced ? this.#failure : null, this.#lost].filter((one) => one !== null);
  }

  /** For each round. While the server runs, it waits for no write. */
  async look(hasData: boolean, runs: boolean): Promise<void> {
    const { place, environment, observation } = this.#member;
    const { walDisk } = environment.machine;
    // A damaged record is reported by the steps that depend on it.
    const found = hasData ? await walDisk.readPlace(place.dir).catch(() => null) : null;
    this.folder = found?.folder ?? null;
    if (found?.next !== undefined && !runs) await this.#settle().catch(() => undefined);
    await this.#measure(found?.counter ?? 0);
    if (found?.former?.length) this.#sweep(found.former);
    const position = runs ? `${observation?.lsn} ${observation?.received}` : '';
    const at = this.#member.now();
    if (!runs) this.#lost = null;
    const isCounted = position === this.#counted.position && this.#lost === null;
    if (this.folder === null || isCounted || this.#counting !== null) return;
    if (runs && at - this.#counted.at < COUNT_EVERY_MS) return;
    this.#counted = { at, position };
    // A standby may discard WAL that it has only received.
    const reached = observation?.inRecovery ? observation.lsn : observation?.flushed;
    this.#counting = walDisk
      .raiseCounter(place.dir, runs ? reached : null)
      .then((fault) => this.#noteLost(runs ? fault : null))
      .catch((error: unknown) => environment.log.debug({ err: error }, 'the WAL was not counted'))
      .finally(() => (this.#counting = null));
  }

  /** Their disk may hang, so nothing waits for the deletion. */
  #sweep(former: readonly WalFolder[]): void {
    const { place, environment } = this.#member;
    const { walDisk } = environment.machine;
    const { notBefore, gone } = this.#swept;
    if (gone.length > 0 && this.#counting === null) {
      this.#swept.gone = [];
      this.#counting = walDisk
        .forgetFormer(place.dir, gone)
        .catch((err: unknown) => environment.log.debug({ err }, 'deleted WAL is still recorded'))
        .finally(() => (this.#counting = null));
    } else if (this.#member.now() >= notBefore) {
      this.#swept.notBefore = Infinity;
      void walDisk
        .removeFormer(former)
        .then(
          (paths) =>
            (this.#swept = { notBefore: this.#member.now() + SWEEP_EVERY_MS, gone: paths }),
        );
    }
  }

  /** Without the folder's mark, the path may lead to the disk below an empty mount point. */
  async #measure(counter: number): Promise<void> {
    const { folder } = this;
    if (folder === null || folder.path === this.#measured.path) return;
    const { walDisk, diskSpace } = this.#member.environment.machine;
    try {
      if ((await walDisk.faultOf(folder, counter)) !== null) return;
      this.#measured = { path: folder.path, bytes: (await diskSpace(folder.path)).totalBytes };
    } catch {
      // A broken disk is reported by the steps that depend on it.
    }
  }

  /** A running server writes on into the segment that it has open, and stops at the next one. */
  #noteLost(fault: WalFault | null): void {
    if (fault === null || this.folder === null) this.#lost = null;
    else if (this.#lost === null) {
      const { message } = walError(this.folder, fault);
      const [code, level] = ['wal-folder-lost', 'warning'] as const;
      const hint = 'attach the right disk at once: the server stops at its next WAL segment';
      this.#lost = { code, level, message, hint, since: new Date().toISOString() };
      this.#member.tell({
        level,
        kind: 'wal-folder-lost',
        message: `${this.#member.place.member}: ${message}`,
      });
    }
  }

  /** Waits until nothing is being written beside the data. */
  async idle(): Promise<void> {
    await this.#counting;
  }

  async #settle(): Promise<void> {
    const { place, environment } = this.#member;
    await this.idle();
    await environment.machine.walDisk.settleMove(place.dir, environment.account);
  }

  /** Of a stopped server. */
  async fault(): Promise<WalFault | null> {
    const { place, environment, data } = this.#member;
    const { walDisk } = environment.machine;
    await this.#settle();
    const { folder = null, counter = 0 } = (await walDisk.readPlace(place.dir)) ?? {};
    this.folder = folder;
    if (folder === null) return null;
    await this.#measure(counter);
    const fault = await walDisk.faultOf(folder, counter);
    // A manifest that names another place has given that disk up.
    if (fault === 'unmounted' && this.isMisplaced) return 'missing';
    if (fault !== null) return fault;
    if ((await data.walLink()) !== walIn(folder)) return 'missing';
    return (await walDisk.isCutShort(place.dir, environment.account)) ? 'short' : null;
  }

  /** Before the data vote. */
  async require(): Promise<void> {
    const fault = await this.fault();
    if (fault !== null) throw walError(this.folder!, fault);
  }

  /** Before a start or a rewind. */
  async use(): Promise<void> {
    await this.require();
    const { place, environment } = this.#member;
    if (this.folder !== null) await environment.machine.walDisk.forgetReached(place.dir);
  }

  /** Before the data are replaced. The new ones would put their WAL into the empty mount point. */
  async requireMounted(): Promise<void> {
    if ((await this.fault().catch(() => null)) === 'unmounted')
      throw walError(this.folder!, 'unmounted');
  }

  /** Before a start. If the WAL can't be moved, the server starts with it where it is. */
  async place(): Promise<void> {
    await this.use();
    if (!this.isMisplaced) return;
    const { place, environment } = this.#member;
    const root = this.#wanted;
    const where = root ?? 'the data directory';
    this.#member.nowDoing(`moving its WAL to ${where}`);
    this.#failure = null;
    try {
      const to =
        root === null ? null : { root, name: `${place.cluster}-${place.group}-${place.member}` };
      await environment.machine.walDisk.moveWal(place.dir, environment.account, to);
    } catch (error) {
      const message = `its WAL could not be moved to ${where}: ${toReport(error).message}`;
      const hint = `PostgreSQL's account must be able to reach that folder, which needs room for all of pg_wal; then \`pgorbit restart ${place.member}\``;
      this.#failure = {
        code: 'wal-not-moved',
        level: 'warning',
        message,
        hint,
        since: new Date().toISOString(),
      };
      this.#member.tell({
        level: 'warning',
        kind: 'wal-not-moved',
        message: `${place.member}: ${message}`,
      });
    }
    await this.require();
  }
}
