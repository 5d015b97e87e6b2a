/** Decides which WAL segments a logger removes. This module performs no I/O. */
import type { Lsn } from '../../system/lsn.ts';
import type { StoredSegment } from './store.ts';

export interface PurgeRules {
  /** If false, nothing is purged. */
  enabled: boolean;
  /** This many bytes of the newest WAL are always kept. */
  keepBytes: number;
  /**
   * WAL beyond `keepBytes` is kept for this time, as long as the total size does not exceed
   * `maxBytes`.
   */
  keepMs: number;
  /**
   * Above this total size, WAL is purged even if it is younger than `keepMs`, unless it is still
   * needed.
   */
  maxBytes: number;
}

export interface PurgeInput {
  /** Ordered by position. */
  segments: StoredSegment[];
  segmentSize: number;
  flushed: Lsn;
  rules: PurgeRules;
  /**
   * The positions from which members, the archive, slots and connected followers still need WAL.
   */
  holds: Lsn[];
  /**
   * False until the agent has reported which WAL the members and the archive need. Until then,
   * nothing is purged.
   */
  holdsKnown: boolean;
  nowMs: number;
}

/**
 * The names of the segments to remove, oldest first. WAL that is still needed is never removed,
 * whatever its size: a full disk stops acknowledgements, but lost WAL cannot be recovered. The
 * segment that ends at `flushed` is kept as well.
 */
export function decidePurge(input: PurgeInput): string[] {
  const { segments, rules, nowMs } = input;
  if (!rules.enabled || !input.holdsKnown) return [];
  const size = BigInt(input.segmentSize);
  const needed = input.holds.reduce((least, hold) => (hold < least ? hold : least), input.flushed);
  let total = segments.length * input.segmentSize;
  const names: string[] = [];
  for (const segment of segments) {
    const end = segment.start + size;
    if (end > needed || end >= input.flushed) break;
    const left = total - input.segmentSize;
    const young = nowMs - segment.modifiedMs < rules.keepMs;
    if (left < rules.keepBytes || (young && total <= rules.maxBytes)) break;
    names.push(segment.name);
    total = left;
  }
  return names;
}
