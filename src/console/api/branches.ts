/** The answers of the routes for branches. */
import type { BranchStatus } from '../../model/branch.ts';

/** `GET /api/branches`. */
export interface Branches {
  branches: BranchStatus[];
  /** The hosts whose branches are not known. */
  unreachable: string[];
}

/** `GET /api/branches/usage`. */
export interface BranchUsage {
  /** By host and name, the bytes that only the branch occupies. What is not known is left out. */
  bytes: Record<string, Record<string, number>>;
  /** When that was measured, in ISO 8601 format. */
  time: string;
}

/** `POST /api/branches/uri`, for operators. */
export interface BranchUri {
  /** With the password. */
  uri: string;
}
