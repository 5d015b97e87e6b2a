/**
 * What the host of a member and the storage host of a network volume say to each other. The storage
 * host keeps a disk image for each member, and exports it by NBD.
 */
import type { ImageOrder } from './requests.ts';

export type { ImageOrder } from './requests.ts';

export interface ImageOwner {
  group: string;
  member: string;
}

export interface ImageRequest extends ImageOwner {
  /** The term of the orders that the member acts on. */
  term: number;
  /** `ImageState.ticket` of the last look. A request that arrives after a later one is refused. */
  ticket: string;
  order: ImageOrder;
}

export interface ImageState {
  /** Changes with each request of the member, and when the storage host's agent is restarted. */
  ticket: string;
  /** The member's folder on the storage host. */
  dir: string;
  /** What follows `dir` in the names of the member's images; empty for the one in use. */
  suffixes: string[];
  /** Whether the file of the image in use is missing. */
  isDeleted?: boolean;
  /** Whether the volume can clone an image. */
  clones: boolean;
  space: { total: number; free: number; ballast: number };
}

/** Where an image is exported. */
export interface ImageExport {
  address: string;
  port: number;
  /** A private key and its self-signed certificate, as PEM. Both ends accept only this one. */
  key: string;
}

export interface ImageAnswer extends ImageState {
  /** For `export` and `fence`; null if there is no such image. */
  export: ImageExport | null;
}

/** The storage host, as the host of a member sees it. */
export interface StorageHost {
  readonly name: string;
  /** @throws `host-unreachable` */
  look(owner: ImageOwner): Promise<ImageState>;
  /** @throws `host-unreachable`, `fenced`, `locked`, `permission`, `volume-full`, and others */
  ask(request: ImageRequest, signal?: AbortSignal): Promise<ImageAnswer>;
}

/** What the names of images contain that a restore has replaced, and that only a person discards. */
export const BEFORE_RESTORE = '.aside-before-restore-';
