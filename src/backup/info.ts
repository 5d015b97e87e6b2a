/**
 * backup.json describes a backup and holds the checksums that its files are verified with. It is
 * written last: a backup without it is incomplete.
 */
import { createHash } from 'node:crypto';
import { ifCode, PgorbitError } from '../system/errors.ts';
import { BACKUP_INFO, type BackupInfo } from '../contract/backups.ts';
import { decode } from '../contract/format.ts';
import { knownPart } from '../model/schema.ts';

export const INFO_FILE = 'backup.json';

/** A label such as `20261121T113005Z-full`. Labels sort by time. */
export function labelOf(at: Date, kind: BackupInfo['kind']): string {
  return `${at.toISOString().replaceAll(/[-:]|\.\d+/g, '')}-${kind}`;
}

export const isLabel = (name: string): boolean =>
  /^\d{8}T\d{6}Z-(full|incremental)(-\d+)?$/.test(name);

export function encodeInfo(info: BackupInfo): Buffer {
  return Buffer.from(`${JSON.stringify({ backup: info, sha256: sumOf(info) }, null, 2)}\n`);
}

/** Throws PgorbitError `backup-damaged` or `newer-release` with `where` in its message. */
export function decodeInfo(text: Buffer, where: string): BackupInfo {
  let value: { backup?: unknown; sha256?: unknown };
  try {
    value = JSON.parse(text.toString('utf8')) as typeof value;
  } catch (cause) {
    throw damaged(`${where} is damaged: it is not a JSON document`, cause);
  }
  const info = decode(BACKUP_INFO, value?.backup, where);
  if (value.sha256 !== sumOf(info))
    throw damaged(`${where} is damaged: its checksum does not match`);
  return info;
}

/** The SHA-256 of the document without spaces, with its keys in the order of the schema. */
const sumOf = (info: BackupInfo): string =>
  sha256(JSON.stringify(knownPart(BACKUP_INFO.schema, info)));

export const sha256 = (data: string | Buffer): string =>
  createHash('sha256').update(data).digest('hex');

/** The error for a backup that can't be restored. */
export function damaged(message: string, cause?: unknown): PgorbitError {
  const hint = 'use another backup: `pgorbit backup ls`';
  return new PgorbitError('backup-damaged', message, { hint, cause });
}

/** For `catch`: gives `instead` if a file is damaged, and throws any other error again. */
export const ifDamaged = <T>(instead: T): ((error: unknown) => T) =>
  ifCode(instead, 'backup-damaged', 'wal-invalid');
