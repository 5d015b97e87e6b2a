/** The space on the disk that has a member's data. All sizes are in bytes. */
import { boolean, number, object, optional, text, type TypeOf } from './schema.ts';

/** What a member's files take. */
const diskUsage = object({
  /** The data directory with its tablespaces, except for the other kinds. */
  tables: number,
  wal: number,
  temporary: number,
  logs: number,
  /** Former data, and those that a restore prepares. */
  aside: number,
});
export type DiskUsage = TypeOf<typeof diskUsage>;

const spaceFields = {
  /** What PostgreSQL may still write. pgorbit's reserve does not count as free. */
  freeBytes: number,
  totalBytes: number,
  /** Equal for two paths on one file system of one machine. */
  id: optional(text),
};
const diskSpace = object(spaceFields);
export type DiskSpace = TypeOf<typeof diskSpace>;

/** `wal` is present if the WAL is outside the data directory. */
const disksFields = { ...spaceFields, wal: optional(diskSpace) };
export const memberDisks = object(disksFields);

export const diskReport = object({
  ...disksFields,
  /** Whether there is no room for another WAL segment. */
  full: boolean,
  /** What a new copy of this member would take, without WAL. It may be some minutes old. */
  dataBytes: optional(number),
  /** Measured together with `dataBytes`. Blocks that clones share count for each of them. */
  usage: optional(diskUsage),
});
export type DiskReport = TypeOf<typeof diskReport>;
