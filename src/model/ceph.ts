/** A group on Ceph has one RBD image, which only its primary writes to. */
import { list, number, object, optional, text, texts, type TypeOf } from './schema.ts';

/** How every host reaches the pool. The paths are the same on all of them. */
export const cephPool = object({
  pool: text,
  conf: text,
  /** Without `client.`. */
  user: text,
  /** Absent: where the configuration, or Ceph's default, has it. */
  keyring: optional(text),
});
export type CephPool = TypeOf<typeof cephPool>;

/** Names of clusters and groups contain no dot. */
export const imageName = (cluster: string, group: string): string => `${cluster}.${group}`;

const MB = 2 ** 20;

/** The size of a member's device. RBD takes any number of bytes, but QEMU and XFS need whole blocks. */
export const deviceSize = (wanted: number, ofImage: number): number =>
  Math.ceil(Math.max(wanted, ofImage) / MB) * MB;

/** A client of Ceph that may write to the image, by the address that a blocklist names. */
export const imageWriter = object({ term: number, address: text });

/** A client that waits to be recorded as the writer, and the addresses that it has seen fenced. */
export const writerRequest = object({ term: number, address: text, fenced: texts });
export type WriterRequest = TypeOf<typeof writerRequest>;

/** What a replica has changed since its snapshot. */
export const overlayReport = object({ snapshot: text, bytes: number });
export type OverlayReport = TypeOf<typeof overlayReport>;

/** For this long, a replica that does not run keeps its snapshot. */
export const SNAPSHOT_HOLD_MS = 600_000;

export const imageStatus = object({
  /** `POOL/IMAGE`. */
  name: text,
  group: text,
  /** The size of its file system, and the free space there. */
  total: number,
  free: number,
  /** What the image and its snapshots take in Ceph, before replication. Only from `volume du`. */
  stored: optional(number),
  snapshots: list(object({ name: text, members: texts })),
});
export type ImageStatus = TypeOf<typeof imageStatus>;
