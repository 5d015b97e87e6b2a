/**
 * The messages between main.ts, which creates a lab and cleans up, and driver.ts, which runs on its
 * switch. They are plain data, sent over Node's IPC channel.
 */
import type { RoundOrder, RoundResult } from './round.ts';
import type { TopologyName } from './topologies.ts';

/** Rounds that share a cluster. */
export interface Series {
  topology: TopologyName;
  version: number;
  /** The driver of a network volume: `reflink` means XFS. */
  driver: 'btrfs' | 'reflink';
  rounds: RoundOrder[];
}

export interface SessionOptions extends Series {
  /** The folder of the lab. */
  lab: string;
  /** For shared storage: the folder for the homes of the hosts, and the volume. */
  shared: { folder: string; volume: { path: string; driver: string } } | null;
}

export type SessionMessage =
  | { kind: 'say'; text: string }
  /** `hopeless`: the cluster could not be created. */
  | {
      kind: 'round';
      result: RoundResult;
      timeline: string[];
      evidence: string | null;
      hopeless: boolean;
    };
