/**
 * The volumes of this host's members. Each volume is opened once, measured from time to time, and
 * watched for free space: by the leading agent, or by the storage host of a network volume, which the
 * leading agent asks.
 */
import { basename, join } from 'node:path';
import type { ImageStatus } from '../../model/ceph.ts';
import { traitsOf } from '../../model/storage.ts';
import { openImage } from '../../volume/ceph/image.ts';
import { cephVolumeStatus, judgeImages } from './ceph-volumes.ts';
import { mkdir } from '../../system/paths/fs.ts';
import type { VolumeStatus } from '../../model/api.ts';
import type { ClusterView } from '../documents.ts';
import { exists } from '../../system/durable.ts';
import { PgorbitError } from '../../system/errors.ts';
import { volumeOf } from '../../decide/group/on-volume.ts';
import type { GroupUsage, Seen } from '../../decide/group/context.ts';
import { groupUsage } from '../../decide/group/sharing.ts';
import { isMeasurementDue } from '../../volume/pace.ts';
import { volumeMemberDir } from '../../system/home.ts';
import { sleep, type Lifecycle } from '../../system/lifecycle.ts';
import type { EventDraft } from '../../system/event.ts';
import { openAccount, type Account } from '../../system/account.ts';
import type { Log } from '../../system/log.ts';
import { growImage, notAnImage } from '../../volume/image.ts';
import { imageFileOf, imageRecordAt } from '../../volume/image-record.ts';
import {
  ensureBallast,
  judgeSpace,
  readSpace,
  releaseBallast,
  type SpaceLevel,
} from '../../volume/space.ts';
import {
  btrfsDataBytes,
  copiesIn,
  foldersBeside,
  isWasteful,
  itemize,
} from '../../volume/itemize.ts';
import { openVolume, volumeAt, type Volume } from '../../volume/volume.ts';
import type { ImageRecord } from '../../contract/member-files.ts';
import type { VolumeSpec } from '../../model/spec.ts';
import { volumeNamed } from '../../contract/volumes.ts';
import type { OsUser } from '../../system/os-user.ts';
import { checkMounted, type CheckReport } from '../../volume/check.ts';
import { VOLUME_KINDS } from '../../volume/kinds.ts';
import { ADMIN } from '../../common/identity/ca.ts';
import type { RpcClient } from '../../common/rpc/client.ts';

/**
 * How long a request for the status waits for a measurement, which takes seconds for a large
 * volume.
 */
const GLANCE_MS = 300;

const ROOT: OsUser = { name: 'root', uid: 0, gid: 0 };
const ASK_MS = 3_000;
const MEASURE_MS = 600_000;

interface Measured {
  status: VolumeStatus;
  at: number;
  tookMs: number;
  /** The free bytes, including the ballast: a file that is deleted when space runs out. */
  room: number;
  /** The value of written() when the measurement began. */
  written: number;
  /** The warning to show while the space needs none. */
  note?: string | null;
}

type OnVolume = Record<'cluster' | 'group' | 'member', string> & { incarnation: number };

export interface HostVolumesOptions {
  /** The operating-system account that owns the members' data. */
  account: Account;
  host: string;
  clientOf: (host: string) => RpcClient;
  view: ClusterView;
  /** The members' last reports, if this is the leading agent. */
  seen: (group: string) => Readonly<Record<string, Seen>>;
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
  readonly #traffic = new Map<string, { room: number; written: number }>();
  /** By group, the incarnations of its members at the last compaction. */
  readonly #compacted = new Map<string, Map<string, number>>();
  /** Only the agent's account may read images. Their extents must not fill the agent's heap. */
  readonly #imageReader = openAccount(process.getuid?.() === 0 ? ROOT : null);

  constructor(options: HostVolumesOptions) {
    this.#options = options;
  }

  /**
   * Opens a volume by its name. If the volume is an image that pgorbit created, the image is
   * mounted if necessary, for example after a reboot. A missing folder is created.
   * @throws `no-such-volume`, and the errors of openVolume() and mountImage()
   */
  async open(name: string): Promise<Volume> {
    const spec = this.#specOf(name);
    if (this.#storedElsewhere(name) !== null)
      throw new PgorbitError('usage', `volume ${name} is stored on host ${spec.host}`);
    const { account } = this.#options;
    const opener = {
      postgres: account.user,
      hasMembers: () => this.#membersOn(name).length > 0,
      requireImages: () => this.requireImages(name),
    };
    const reader = spec.traits.hasMemberImages ? this.#imageReader : account;
    const open =
      this.#open.get(name) ??
      VOLUME_KINDS[spec.kind]
        .prepare(spec, opener)
        .then(() => openVolume(spec.path, spec.driver, reader));
    this.#open.set(name, open);
    // Forget a failed attempt, so that the next call tries again.
    open.catch(() => this.#open.delete(name));
    return open;
  }

  /**
   * Throws `volume-failed` if a network volume should have images, but has none. An empty mount point
   * must not make the members believe that their data are lost.
   */
  async requireImages(name: string): Promise<void> {
    const { path } = this.#specOf(name);
    for (const { cluster, group } of this.#membersOn(name)) {
      if (await exists(join(path, cluster, group))) continue;
      // Another file system may be mounted there later.
      this.#open.delete(name);
      throw new PgorbitError('volume-failed', `${path} contains no images of group ${group}`, {
        hint: "mount the volume's file system there",
      });
    }
  }

  close(): Promise<void> {
    return this.#imageReader.close();
  }

  #specOf(name: string): VolumeSpec {
    const spec = volumeNamed(this.#options.view.cluster?.document.spec, name);
    if (spec !== undefined) return spec;
    throw new PgorbitError('no-such-volume', `the manifest has no volume ${name}`);
  }

  /** The storage host of a network volume, unless that is this host. */
  #storedElsewhere(name: string): string | null {
    const { host } = this.#specOf(name);
    return host === this.#options.host ? null : host;
  }

  async check(name: string): Promise<CheckReport> {
    return checkMounted((await this.open(name)).path);
  }

  /** @throws `not-ours` unless the volume is an image, and the errors of growImage() */
  async grow(name: string, size: number): Promise<ImageRecord> {
    const { path } = await this.open(name);
    if ((await imageRecordAt(path)) === null) throw notAnImage(path);
    const record = await growImage(imageFileOf(path), size);
    this.#measured.delete(name);
    return record;
  }

  /**
   * Opens the folder of members that have storage of their own, and creates it if it is missing.
   * The data of such members are copied, never cloned.
   * @param hasXfs whether each member has a file system below it that can clone
   */
  async openFolder(path: string, hasXfs = false): Promise<Volume> {
    await mkdir(path, { recursive: true, mode: 0o755 });
    if (hasXfs)
      return volumeAt(path, { driver: 'reflink', why: 'it is XFS' }, this.#options.account);
    return openVolume(path, 'copy', this.#options.account);
  }

  /** Measures a volume. Concurrent calls share one measurement. */
  measure(name: string): Promise<VolumeStatus> {
    const running = this.#measuring.get(name);
    if (running !== undefined) return running;
    const measuring = this.#measure(name).finally(() => this.#measuring.delete(name));
    this.#measuring.set(name, measuring);
    return measuring;
  }

  /** Measures a volume, and also explains the space that its members do not occupy. */
  async itemize(name: string): Promise<VolumeStatus> {
    const spec = this.#specOf(name);
    if (spec.kind !== 'ceph') return this.#measure(name, true);
    const status = this.measured(name);
    if (status?.images === undefined)
      throw new PgorbitError('volume-failed', `no member has attached an image of volume ${name}`, {
        hint: '`pgorbit status` shows why',
      });
    const images: ImageStatus[] = [];
    for (const one of status.images) {
      const image = openImage(spec.ceph, basename(one.name));
      images.push({ ...one, stored: await image.storedBytes({ timeoutMs: MEASURE_MS }) });
    }
    const stored = images.reduce((sum, one) => sum + one.stored!, 0);
    return { ...status, images, copies: Math.round((100 * stored) / status.bytes.shared) / 100 };
  }

  /** The last measurement. */
  measured(name: string): VolumeStatus | null {
    const { view, seen } = this.#options;
    const spec = view.cluster?.document.spec;
    const volume = volumeNamed(spec, name);
    if (volume?.kind !== 'ceph') return this.#measured.get(name)?.status ?? null;
    const groups = [...view.groups.values()]
      .filter(({ record }) => spec!.groups[record.group]?.volume === name)
      .map(({ record }) => ({
        record,
        reportOf: (member: string) => seen(record.group)[member]?.report,
      }));
    return cephVolumeStatus(spec!.cluster, volume, groups);
  }

  /** Gets the status of a volume from its storage host. */
  async #fetch(
    host: string,
    name: string,
    fresh: boolean,
    timeoutMs: number,
  ): Promise<VolumeStatus | null> {
    const { status } = await this.#options
      .clientOf(host)
      .call(
        'POST /v1/stored-volume/usage',
        { volume: name, fresh },
        { onBehalfOf: ADMIN, connectMs: ASK_MS, timeoutMs },
      );
    if (status === null) return null;
    const { used: _, ...lasting } = status;
    this.#measured.set(name, { status: lasting, at: 0, tookMs: 0, room: 0, written: 0 });
    return status;
  }

  async #measure(name: string, itemizes = false): Promise<VolumeStatus> {
    const elsewhere = this.#storedElsewhere(name);
    if (elsewhere !== null) return (await this.#fetch(elsewhere, name, true, MEASURE_MS))!;
    const { host, traits } = this.#specOf(name);
    const volume = await this.open(name);
    const started = this.#options.now();
    const written = this.written(name);
    const members = this.#membersOn(name);
    const folders = members.map(({ cluster, group, member }) => ({
      name: member,
      dir: volumeMemberDir(volume.path, cluster, group, member),
    }));
    // The waste of btrfs is what remains when everything else is known.
    const mayWaste = volume.driver === 'btrfs' && !traits.hasMemberImages;
    const beside = itemizes || mayWaste ? await foldersBeside(folders.map(({ dir }) => dir)) : [];
    const usage = await volume.usage(folders, beside);
    const facts = await readSpace(volume.path);
    const space = judgeSpace(facts);
    const canShare = volume.driver !== 'copy' && usage.exact;
    const used =
      canShare && (itemizes || mayWaste)
        ? itemize(usage, facts.ballast, await btrfsDataBytes(volume.path))
        : null;
    const copies = canShare
      ? copiesIn(
          usage,
          members.map(({ group }) => group),
        )
      : null;
    const status: VolumeStatus = {
      name,
      driver: volume.driver,
      why: volume.why,
      ...(host !== null && { host }),
      path: volume.path,
      bytes: { total: usage.total, free: usage.free, shared: usage.shared, logical: usage.logical },
      members: usage.members.map(({ name: member, exclusive, logical }, i) => ({
        name: member,
        exclusive,
        logical,
        incarnation: members[i]!.incarnation,
      })),
      ...(copies !== null && { copies }),
      ...(mayWaste && used && isWasteful(used, usage) && { waste: used.unreferenced }),
      warning: space.sentence ?? usage.note,
      isFilling: space.sentence !== null,
    };
    const at = this.#options.now();
    this.#measured.set(name, {
      status,
      at,
      tookMs: at - started,
      room: facts.free + facts.ballast,
      written,
      note: usage.note,
    });
    return itemizes && used !== null ? { ...status, used } : status;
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
    return this.#names().flatMap((name) => {
      const status = this.measured(name);
      if (status === null) return [];
      const unmeasured = this.#membersOn(name, 'all')
        .map(({ member }) => member)
        .filter((member) => !status.members.some((one) => one.name === member));
      return unmeasured.length === 0 ? status : { ...status, unmeasured };
    });
  }

  #names(): string[] {
    return Object.keys(this.#options.view.cluster?.document.spec.volumes ?? {});
  }

  /** Whether the volume was never measured, or a member has left or has got new data since. */
  #hasChanged(name: string): boolean {
    if (this.#specOf(name).traits.movesImage) return false;
    const measured = this.#measured.get(name)?.status.members;
    if (measured === undefined) return true;
    const isMeasured = ({ member, incarnation }: OnVolume): boolean =>
      measured.some(
        (one) => one.name === member && (one.incarnation ?? incarnation) === incarnation,
      );
    const all = new Set(this.#membersOn(name, 'all').map(({ member }) => member));
    return !this.#membersOn(name).every(isMeasured) || measured.some((one) => !all.has(one.name));
  }

  /** The sum of all decreases of the volume's free space that this agent has seen, in bytes. */
  written(name: string): number {
    return this.#traffic.get(name)?.written ?? 0;
  }

  /**
   * Checks the free space of every volume, and measures the volumes whose last measurement is too
   * old.
   * @param which `stored` for the network volumes of this host only
   */
  async watch(which: 'all' | 'stored' = 'all'): Promise<void> {
    for (const name of this.#names()) {
      try {
        if (which === 'stored' && this.#specOf(name).host !== this.#options.host) continue;
        if (this.#specOf(name).traits.movesImage) {
          const { images } = this.measured(name) ?? {};
          if (images) this.#tellLevel(name, judgeImages(images));
          continue;
        }
        const elsewhere = this.#storedElsewhere(name);
        if (elsewhere !== null) {
          await this.#fetch(elsewhere, name, this.#hasChanged(name), ASK_MS);
          continue;
        }
        if (which === 'stored') await this.#growAsWanted(name);
        const room = await this.#watchSpace(name);
        const last = this.#measured.get(name);
        const isDue =
          last !== undefined &&
          isMeasurementDue({
            ageMs: this.#options.now() - last.at,
            tookMs: last.tookMs,
            changed: Math.abs(last.room - room),
            written: this.written(name) - last.written,
            copy: Math.max(0, ...last.status.members.map(({ logical }) => logical)),
            shares: last.status.driver !== 'copy' && last.status.members.length > 1,
          });
        if (isDue || this.#hasChanged(name)) await this.measure(name);
      } catch (error) {
        this.#options.log.warn({ err: error, volume: name }, 'could not inspect the volume');
      }
    }
  }

  async #growAsWanted(name: string): Promise<void> {
    const { path, size } = this.#specOf(name);
    const image = await imageRecordAt(path);
    if (image?.state === 'ready' && size !== null && size > image.size) await this.grow(name, size);
  }

  /** @returns the free bytes, including the ballast */
  async #watchSpace(name: string): Promise<number> {
    const volume = await this.open(name);
    const space = await readSpace(volume.path);
    const { level, sentence } = judgeSpace(space);
    if (level === 'critical' && space.ballast > 0) await releaseBallast(volume.path);
    // Only an image that pgorbit has created gets ballast, because nothing else uses its file system.
    else if (level === 'ok' && space.ballast === 0 && (await imageRecordAt(volume.path)) !== null)
      await ensureBallast(volume.path);
    const last = this.#measured.get(name);
    if (last !== undefined) {
      const bytes = { ...last.status.bytes, total: space.total, free: space.free };
      last.status = {
        ...last.status,
        bytes,
        warning: sentence ?? last.note ?? null,
        isFilling: sentence !== null,
      };
    }
    const room = space.free + space.ballast;
    const taken = Math.max(0, (this.#traffic.get(name)?.room ?? room) - room);
    this.#traffic.set(name, { room, written: this.written(name) + taken });
    this.#tellLevel(name, { level, sentence });
    return room;
  }

  #tellLevel(name: string, { level, sentence }: ReturnType<typeof judgeSpace>): void {
    const before = this.#levels.get(name) ?? 'ok';
    this.#levels.set(name, level);
    if (level === before) return;
    const { tell } = this.#options;
    if (sentence !== null)
      tell({
        level: level === 'warn' ? 'warning' : 'error',
        kind: 'volume-space',
        message: `volume ${name}: ${sentence}`,
      });
    else tell({ level: 'info', kind: 'volume-space', message: `volume ${name} has room again` });
  }

  /** What the members of a group occupy, by the last measurement. */
  usageOf(group: string): GroupUsage | null {
    const spec = this.#options.view.cluster?.document.spec.groups[group];
    const status = spec?.volume == null ? null : this.measured(spec.volume);
    if (spec === undefined || status === null) return null;
    // The ballast counts as used here, which leaves a margin until a clone would be refused.
    const { level } = judgeSpace({ ...status.bytes, ballast: 0 });
    // An overlay takes nothing from the image.
    const hasRoom = level === 'ok' || level === 'warn' || traitsOf(spec).movesImage;
    const usage = groupUsage(status, Object.keys(spec.members), hasRoom);
    if (usage?.hasSnapshots !== true || this.#specOf(status.name).compact !== true) return usage;
    const before = this.#compacted.get(group);
    const isRoundOver = [...this.#replicasOf(group)].every(
      ([name, now]) => before?.get(name) !== now,
    );
    return { ...usage, compactsFirst: isRoundOver };
  }

  /** The next part is rewritten when all of these replicas have been recloned. */
  noteCompaction(group: string): void {
    this.#compacted.set(group, this.#replicasOf(group));
  }

  #replicasOf(group: string): Map<string, number> {
    const { members = {}, primary } = this.#options.view.groups.get(group)?.record ?? {};
    const replicas = Object.values(members).filter(
      ({ name, role }) => role === 'replica' && name !== primary,
    );
    return new Map(replicas.map(({ name, incarnation }) => [name, incarnation]));
  }

  /**
   * The members that have data on the volume. A member that is still being created is measured when
   * it is complete.
   */
  #membersOn(name: string, which: 'complete' | 'all' = 'complete'): OnVolume[] {
    const { cluster, groups } = this.#options.view;
    const spec = cluster?.document.spec;
    return [...groups.values()].flatMap(({ record }) => {
      const group = spec?.groups[record.group];
      if (spec === undefined || group === undefined) return [];
      const there = Object.values(record.members).filter(
        (member) => (member.joined || which === 'all') && volumeOf(group, member) === name,
      );
      return there.map((member) => ({
        cluster: spec.cluster,
        group: record.group,
        member: member.name,
        incarnation: member.incarnation,
      }));
    });
  }
}
