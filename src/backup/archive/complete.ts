/**
 * Records in complete.json the time up to which an archive contains all commits. The WAL alone does
 * not show whether the commits of the last minutes are missing or the database was idle.
 */
import { Lifecycle, sleep } from '../../system/lifecycle.ts';
import { formatLsn, parseLsn } from '../../system/lsn.ts';
import { identifyServer, startReplication } from '../../wal/receive.ts';
import { terminate } from '../../wire/frontend.ts';
import { sentAt, StatusMessage } from '../../wire/replication.ts';
import type { ReplicationClient } from '../../wire/replication-client.ts';
import type { SystemFolder } from '../repository.ts';
import { type ArchiveSource, withSource } from './session.ts';
import type { ArchiveWriter } from './writer.ts';
import { COMPLETE, type Complete } from '../../contract/backups.ts';

const FILE = 'complete.json';
const EVERY_MS = 15_000;
/** An archiver that has recorded nothing for this long is not waited for. */
const SILENT_MS = 4 * EVERY_MS;
const LOOK_MS = 200;
const TIMEOUT_MS = 5_000;

export const readComplete = (system: SystemFolder): Promise<Complete | null> =>
  system.document(COMPLETE, FILE);

/**
 * Waits until the archive has all commits up to `time`, if that has passed and the archiver is at
 * work. Returns whether the archive has them now.
 */
export async function awaitComplete(
  system: SystemFolder,
  time: number,
  signal: AbortSignal,
): Promise<boolean> {
  for (;;) {
    const complete = await readComplete(system);
    if (complete === null || complete.at >= time) return complete !== null;
    const now = Date.now();
    if (time > now + EVERY_MS || now - complete.at > SILENT_MS) return false;
    await sleep(5 * LOOK_MS, signal);
    signal.throwIfAborted();
  }
}

/**
 * Updates complete.json periodically. The WAL position is read from the primary, because the
 * archiver's source may be a logger or a replica that lacks the latest commits.
 * @param servers the members, one of which is the primary
 */
export function watchComplete(
  system: SystemFolder,
  writer: ArchiveWriter,
  servers: () => readonly ArchiveSource[],
): Lifecycle {
  // Errors are ignored: the update is retried, and the archiver notices repository errors itself.
  const life = new Lifecycle(() => {});
  life.every(EVERY_MS, 'the time until which the archive is complete', async () => {
    const seen = await askPrimary(servers(), life.signal);
    if (seen === null) return;
    const lsn = parseLsn(seen.lsn);
    while (!life.stopping && writer.timeline === seen.timeline && writer.flushed < lsn)
      await sleep(LOOK_MS, life.signal);
    if (!life.stopping && writer.timeline === seen.timeline) await writeComplete(system, seen);
  });
  return life;
}

export const writeComplete = (system: SystemFolder, complete: Complete): Promise<void> =>
  system.store.put(system.key(FILE), Buffer.from(`${JSON.stringify(complete)}\n`));

/** Null if no primary answers in time. */
export async function askPrimary(
  servers: readonly ArchiveSource[],
  signal: AbortSignal,
  timeoutMs: number = TIMEOUT_MS,
): Promise<Complete | null> {
  for (const server of servers) {
    // AbortSignal.any() lets the garbage collector remove an AbortSignal.timeout() before it fires.
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), timeoutMs);
    const limit = AbortSignal.any([signal, late.signal]);
    const answer = await withSource(server, limit, ask).catch(() => null);
    clearTimeout(timer);
    if (answer !== null) return answer;
  }
  return null;
}

/** Reads the server's WAL flush position and clock. Returns null if it is not a primary. */
async function ask(client: ReplicationClient): Promise<Complete | null> {
  if (client.parameters.get('in_hot_standby') !== 'off') return null;
  const asked = performance.now();
  const { timeline, position } = await identifyServer(client);
  await client.command(startReplication({ timeline, lsn: position }));
  const status = { write: 0n, flush: 0n, apply: 0n, replyRequested: true };
  client.write(new StatusMessage().encode(status, Date.now()));
  const { type, payload } = await client.next();
  if (type !== 'd') return null;
  const at = sentAt(payload) - (performance.now() - asked);
  await leave(client);
  return { at, timeline, lsn: formatLsn(position) };
}

/** Lets the server close the connection. It would log a stream that is cut off, every time. */
async function leave(client: ReplicationClient): Promise<void> {
  client.write(terminate());
  while ((await client.next().catch(() => null)) !== null);
}
