/**
 * The safety rules, which must hold at all times. The model calls these methods whenever a rule
 * could be broken.
 */
import type { GroupRecord } from '../../src/model/record.ts';
import { Violation } from '../kernel/violation.ts';
import type { Server } from '../model/server.ts';
import type { Stream } from '../model/stream.ts';
import { beginOf, timelineOf, type Wal, type WalRecord } from '../model/wal.ts';
import { isKept, type Folder } from '../world/disks.ts';
import type { Image } from '../world/images.ts';
import type { World } from '../world/world.ts';
import { CephInvariants } from './ceph.ts';
import { MaintenanceCheck } from './maintenance.ts';
import { discardsSoundData } from './sound-data.ts';

/** A commit that was acknowledged to its client, and its position in the WAL. */
interface Acknowledged {
  record: WalRecord;
  at: number;
  /** The term of the primary that acknowledged it. */
  term: number;
}

/** Whether a starting server was killed while it accepted writes, and has not recovered since. */
const isTorn = ({ data }: Server): boolean => data.state === 'in production';

/** Whether a server has lost its image for good, and so can never flush a commit again. */
const isRevoked = ({ mount }: Server): boolean => mount?.isConnected === false;

/** The fence mark of an image is not among the member's files. */
const wasFenced = ({ folder, mount }: Server): boolean =>
  mount === undefined ? folder.fenced !== null : mount.image.fenced > 0;

const waitsForOthers = ({ voters, voterChange }: GroupRecord): boolean =>
  Math.min(voters.length, voterChange?.to.length ?? Infinity) > 1;

const holds = ({ data }: Folder, { record, at }: Acknowledged): boolean => data?.wal[at] === record;

export class Invariants {
  readonly #world: World;
  readonly ceph: CephInvariants;
  acknowledged: Acknowledged[] = [];
  /** Commits that a reverted disk and an absent voter have cost. Their loss must be reported. */
  readonly forfeited: Acknowledged[] = [];
  readonly #timelines = new Map<number, string>();
  readonly #primaries = new Map<number, string>();
  /** The first record of each timeline that began because somebody promoted a member by hand. */
  readonly strays = new Set<WalRecord>();
  /** The data that have been seen to stream, each as `member/incarnation`. */
  readonly joined = new Set<string>();
  readonly #maintenance = new MaintenanceCheck();
  /** The terms whose primary was replaced because it hung, which must never cost a commit. */
  readonly #hung = new Set<number>();
  #record: GroupRecord | null = null;
  #excused = false;
  /** The last term of a forced promotion without a quorum. */
  #forcedIn = 0;
  /** False in runs whose faults leave every disk within reach. */
  mayLoseDisks = true;
  /** The term that the last restore in place has begun. Earlier commits are given up. */
  #restoredIn = 0;
  /** The highest term in which a server has accepted writes. */
  #openedIn = 0;

  constructor(world: World) {
    this.#world = world;
    this.ceph = new CephInvariants(world);
  }

  /** Creates a violation that ends the simulation, even if a member's step catches the error. */
  #violation(rule: string, message: string): Violation {
    const violation = new Violation(rule, message);
    this.#world.clock.failure ??= violation;
    return violation;
  }

  /** Whether a person's word lets a new primary do without the commit. It must still be kept. */
  #isGivenUp({ term }: Acknowledged): boolean {
    const { commit, isCommitChosen } = this.#world.spec;
    const isAsked = commit === 'async' && isCommitChosen === true && this.mayLoseDisks;
    return term < this.#forcedIn || (isAsked && !this.#hung.has(term));
  }

  /**
   * Whether somebody has promoted the server by hand. Until its agent stops it, it accepts writes,
   * but must not acknowledge any.
   */
  #strays({ data: { wal } }: Server): boolean {
    return this.strays.size > 0 && this.strays.has(wal[beginOf(wal, timelineOf(wal))]!);
  }

  /**
   * A server starts to accept writes. It must be the only one, and have all acknowledged commits.
   */
  opened(server: Server): void {
    if (this.#strays(server)) return;
    this.#openedIn = Math.max(this.#openedIn, server.folder.marker.term);
    this.alone(server);
    this.#complete(server, 'accepts writes');
  }

  /** An agent lets a suspended server go on. No other one may have accepted writes meanwhile. */
  continued(server: Server): void {
    if (!server.open || this.#strays(server) || this.#world.spec.withoutMajority === 'run') return;
    // An agent that has just started takes a server that hangs for a suspended one.
    if (!server.process.frozen && this.#openedIn > server.folder.marker.term)
      throw this.#violation(
        'two-writers',
        `${server.member} goes on, although term ${this.#openedIn} has had a primary`,
      );
  }

  /**
   * Verifies that the server has all acknowledged commits. Those of later terms are ignored,
   * because a superseded primary may not know about them.
   */
  #complete(server: Server, what: string): void {
    const own = server.folder.marker.term;
    const missing = this.acknowledged.filter(
      (one) => one.term <= own && server.data.wal[one.at] !== one.record && !this.#isGivenUp(one),
    );
    if (missing.length > 0 && !this.#forfeit(missing)) {
      throw this.#violation(
        'lost-commit',
        `${server.member} ${what} without ${missing.length} acknowledged commits (${missing
          .slice(0, 5)
          .map(({ record }) => record.commit)
          .join(', ')})`,
      );
    }
  }

  /** Gives commits up if a disk went back in time, and the record knows who may still have them. */
  #forfeit(missing: readonly Acknowledged[]): boolean {
    const unheard = this.#world.disks
      .inUse()
      .filter(({ marker }) => this.#record?.members[marker.member]?.unheard !== undefined);
    if (
      !this.#world.reverted ||
      !missing.every((commit) => unheard.some((one) => holds(one, commit)))
    )
      return false;
    this.#world.trace(() => `${missing.length} commits are lost, because a voter is absent`);
    this.forfeited.push(...missing);
    this.acknowledged = this.acknowledged.filter((commit) => !missing.includes(commit));
    return true;
  }

  /**
   * At the end of a run: each forfeited commit is in a folder that is kept, and its member reports
   * that. This no longer holds if a member was removed, or if another disk went back.
   */
  lossesReported(): void {
    if (this.#excused || (this.#record?.removals ?? 0) > 0) return;
    const reported = [...this.#world.disks.folders].flatMap(([path, folder]) => {
      const report = this.#world.agents
        .get(folder.host)
        ?.runners.get(folder.marker.member)
        ?.report();
      return isKept(path) && report?.problems.some(({ code }) => code === 'wal-lost')
        ? [folder]
        : [];
    });
    if (!this.forfeited.every((commit) => reported.some((folder) => holds(folder, commit))))
      throw this.#violation('silent-loss', 'lost commits are not reported, or their data not kept');
  }

  /** A disk has gone back in time. */
  reverted(): void {
    this.#excused = this.forfeited.length > 0;
  }

  /**
   * Verifies that no other server accepts writes. On local storage, some servers are exempt,
   * because nobody can stop them: those whose old agent is dead or frozen, and those that are
   * configured to run without a majority. They are harmless, because they cannot acknowledge
   * anything. A server that somebody has promoted by hand is exempt, too. On a network volume, a
   * server is exempt only when its connection to the image has ended, not while it is interrupted.
   */
  alone(server: Server): void {
    for (const other of this.#world.disks.servers) {
      if (other === server || !other.open || [other, server].some((one) => this.#exempt(one)))
        continue;
      throw this.#violation(
        'two-writers',
        `${server.member} accepts writes while ${other.member} still does`,
      );
    }
  }

  #exempt(server: Server): boolean {
    const { storage, withoutMajority } = this.#world.spec;
    if (this.#strays(server)) return true;
    if (storage === 'shared') return isRevoked(server);
    const isUnguarded =
      this.#world.startedOld.has(server.host) && !this.#world.attended(server.host);
    return withoutMajority === 'run' || isUnguarded || server.process.frozen;
  }

  /**
   * Verifies that the WAL which these followers have confirmed is this primary's own WAL, because
   * the primary acknowledges commits on the basis of their confirmations.
   */
  counted(server: Server, followers: readonly Stream[]): void {
    for (const { name, flushed, has } of followers) {
      if (flushed !== null && flushed > 0 && server.data.wal[flushed - 1] !== has)
        throw this.#violation(
          'false-acknowledgement',
          `${name} has confirmed ${server.member}'s WAL up to ${flushed}, but has different WAL there`,
        );
    }
  }

  /**
   * Each promotion must create a new timeline. PostgreSQL would not notice that two timelines with
   * the same number differ.
   */
  timelineMade(timeline: number, member: string): void {
    const before = this.#timelines.get(timeline);
    if (before !== undefined)
      throw this.#violation(
        'timeline-twice',
        `${member} creates timeline ${timeline}, which ${before} has already created`,
      );
    this.#timelines.set(timeline, member);
  }

  /** A server may continue with the WAL of `source` only if that WAL contains its last record. */
  continues(member: string, own: Wal, source: Wal): void {
    if (source[own.length - 1] !== own.at(-1))
      throw this.#violation(
        'diverged',
        `${member} continues from WAL that differs from its own, so that a timeline was created twice`,
      );
  }

  /**
   * Once a successor accepts writes, a crashed primary must not start with its old data. It needs a
   * new clone, unless it is to take over from that successor.
   */
  serverStarts(server: Server): void {
    const { disks, spec } = this.#world;
    const successor = disks.servers.find((one) => one !== server && one.open && !isRevoked(one));
    if (successor === undefined) return;
    const goal = this.#world.goalOf(server.member);
    // An agent that was restarted may still start a standby according to an old record. It will
    // soon learn about the new one.
    if (
      this.#record?.primary !== successor.member ||
      this.#world.viewOf(server.host)?.term !== this.#record.term
    )
      return;
    if (spec.storage === 'local') this.#startsDiverged(server, successor, goal);
    else if (isTorn(server) && wasFenced(server) && goal !== 'promote') {
      throw this.#violation(
        'reused-data',
        `${server.member} starts with data from before a crash, although ${successor.member} has taken over`,
      );
    }
  }

  /** A former primary must not start as a standby with WAL that its successor does not have. */
  #startsDiverged(server: Server, successor: Server, goal: string | null): void {
    if (goal !== 'follow' || !isTorn(server) || !server.data.standbySignal || this.#strays(server))
      return;
    const { wal } = server.data;
    const last = wal.length - 1;
    if (last < successor.data.wal.length ? successor.data.wal[last] !== wal[last] : true) {
      throw this.#violation(
        'reused-data',
        `${server.member} starts with WAL that ${successor.member} does not have`,
      );
    }
  }

  recordWritten(record: GroupRecord): void {
    const before = this.#record;
    this.#record = record;
    if (before !== null && record.term < before.term)
      throw this.#violation(
        'term-back',
        `the record's term goes from ${before.term} back to ${record.term}`,
      );
    this.#voters(before, record);
    for (const { name, incarnation, joined } of Object.values(record.members))
      if (joined) this.joined.add(`${name}/${incarnation}`);
    const isForced = record.operation?.kind === 'promote' && record.promotion !== null;
    if (isForced && this.#world.spec.storage === 'local' && !waitsForOthers(record))
      this.#forcedIn = record.term;
    if (record.restores !== before?.restores && record.restores !== undefined) {
      this.#restoredIn = record.term;
      this.acknowledged = [];
      this.forfeited.length = 0;
    }
    const discarded = discardsSoundData(this.#world, before, record);
    if (discarded !== null) throw this.#violation('sound-data', discarded);
    const broken = this.#maintenance.look(before, record, this.#world.spec);
    if (broken !== null) throw this.#violation('maintenance', broken);
    if ((record.stallFailovers ?? 0) > (before?.stallFailovers ?? 0))
      this.#hung.add(record.term - 1);
    if (record.primary === null) return;
    const earlier = this.#primaries.get(record.term);
    if (earlier !== undefined && earlier !== record.primary)
      throw this.#violation(
        'two-primaries',
        `term ${record.term} has two primaries: ${earlier} and ${record.primary}`,
      );
    this.#primaries.set(record.term, record.primary);
  }

  /**
   * Only one voter may change at a time, and only after the change was recorded. The primary itself
   * is ignored here, because its own vote needs no configuration.
   */
  #voters(before: GroupRecord | null, { voters, voterChange, primary }: GroupRecord): void {
    const others = (names: readonly string[]): string[] => names.filter((name) => name !== primary);
    const differ = (one: readonly string[], other: readonly string[]): number =>
      one.filter((name) => !other.includes(name)).length +
      other.filter((name) => !one.includes(name)).length;
    if (voterChange !== null && differ(voters, voterChange.to) > 1)
      throw this.#violation(
        'voters',
        `the voters change from ${voters.join()} to ${voterChange.to.join()} at once`,
      );
    // Voters that were no quorum promise nothing, so an election may drop them.
    if (before !== null && !waitsForOthers(before) && voters.length === 0) return;
    const was = before?.voters ?? [];
    const asked = before?.voterChange?.to ?? was;
    if (differ(others(was), others(voters)) > 0 && differ(others(asked), others(voters)) > 0)
      throw this.#violation('voters', `${was.join()} become ${voters.join()} without a change`);
  }

  /**
   * A folder is about to be deleted permanently.
   * @param isAsked whether a person has asked for that
   */
  deleted(folder: Folder, what: string, isAsked = false): void {
    if (folder.data === null) return;
    if (this.#world.disks.serverIn(folder) !== undefined)
      throw this.#violation('deleted-running', `${what} is deleted under its running server`);
    this.#lastCopies(folder, 0, what, isAsked);
  }

  /** A member gets its image for writing. It must not while the promotion that has fenced it lasts. */
  imageExported({ fenced }: Image, name: string): void {
    if (this.#record?.promotion != null && this.#record.term === fenced)
      throw this.#violation(
        'fence-undone',
        `${name} gets its image back during term ${fenced}'s promotion`,
      );
  }

  /** The storage host deletes an image or sets it aside, after it has revoked the export. */
  imageTaken({ wasInUse }: Image, name: string): void {
    if (wasInUse)
      throw this.#violation(
        'deleted-running',
        `the image ${name} is taken from its running server`,
      );
  }

  /**
   * A host deletes the files of a removed member. These must be its own files, not those of a new
   * member with the same name on another host.
   */
  removed(folder: Folder, member: string, host: string): void {
    this.deleted(folder, member, true);
    if (folder.host !== host)
      throw this.#violation(
        'foreign-files',
        `${host} removes the files of ${member}, which belong to ${folder.host}`,
      );
  }

  /** The WAL in a folder is about to be truncated at `from`. */
  truncated(folder: Folder, from: number, what: string): void {
    this.#lastCopies(folder, from, what);
  }

  #lastCopies(folder: Folder, from: number, what: string, isAsked = false): void {
    const { disks } = this.#world;
    const isOther = (one: Folder): boolean => one !== folder && one.marker.incarnation > 0;
    const inUse = disks.inUse().filter(isOther);
    const kept = [...disks.folders].flatMap(([path, one]) => (isKept(path) ? [one] : []));
    // The WAL of a logger is not enough to read rows.
    const isLogger = this.#record?.members[folder.marker.member]?.role === 'logger';
    const mayGo = (commit: Acknowledged): boolean =>
      this.#isGivenUp(commit) &&
      (isAsked || isLogger || kept.some((one) => isOther(one) && holds(one, commit)));
    const lost = this.acknowledged.filter(
      (commit) =>
        commit.at >= from &&
        holds(folder, commit) &&
        !inUse.some((one) => holds(one, commit)) &&
        !mayGo(commit),
    );
    if (lost.length > 0)
      throw this.#violation(
        'deleted-commit',
        `${what} loses ${lost.length} acknowledged commits that no other member has`,
      );
  }

  /**
   * A client learns that its commit was successful. From now on, every later primary must have it.
   */
  acknowledge(server: Server, record: WalRecord, at: number): void {
    const { term } = server.folder.marker;
    if (term >= this.#restoredIn) this.acknowledged.push({ record, at, term });
    if (this.#world.spec.storage === 'shared') this.alone(server);
    if (this.#isGivenUp({ record, at, term })) return;
    for (const other of this.#world.disks.servers) {
      const succeeds = other.open && other.folder.marker.term > term && !this.#strays(other);
      if (succeeds && other.data.wal[at] !== record) {
        throw this.#violation(
          'lost-commit',
          `${server.member} acknowledges commit ${record.commit}, but ${other.member} already accepts writes without it`,
        );
      }
    }
  }
}
