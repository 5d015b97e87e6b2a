/**
 * A node of the simulated group: the Raft core, a disk that loses what was not synced, and a state
 * machine that records everything.
 */
import { Raft } from '../raft.ts';
import {
  EMPTY_HARD_STATE,
  EMPTY_SNAPSHOT,
  type Conf,
  type Entry,
  type Message,
  type RaftOptions,
  type RaftStart,
  type Ready,
} from '../types.ts';

export type NodeOptions = Omit<RaftOptions, 'run' | 'trusted'>;

export const blankDisk = (): RaftStart => ({
  hardState: EMPTY_HARD_STATE,
  snapshot: { ...EMPTY_SNAPSHOT, data: '[]' },
  entries: [],
});

export class SimNode {
  readonly id: string;
  readonly options: NodeOptions;
  disk: RaftStart;
  /** Null while the node is down. */
  raft: Raft | null = null;
  /** The data of all applied entries, in order. */
  machine: string[] = [];
  /** If set, the node crashes at this point of its next Ready. */
  crashAt: CrashPoint | null = null;
  #runs = 0;

  constructor(options: NodeOptions, conf: Conf | null) {
    this.id = options.id;
    this.options = options;
    this.disk =
      conf === null
        ? blankDisk()
        : {
            hardState: { term: 0, vote: null, commit: 1 },
            snapshot: { index: 1, term: 0, conf, data: '[]' },
            entries: [],
          };
    this.start(true);
  }

  /** @param trusted whether the node believes its disk, and makes no inquiry */
  start(trusted = false): void {
    this.#runs += 1;
    this.raft = new Raft(
      Object.assign(this.options, { run: String(this.#runs), trusted }),
      structuredClone(this.disk),
    );
    this.machine = JSON.parse(this.disk.snapshot.data) as string[];
    this.crashAt = null;
  }

  crash(): void {
    this.raft = null;
    this.crashAt = null;
  }

  persist(ready: Ready): void {
    const { disk } = this;
    if (!ready.mustSync) return;
    if (ready.snapshot !== null) {
      disk.snapshot = ready.snapshot;
      disk.entries = [];
    }
    if (ready.hardState !== null) disk.hardState = ready.hardState;
    this.append(ready.entries);
  }

  append(entries: Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    this.disk.entries = [
      ...this.disk.entries.filter((entry) => entry.index < first.index),
      ...structuredClone(entries),
    ];
  }

  apply(ready: Ready): void {
    if (ready.snapshot !== null) this.machine = JSON.parse(ready.snapshot.data) as string[];
    for (const entry of ready.committed) if (entry.kind === 'data') this.machine.push(entry.data);
  }

  compact(keep: number): void {
    if (this.raft === null) return;
    const snapshot = this.raft.compact(JSON.stringify(this.machine), keep);
    this.disk.snapshot = snapshot;
    this.disk.entries = this.disk.entries.filter((entry) => entry.index > snapshot.index);
  }
}

/** The point of a Ready at which a crash happens. */
export type CrashPoint =
  | 'before-persist'
  | 'after-hard-state'
  | 'before-send'
  | 'mid-send'
  | 'before-apply';
export const CRASH_POINTS: readonly CrashPoint[] = [
  'before-persist',
  'after-hard-state',
  'before-send',
  'mid-send',
  'before-apply',
];

export const copyOf = (message: Message): Message => structuredClone(message);
