/**
 * The record `<image>.json` beside an image file. It proves that pgorbit created the image, and
 * contains what is needed to mount it again.
 */
import { resolve } from 'node:path';
import { ifMissing, PgorbitError } from '../system/errors.ts';
import { writeDurably } from '../system/durable.ts';
import { IMAGE_RECORD, type ImageRecord } from '../contract/member-files.ts';
import { decodeIfSound } from '../contract/format.ts';
import { foreignFile, readPrivateFile } from '../system/paths/private-file.ts';

export type ImageFs = 'btrfs' | 'xfs';

/** The default image file of a volume at `path`. */
export const imageFileOf = (path: string): string => `${path}.img`;

export const recordFile = (imageFile: string): string => `${resolve(imageFile)}.json`;

/** The record, or null if there is none. @throws `state-corrupt`, `unsafe` */
export async function readImageRecord(imageFile: string): Promise<ImageRecord | null> {
  const file = recordFile(imageFile);
  const found = await readPrivateFile(file).catch(ifMissing(null));
  if (found === null) return null;
  if (found.isForeign) throw foreignFile(file);
  const record = decodeIfSound(IMAGE_RECORD, found.text, file);
  if (record?.image === resolve(imageFile)) return record;
  throw new PgorbitError('state-corrupt', `${file} is not the record of the image ${imageFile}`, {
    hint: 'if image and record were moved, move both back, or name another image file',
  });
}

/** The record of the default image file of the volume at `path`; null if that volume is no image. */
export const imageRecordAt = (path: string): Promise<ImageRecord | null> =>
  readImageRecord(imageFileOf(path));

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
