/**
 * The volumes of this host's members. Each volume is opened once, measured from time to time, and
 * watched for free space.
 */
import { mkdir } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { VolumeStatus } from '../../model/api.ts';
import type { ClusterView } from '../documents.ts';
import { PgorbitError } from '../../system/errors.ts';
import { volumeOf } from '../../decide/group/on-volume.ts';
import { volumeMemberDir } from '../../system/home.ts';
import { sleep, type Lifecycle } from '../../system/lifecycle.ts';
import type { EventDraft } from '../../system/event.ts';
import type { Account } from '../../system/account.ts';
import type { Log } from '../../system/log.ts';
import { mountImage } from '../../volume/image.ts';
import { imageFileOf, readImageRecord } from '../../volume/image-record.ts';
import {
  ensureBallast,
  judgeSpace,
  readSpace,
  releaseBallast,
  type SpaceLevel,
} from '../../volume/space.ts';
import { openVolume, type Volume } from '../../volume/volume.ts';

/** The largest fraction of time spent on measuring a volume, which reads every file's extents. */
const MEASURE_SHARE = 0.02;
const MEASURE_EVERY_MS = 60_000;
/**
 * If the free space has changed by fewer bytes than this, the volume is measured again only after
 * UNCHANGED_EVERY_MS.
 */
const UNCHANGED = 16 * 1024 * 1024;
const UNCHANGED_EVERY_MS = 600_000;
/**
 * How long a request for the status waits for a measurement, which takes seconds for a large
 * volume.
 */
const GLANCE_MS = 300;
/** A member with fewer unshared bytes than this is never recloned to save space. */
const NOT_WORTH_IT = 256 * 1024 * 1024;

interface Measured {
  status: VolumeStatus;
  at: number;
  tookMs: number;
  /** The free bytes, including the ballast: a file that is deleted when space runs out. */
  room: number;
}

export interface HostVolumesOptions {
  /** The operating-system account that owns the members' data. */
  account: Account;
  view: ClusterView;
  tell: (event: EventDraft) => void;
  log: Log;
  now: () => number;
  background: Lifecycle['run'];
}

export class HostVolumes {
  readonly #options: HostVolumesOptions;
  readonly #open = new Map<string, Promise<Volume>>();
  readonly #measured = new Map<string, Measured>();
  readonly #measuring = new Map<string, Promise<VolumeStatus>>();
  readonly #levels = new Map<string, SpaceLevel>();

  constructor(options: HostVolumesOptions) {
    this.#options = options;
  }

  /**
   * Opens a volume by its name. If the volume is an image that pgorbit created, the image is
   * mounted if necessary, for example after a reboot. A missing folder is created.
   * @throws `no-such-volume`, and the errors of openVolume() and mountImage()
   */
  async open(name: string): Promise<Volume> {
    const spec = this.#options.view.cluster?.document.spec.volumes[name];
    if (spec === undefined)
      throw new PgorbitError('no-such-volume', `the manifest has no volume ${name}`);
    const open =
      this.#open.get(name) ??
      (async () => {
        if (await this.#hasImage(spec.path)) await mountImage(imageFileOf(spec.path));
        else await mkdir(spec.path, { recursive: true, mode: 0o755 });
        return openVolume(spec.path, spec.driver, this.#options.account);
      })();
    this.#open.set(name, open);
    // Forget a failed attempt, so that the next call tries again.
    open.catch(() => this.#open.delete(name));
    return open;
  }

  /**
   * Opens the folder of members that have storage of their own, and creates it if it is missing.
   * The data of such members are copied, never cloned.
   */
  async openFolder(path: string): Promise<Volume> {
    await mkdir(path, { recursive: true, mode: 0o755 });
    return openVolume(path, 'copy', this.#options.account);
  }

  /**
   * Whether the volume is an image that pgorbit created. Only such a volume has ballast, because
   * nothing else uses its file system.
   */
  async #hasImage(path: string): Promise<boolean> {
    return (await readImageRecord(imageFileOf(path))) !== null;
  }

  /** Measures a volume. Concurrent calls share one measurement. */
  measure(name: string): Promise<VolumeStatus> {
    const running = this.#measuring.get(name);
    if (running !== undefined) return running;
    const measuring = this.#measure(name).finally(() => this.#measuring.delete(name));
    this.#measuring.set(name, measuring);
    return measuring;
  }

  async #measure(name: string): Promise<VolumeStatus> {
    const volume = await this.open(name);
    const started = this.#options.now();
    const usage = await volume.usage(
      this.#membersOn(name).map(({ cluster, group, member }) => ({
        name: member,
        dir: volumeMemberDir(volume.path, cluster, group, member),
      })),
    );
    const facts = await readSpace(volume.path);
    const space = judgeSpace(facts);
    const status: VolumeStatus = {
      name,
      driver: volume.driver,
      why: volume.why,
      path: volume.path,
      bytes: { total: usage.total, free: usage.free, shared: usage.shared, logical: usage.logical },
      members: usage.members.map(({ name: member, exclusive, logical }) => ({
        name: member,
        exclusive,
        logical,
      })),
      warning: space.sentence ?? usage.note,
    };
    const at = this.#options.now();
    this.#measured.set(name, {
      status,
      at,
      tookMs: at - started,
      room: facts.free + facts.ballast,
    });
    return status;
  }

  /**
   * The last measurement of each volume. If a volume was never measured, or its members have
   * changed, the call waits up to GLANCE_MS for a new measurement.
   */
  async glance(): Promise<VolumeStatus[]> {
    if (this.#names().some((name) => this.#hasChanged(name))) {
      const looked = new AbortController();
      this.#options.background('measuring volumes', () =>
        this.watch().finally(() => looked.abort()),
      );
      await sleep(GLANCE_MS, looked.signal);
    }
    return this.#names().flatMap((name) => this.#measured.get(name)?.status ?? []);
  }

  #names(): string[] {
    return Object.keys(this.#options.view.cluster?.document.spec.volumes ?? {});
  }

  /** Whether the volume was never measured, or its members have changed since. */
  #hasChanged(name: string): boolean {
    const measured = this.#measured.get(name)?.status.members.map((member) => member.name);
    return !isDeepStrictEqual(
      measured,
      this.#membersOn(name).map(({ member }) => member),
    );
  }

  /**
   * Checks the free space of every volume, and measures the volumes whose last measurement is too
   * old.
   */
  async watch(): Promise<void> {
    for (const name of this.#names()) {
      try {
        const room = await this.#watchSpace(name);
        const last = this.#measured.get(name);
        const unchanged = last !== undefined && Math.abs(last.room - room) < UNCHANGED;
        const rest = Math.max(
          unchanged ? UNCHANGED_EVERY_MS : MEASURE_EVERY_MS,
          (last?.tookMs ?? 0) / MEASURE_SHARE,
        );
        if (this.#hasChanged(name) || (last !== undefined && this.#options.now() - last.at > rest))
          await this.measure(name);
      } catch (error) {
        this.#options.log.warn({ err: error, volume: name }, 'could not inspect the volume');
      }
    }
  }

  /** @returns the free bytes, including the ballast */
  async #watchSpace(name: string): Promise<number> {
    const volume = await this.open(name);
    const space = await readSpace(volume.path);
    const { level, sentence } = judgeSpace(space);
    if (level === 'critical' && space.ballast > 0) await releaseBallast(volume.path);
    else if (level === 'ok' && space.ballast === 0 && (await this.#hasImage(volume.path)))
      await ensureBallast(volume.path);
    const before = this.#levels.get(name) ?? 'ok';
    this.#levels.set(name, level);
    const room = space.free + space.ballast;
    if (level === before) return room;
    const { tell } = this.#options;
    if (sentence !== null)
      tell({
        level: level === 'warn' ? 'warning' : 'error',
        kind: 'volume-space',
        message: `volume ${name}: ${sentence}`,
      });
    else tell({ level: 'info', kind: 'volume-space', message: `volume ${name} has room again` });
    return room;
  }

  /** For each member, the fraction of its data that it shares with no other member. */
  exclusiveShare(group: string): Record<string, number> {
    const spec = this.#options.view.cluster?.document.spec.groups[group];
    const status = spec?.volume == null ? undefined : this.#measured.get(spec.volume)?.status;
    const shares: Record<string, number> = {};
    // With the `copy` driver members share no blocks, so recloning would free nothing.
    if (status?.driver === 'copy') return shares;
    for (const member of status?.members ?? []) {
      if (spec?.members[member.name] !== undefined && member.exclusive > NOT_WORTH_IT)
        shares[member.name] = member.exclusive / member.logical;
    }
    return shares;
  }

  /**
   * The members that have data on the volume. A member that is still being created is measured when
   * it is complete.
   */
  #membersOn(name: string): { cluster: string; group: string; member: string }[] {
    const { cluster, groups } = this.#options.view;
    const spec = cluster?.document.spec;
    return [...groups.values()].flatMap(({ record }) => {
      const group = spec?.groups[record.group];
      if (spec === undefined || group === undefined) return [];
      const there = Object.values(record.members).filter(
        (member) => member.joined && volumeOf(group, member) === name,
      );
      return there.map((member) => ({
        cluster: spec.cluster,
        group: record.group,
        member: member.name,
      }));
    });
  }
}
