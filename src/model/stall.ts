/** A primary that runs, but makes no progress. */
import type { GroupSpec } from './spec.ts';

export const STALL_TIMEOUT_MS = 15_000;

export const stallTimeoutOf = (spec: Pick<GroupSpec, 'stallTimeoutMs'>): number =>
  spec.stallTimeoutMs ?? STALL_TIMEOUT_MS;
