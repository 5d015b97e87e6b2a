/** For tests: the archiver's process, as an agent runs it, beside a throw-away server. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { sleep } from '../../system/lifecycle.ts';
import { parseLsn } from '../../system/lsn.ts';
import type { TestPostgres } from '../../wal/testing/postgres.ts';
import { readStatus, writeConfig } from '../archive/files.ts';
import { adoptArchiver, startArchiver, stopArchiver } from '../archive/process.ts';
import { scratch } from './server.ts';
import type { ArchiverFile, ArchiverStatus } from '../../contract/backups.ts';

export const SLOT = 'pgorbit__archive';

/** Creates the archive's slot on `server`, and returns the configuration of a first archiver. */
export async function archiverOf(server: TestPostgres, to: string): Promise<ArchiverFile> {
  await server.value(`select pg_create_physical_replication_slot('${SLOT}', true)`);
  return {
    cluster: 'shop',
    clusterId: 'id',
    group: 'main',
    epoch: 1,
    to,
    make: true,
    flushMs: 100,
    account: { user: 'postgres', password: '' },
    sources: [{ member: 'n1', address: '127.0.0.1', port: server.port, slot: SLOT }],
  };
}

/** Starts an archiver in a new folder. */
export async function startedIn(
  config: ArchiverFile,
  cleanup: (() => unknown)[],
  environment: Record<string, string> = {},
): Promise<string> {
  const folder = join(scratch(cleanup), 'archiver');
  mkdirSync(folder);
  cleanup.push(async () => {
    const left = adoptArchiver(folder);
    left?.release();
    if (left !== null) await stopArchiver(left);
  });
  await writeConfig(folder, config);
  (await startArchiver(folder, environment)).release();
  return folder;
}

/** Waits until the WAL that the server has flushed so far is archived, or `found` returns true. */
export async function archivedBy(
  folder: string,
  server: TestPostgres,
  found: (status: ArchiverStatus) => boolean = () => false,
): Promise<ArchiverStatus> {
  const end = await server.flushed();
  for (;;) {
    const status = await readStatus(folder);
    if (
      status !== null &&
      (found(status) ||
        (status.lsn !== null && status.state === 'streaming' && parseLsn(status.lsn) >= end))
    )
      return status;
    await sleep(20);
  }
}
