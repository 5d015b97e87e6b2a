/**
 * backup.json describes a backup and holds the checksums that its files are verified with. It is
 * written last: a backup without it is incomplete.
 */
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { PgorbitError } from '../system/errors.ts';

export const INFO_FILE = 'backup.json';

const lsn = z.string().regex(/^[0-9A-F]{1,8}\/[0-9A-F]{1,8}$/);

/** A label becomes the name of a folder, so it must not be a path. */
const LABEL = z.string().regex(/^\w[\w.-]*$/);

const FORMAT = z.object({
  format: z.literal(1),
  /** The name of the backup's folder. */
  label: LABEL,
  kind: z.enum(['full', 'incremental']),
  /**
   * Only for an incremental backup: the label of the backup on which it builds, and the SHA-256 of
   * that backup's manifest.
   */
  parent: z.object({ label: LABEL, manifestSha256: z.string() }).optional(),
  cluster: z.string(),
  group: z.string(),
  systemIdentifier: z.string(),
  /** The member from which the backup was taken. */
  source: z.string(),
  /** The server's version as it reports it: `15.14`, `18.4`. */
  version: z.string(),
  major: z.int(),
  segmentSize: z.int(),
  /** The timeline on which the backup ends. */
  timeline: z.int(),
  startLsn: lsn,
  /** A restored server is consistent after it has replayed WAL up to this position. */
  stopLsn: lsn,
  /** Start and end of the backup by the server's clock, ISO 8601. */
  startedAt: z.string(),
  stoppedAt: z.string(),
  /** Total size of all files, including WAL. */
  bytes: z.int(),
  manifestSha256: z.string(),
  /** The files in the backup's pg_wal, which the backup manifest does not list. */
  wal: z.array(z.object({ name: z.string(), size: z.int(), crc32c: z.string() })),
  /**
   * The PostgreSQL settings in the group's manifest when the backup was taken. A restored cluster
   * gets them again.
   */
  settings: z.record(z.string(), z.string()),
  /** The group's rules for pg_hba.conf and pg_ident.conf, which are restored like `settings`. */
  hba: z.array(z.string()).optional(),
  ident: z.array(z.string()).optional(),
  /**
   * The folders below `data`, with one character for each byte of a name (Latin-1). Only for stores
   * that can't keep empty folders.
   */
  folders: z.array(z.string()).optional(),
  /**
   * Set if the backup is a part of the backup of a sharded cluster. The WAL of each part contains
   * the restore point `point`, which marks the same moment in all of them.
   */
  sharded: z
    .object({
      point: z.string(),
      gtm: z.string(),
      datanodes: z.array(z.string()),
      engine: z.enum(['postgres', 'citus']).optional(),
    })
    .optional(),
});

export type BackupInfo = z.infer<typeof FORMAT>;

/** A label such as `20261121T113005Z-full`. Labels sort by time. */
export function labelOf(at: Date, kind: BackupInfo['kind']): string {
  return `${at.toISOString().replaceAll(/[-:]|\.\d+/g, '')}-${kind}`;
}

export const isLabel = (name: string): boolean =>
  /^\d{8}T\d{6}Z-(full|incremental)(-\d+)?$/.test(name);

export function encodeInfo(info: BackupInfo): Buffer {
  return Buffer.from(`${JSON.stringify({ backup: info, sha256: sumOf(info) }, null, 2)}\n`);
}

/** Throws PgorbitError `backup-damaged` with `where` in its message. */
export function decodeInfo(text: Buffer, where: string): BackupInfo {
  let value: { backup?: unknown; sha256?: unknown };
  try {
    value = JSON.parse(text.toString('utf8')) as typeof value;
  } catch (cause) {
    throw damaged(`${where} is damaged: it is not a JSON document`, cause);
  }
  const parsed = FORMAT.safeParse(value?.backup);
  if (!parsed.success) {
    const { path, message } = parsed.error.issues[0]!;
    throw damaged(`${where} is damaged: ${path.join('.')}: ${message}`, parsed.error);
  }
  if (value.sha256 !== sumOf(parsed.data))
    throw damaged(`${where} is damaged: its checksum does not match`);
  return parsed.data;
}

/** The SHA-256 of the document without spaces. FORMAT puts the keys in a fixed order. */
function sumOf(info: BackupInfo): string {
  return sha256(JSON.stringify(FORMAT.parse(info)));
}

export const sha256 = (data: string | Buffer): string =>
  createHash('sha256').update(data).digest('hex');

/** The error for a backup that can't be restored. */
export function damaged(message: string, cause?: unknown): PgorbitError {
  const hint = 'use another backup: `pgorbit backup ls`';
  return new PgorbitError('backup-damaged', message, { hint, cause });
}
