/** The outcomes of steps that can't be read from the member's files or from its server. */
import type { LeftInFiles } from '../../engine/left-in-files.ts';
import type { Search } from '../../engine/unlogged-contents.ts';
import type { WholeWal } from '../../engine/whole-wal.ts';
import type { WalPosition } from '../../model/record.ts';
import type { Basics } from '../base.ts';

export class StepMemory {
  readonly #member: Pick<Basics, 'orders'>;
  /** The value of #checkpointKey at the last checkpoint. */
  #checkpointedFor: string | null = null;
  /** The last search of a primary that hands over (losses.ts). */
  search: Search | null = null;
  /** See `MemberReport.lateLosses`. */
  late: LeftInFiles | null = null;
  areFilesSeen = false;
  /** How often the primary has put its shutdown off because of `late`. */
  holds = 0;
  /** The incarnation for which a rewind failed. */
  #rewindFailedFor = 0;
  /** The incarnation for which the files from before a major upgrade could not be reused. */
  reuseFailedFor = 0;
  /** The recovery of the image that the member has taken over, and how long it took to attach that. */
  recovery: (WholeWal & { attachedMs: number; since: number }) | null = null;
  #removed = false;
  #verified: { term: number; position: WalPosition } | null = null;

  constructor(member: Pick<Basics, 'orders'>) {
    this.#member = member;
  }

  /** Identifies the requested checkpoint, so that a second switchover runs another one. */
  get #checkpointKey(): string {
    const { term, record } = this.#member.orders;
    return `${term}:${record.restarts}`;
  }

  get checkpointed(): boolean {
    return this.#checkpointedFor === this.#checkpointKey;
  }

  /** See `MemberReport.unlogged`. */
  get unlogged(): string[] {
    return this.checkpointed ? (this.search?.found ?? []) : [];
  }

  /** If so, the member gets a new copy of the data. */
  get rewindFailed(): boolean {
    return this.#rewindFailedFor === this.#member.orders.record.incarnation;
  }

  /**
   * Whether the member's files have been removed, or never existed. Data that appear in its folder
   * afterwards belong to a new member of the same name, of which this host has not been informed
   * yet.
   */
  get removed(): boolean {
    return this.#removed;
  }

  /**
   * The position that the WAL had reached when this agent promised the present term or shut the
   * primary down; null if it did neither, or if the server has accepted writes since. This must
   * never be stored on disk, where it would go back in time together with the data.
   */
  get verified(): WalPosition | null {
    return this.#verified?.term === this.#member.orders.term ? this.#verified.position : null;
  }

  noteVerified(term: number, position: WalPosition): void {
    this.#verified = { term, position };
  }

  forgetVerified(): void {
    this.#verified = null;
  }

  noteCheckpoint(search: Search | null = null): void {
    this.#forgetLosses();
    this.search = search;
    this.#checkpointedFor = this.#checkpointKey;
  }

  noteFailedRewind(incarnation: number): void {
    this.#rewindFailedFor = incarnation;
  }

  noteRemoval(): void {
    this.#removed = true;
  }

  #forgetLosses(): void {
    this.search = this.late = null;
    this.areFilesSeen = false;
    this.holds = 0;
  }

  /** Forgets the outcomes that belong to an earlier goal. */
  forgetOutdated(): void {
    const { kind } = this.#member.orders.goal;
    if (kind === 'primary' || kind === 'follow') {
      this.#checkpointedFor = null;
      this.#forgetLosses();
    }
    if (kind !== 'remove') this.#removed = false;
  }
}
