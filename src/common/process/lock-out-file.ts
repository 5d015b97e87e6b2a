/** The file by which an agent remembers a lock-out, also without a majority and a repository. */
import { join } from 'node:path';
import { LOCK_OUT } from '../../contract/home.ts';
import { readDocument } from '../../contract/read-document.ts';
import type { LockOut } from '../../model/lock-out.ts';
import { removeDurable, writeDurably } from '../../system/durable.ts';

const fileIn = (agentDir: string): string => join(agentDir, 'lock-out.json');

export const readKeptLockOut = (agentDir: string): Promise<LockOut | null> =>
  readDocument(LOCK_OUT, fileIn(agentDir));

/** Null removes the file. */
export const keepLockOut = (agentDir: string, lockOut: LockOut | null): Promise<void> =>
  lockOut === null
    ? removeDurable(fileIn(agentDir))
    : writeDurably(fileIn(agentDir), `${JSON.stringify(lockOut, null, 2)}\n`);
