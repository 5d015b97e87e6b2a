/**
 * Files with which an agent and its archiver communicate, in a folder of the agent: the agent
 * writes the configuration, the archiver its status. The archiver exits when the configuration is
 * deleted.
 */
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readText, writeDurably } from '../../system/durable.ts';
import type { Endpoint } from '../../model/record.ts';
import type { Account } from '../../model/spec.ts';
import type { RemoteTls } from '../../wire/remote-tls.ts';
import type { Progress } from './continuous.ts';

/**
 * The configuration of an archiver. One process serves one repository and one epoch: if either
 * changes, a new process is needed.
 */
export interface ArchiverFile {
  cluster: string;
  clusterId: string;
  group: string;
  epoch: number;
  to: string;
  /** Whether to create the repository if there is none. */
  make: boolean;
  flushMs: number;
  /**
   * `slot` is the replication slot on the member, which the members' agents create and drop. Null
   * for a logger, which needs no slot.
   */
  sources: (Endpoint & { slot: string | null })[];
  account: Account;
  /** Requirements for TLS connections to sources on other machines. */
  remoteTls?: RemoteTls | undefined;
}

export interface ArchiverStatus extends Progress {
  pid: number;
  epoch: number;
  /** The time at which this status was written, in milliseconds since 1970. */
  at: number;
}

export const configFile = (dir: string): string => join(dir, 'archiver.json');
const statusFile = (dir: string): string => join(dir, 'status.json');
export const logFile = (dir: string): string => join(dir, 'archiver.log');

/** Null if the file does not exist. */
export const readConfig = (dir: string): Promise<ArchiverFile | null> => readJson(configFile(dir));

/** Only the owner may read the file, because it contains a password. */
export function writeConfig(dir: string, file: ArchiverFile): Promise<void> {
  return writeDurably(configFile(dir), `${JSON.stringify(file, null, 2)}\n`, { mode: 0o600 });
}

/** Null if the file does not exist. */
export const readStatus = (dir: string): Promise<ArchiverStatus | null> =>
  readJson(statusFile(dir));

/**
 * Replaces the file atomically, but not durably: after a crash of the machine, a new archiver
 * writes a new status.
 */
export async function writeStatus(dir: string, status: ArchiverStatus): Promise<void> {
  const aside = `${statusFile(dir)}.tmp`;
  await writeFile(aside, `${JSON.stringify(status)}\n`, { mode: 0o600 });
  await rename(aside, statusFile(dir));
}

export const forgetStatus = (dir: string): Promise<void> => rm(statusFile(dir), { force: true });

async function readJson<T>(file: string): Promise<T | null> {
  const text = await readText(file);
  try {
    return text === null ? null : (JSON.parse(text) as T);
  } catch {
    return null; // the file was truncated by a power failure
  }
}
