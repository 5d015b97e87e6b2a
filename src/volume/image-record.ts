/**
 * The record `<image>.json` beside an image file. It proves that pgorbit created the image, and
 * contains what is needed to mount it again.
 */
import { resolve } from 'node:path';
import { PgorbitError } from '../system/errors.ts';
import { readText, writeDurably } from '../system/durable.ts';

export type ImageFs = 'btrfs' | 'xfs';

export interface ImageRecord {
  format: 1;
  image: string;
  mountPoint: string;
  fs: ImageFs;
  /** The size of the image file in bytes. */
  size: number;
  /** The UUID of the file system. It is chosen before the file system is created. */
  uuid: string;
  /** `creating` until the image has been mounted for the first time. */
  state: 'creating' | 'ready';
  /** Whether pgorbit created the mount point. It is then removed together with the image. */
  madeMountPoint: boolean;
  /** When the image was created (ISO 8601). This is for information only. */
  madeAt: string;
}

/** The default image file of a volume at `path`. */
export const imageFileOf = (path: string): string => `${path}.img`;

export const recordFile = (imageFile: string): string => `${resolve(imageFile)}.json`;

/** The record, or null if there is none. @throws `state-corrupt` */
export async function readImageRecord(imageFile: string): Promise<ImageRecord | null> {
  const file = recordFile(imageFile);
  const text = await readText(file);
  if (text === null) return null;
  const record = parseImageRecord(text);
  if (record?.image === resolve(imageFile)) return record;
  throw new PgorbitError('state-corrupt', `${file} is not the record of the image ${imageFile}`, {
    hint: 'if image and record were moved, move both back, or name another image file',
  });
}

/** @throws `not-ours` if there is no record. */
export async function requireImageRecord(imageFile: string): Promise<ImageRecord> {
  const record = await readImageRecord(imageFile);
  if (record) return record;
  throw new PgorbitError(
    'not-ours',
    `${imageFile} is not an image that pgorbit made (no ${recordFile(imageFile)})`,
    {
      hint: 'name an image that `pgorbit volume create` made',
    },
  );
}

export async function writeImageRecord(record: ImageRecord): Promise<void> {
  await writeDurably(recordFile(record.image), `${JSON.stringify(record, null, 2)}\n`, {
    mode: 0o644,
  });
}

/** Parses a record. Returns null if it is not valid. */
export function parseImageRecord(text: string): ImageRecord | null {
  try {
    const record = JSON.parse(text) as Partial<ImageRecord> | null;
    const sound =
      record?.format === 1 &&
      typeof record.image === 'string' &&
      typeof record.mountPoint === 'string' &&
      (record.fs === 'btrfs' || record.fs === 'xfs') &&
      typeof record.size === 'number' &&
      typeof record.uuid === 'string' &&
      (record.state === 'creating' || record.state === 'ready') &&
      typeof record.madeMountPoint === 'boolean';
    return sound ? (record as ImageRecord) : null;
  } catch {
    return null;
  }
}
