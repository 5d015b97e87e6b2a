/**
 * The messages between main.ts, which creates the network and cleans up, and driver.ts, which runs
 * inside the network. They are plain data, sent over Node's IPC channel.
 */
import type { Network } from './net/network.ts';
import type { RoundResult } from './round.ts';
import type { TopologyName } from './topologies.ts';

export interface SessionOptions {
  folder: string;
  network: Network;
  topology: TopologyName;
  version: number;
  /** The volume for shared storage; null for local storage. */
  volume: { path: string; driver: string } | null;
  /** The seed of the first round. Each further round increases it by one. */
  seed: number;
  rounds: number;
  /** The maximum duration of the faults in a round, in milliseconds. */
  longest: number;
}

export type SessionMessage =
  | { kind: 'say'; text: string }
  /** `hopeless`: the cluster could not be created. */
  | {
      kind: 'round';
      result: RoundResult;
      timeline: string[];
      evidence: string | null;
      hopeless?: true;
    };
