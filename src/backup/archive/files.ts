/**
 * Files with which an agent and its archiver communicate, in a folder of the agent: the agent
 * writes the configuration, the archiver its status. The archiver exits when the configuration is
 * deleted.
 */
import { join } from 'node:path';
import { rename, rm, writeFile } from '../../system/paths/fs.ts';
import { readText, writeDurably } from '../../system/durable.ts';
import {
  ARCHIVER_FILE,
  ARCHIVER_STATUS,
  type ArchiverFile,
  type ArchiverStatus,
} from '../../contract/backups.ts';
import { decodeIfSound, type Format } from '../../contract/format.ts';
import { withReserve } from '../../system/reserve.ts';

export const configFile = (dir: string): string => join(dir, 'archiver.json');
const statusFile = (dir: string): string => join(dir, 'status.json');
export const logFile = (dir: string): string => join(dir, 'archiver.log');

/** Null if the file does not exist. */
export const readConfig = (dir: string): Promise<ArchiverFile | null> =>
  readJson(ARCHIVER_FILE, configFile(dir));

/** Only the owner may read the file, because it contains a password. */
export function writeConfig(dir: string, file: ArchiverFile): Promise<void> {
  return writeDurably(configFile(dir), `${JSON.stringify(file, null, 2)}\n`, { mode: 0o600 });
}

/** Null if the file does not exist. */
export const readStatus = (dir: string): Promise<ArchiverStatus | null> =>
  readJson(ARCHIVER_STATUS, statusFile(dir));

/**
 * Replaces the file atomically, but not durably: after a crash of the machine, a new archiver
 * writes a new status.
 */
export async function writeStatus(dir: string, status: ArchiverStatus): Promise<void> {
  const aside = `${statusFile(dir)}.tmp`;
  const text = `${JSON.stringify(status)}\n`;
  await withReserve(dir, () => writeFile(aside, text, { mode: 0o600 }), 'minor');
  await rename(aside, statusFile(dir));
}

export const forgetStatus = (dir: string): Promise<void> => rm(statusFile(dir), { force: true });

/** Null also if the file was truncated by a power failure. */
async function readJson<T>(of: Format<T>, file: string): Promise<T | null> {
  const text = await readText(file);
  return text === null ? null : decodeIfSound(of, text, file);
}
