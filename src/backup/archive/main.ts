/**
 * The archiver's process: `node main.js FOLDER/archiver.json`. The archiver is a separate process
 * so that its blocking I/O never delays a heartbeat of the agent, and so that it continues when the
 * agent exits. It exits on SIGTERM, when an archiver of the group with a higher epoch is running,
 * and when its configuration is deleted, because then the host no longer belongs to the cluster.
 */
import { dirname } from 'node:path';
import { claimFolder } from '../../system/companion.ts';
import { endWith, log } from '../../system/companion-log.ts';
import { PgorbitError } from '../../system/errors.ts';
import { Bell, Lifecycle } from '../../system/lifecycle.ts';
import { openNamed } from '../open-store.ts';
import { type ArchiveOrders, archiveContinuously, BEGINNING } from './continuous.ts';
import { readConfig, writeStatus } from './files.ts';
import type { ArchiverFile } from '../../contract/backups.ts';
import { inheritBook } from '../../system/addresses.ts';
import { ownFolder } from '../../system/paths/walk.ts';
import { inheritReserve } from '../../system/reserve.ts';

/** How often the configuration is read and the status is written. */
const TICK_MS = 500;

const ordersIn = ({
  sources,
  flushMs,
  overtakes,
  account,
  remoteTls,
}: ArchiverFile): ArchiveOrders => ({
  sources: sources.map(({ member, address, port, slot }) => ({
    member,
    host: address,
    port,
    slot,
    ...account,
    remoteTls,
  })),
  flushMs,
  overtakes,
});

/**
 * Explains the error for a repository that has disappeared. The archiver does not create it again,
 * because the cause may be an unmounted disk.
 */
function explainMissing(error: unknown, to: string): unknown {
  if (!(error instanceof PgorbitError) || error.code !== 'no-such-backup') return error;
  return new PgorbitError(
    'no-such-backup',
    `${to} is not the repository that was archived to so far`,
    {
      hint: 'check that its disk is mounted on this host. The archiver keeps trying; `archive: { to: ..., hosts: [...] }` says from which hosts it can be used',
      cause: error,
    },
  );
}

async function main(file: string | undefined): Promise<void> {
  if (file === undefined)
    throw new PgorbitError('usage', 'the archiver needs the path of its configuration');
  const dir = ownFolder(dirname(file));
  const first = await readConfig(dir);
  if (first === null)
    throw new PgorbitError('usage', `cannot read the archiver's configuration ${file}`);
  const lock = await claimFolder(dir, 'archiver');
  const ending = new AbortController();
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => ending.abort());

  let config = first;
  let progress = BEGINNING;
  let told = '';
  const summary = ({ error, state, source, timeline } = progress): string =>
    `${state} ${source ?? ''} ${timeline ?? ''} ${error?.message ?? ''}`.trimEnd();
  const show = async (): Promise<void> => {
    const text = summary();
    if (text !== told) log(progress.error === null ? 'info' : 'warning', text);
    told = text;
    await writeStatus(dir, { ...progress, pid: process.pid, epoch: first.epoch, at: Date.now() });
  };
  const life = new Lifecycle((error, what) => log('error', `${what}: ${String(error)}`));
  await show();
  const changed = new Bell();
  const follow = async (): Promise<void> => {
    const now = await readConfig(dir);
    if (now === null) ending.abort();
    else {
      config = now;
      await show();
    }
  };
  life.every(TICK_MS, 'following the agent', follow, changed);
  try {
    await archiveContinuously({
      cluster: first.cluster,
      group: first.group,
      grant: { clusterId: first.clusterId, epoch: first.epoch },
      where: first.to,
      successions: first.successions,
      zstd: first.packing?.zstd,
      signal: ending.signal,
      now: Date.now,
      open: async (make) => {
        const may = make && config.make;
        return openNamed(first.to, {
          make: may,
          keyFile: first.packing?.keyFile,
          cwd: '/',
          s3: {},
          env: process.env,
          signal: ending.signal,
        }).catch((error: unknown) => Promise.reject(may ? error : explainMissing(error, first.to)));
      },
      orders: () => ordersIn(config),
      onProgress: (now) => {
        progress = now;
        // A late error would reach the status only after a quick restart of the server has ended.
        if (summary() !== told) changed.ring();
      },
    });
  } finally {
    await life.stop();
    await lock.release();
  }
}

inheritBook();
inheritReserve();
main(process.argv[2]).catch(endWith);
