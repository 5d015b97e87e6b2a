/**
 * Measures how long it takes to add a replica under a TPC-B load, alternating between pg_basebackup
 * and `pgorbit add replica` (an "attach") on the same volume. It uses several sizes on btrfs and
 * XFS, and measures again after many pages have changed. The volume is a folder of the members'
 * machine, or a network volume, whose TPC-B throughput is compared as well.
 */
import { tmpdir } from 'node:os';
import { sleep } from '../src/system/lifecycle.ts';
import { TestCluster } from '../test/support/cluster.ts';
import { connectToWriter, targetsOf } from '../test/support/connect.ts';
import { sharedManifest } from '../test/support/manifest.ts';
import { makeTestVolume } from '../test/support/volume.ts';
import { attachTimes } from './lib/attached.ts';
import { baseBackup } from './lib/base-backup.ts';
import type { Bench, BenchContext, Row } from './lib/bench.ts';
import { compareTps } from './lib/network-tps.ts';
import { dataBytes, initialise, startLoad, VERSION } from './lib/pgbench.ts';
import { exclusiveOf, freeBytes, occupied, usage } from './lib/space.ts';
import { median, ratio, seconds, significant } from './lib/stats.ts';

type Fs = 'btrfs' | 'xfs';
type Where = 'local' | 'network';

const GB = 1024 ** 3;
/** Free disk space that must remain besides the image. */
const SPARE = 8 * GB;
/** The scale at which the effect of changed pages is measured. */
const CHURN_SCALE = 100;
const CHURN_S = 60;
const LONGEST_S = 3600;

export const bench: Bench = {
  summary: 'pgorbit add replica beside pg_basebackup, with TPC-B load on the primary',
  run: async (context) => {
    const scales =
      context.only.scales?.split(',').map(Number) ?? (context.quick ? [10] : [10, 100, 400]);
    const kinds = (context.only.fs?.split(',') ??
      (context.quick ? ['btrfs'] : ['btrfs', 'xfs'])) as Fs[];
    const places = (context.only.volumes?.split(',') ?? ['local', 'network']) as Where[];
    const rows: Row[] = [];
    const throughput: Record<string, number | null> = {};
    for (const fs of kinds) {
      for (const scale of scales) {
        const size = volumeSize(scale);
        const free = await freeBytes(tmpdir());
        if (free < size + SPARE) {
          context.say(
            `skipped: ${fs} at scale ${scale} needs ${Math.ceil((size + SPARE) / GB)} GB of disk, ${Math.floor(free / GB)} are free`,
          );
          continue;
        }
        for (const where of places) rows.push(...(await measure(context, fs, where, scale, size)));
      }
      if (places.includes('network')) Object.assign(throughput, await compareTps(context, fs));
    }
    return { rows, ratios: { ...ratiosOf(rows), ...throughput } };
  },
};

/** Room for the primary, a full copy by pg_basebackup, changed pages, and WAL. */
function volumeSize(scale: number): number {
  return Math.ceil((dataBytes(scale) * 3.2 + 3 * GB) / GB) * GB;
}

interface Setting {
  context: BenchContext;
  cluster: TestCluster;
  volume: string;
  uri: string;
  /** Columns that all result rows of this file system and scale share. */
  about: Row;
}

async function measure(
  context: BenchContext,
  fs: Fs,
  where: Where,
  scale: number,
  size: number,
): Promise<Row[]> {
  const { say, quick } = context;
  const volume = await makeTestVolume({ fs, size });
  const cluster = await TestCluster.open({ volumes: [volume.path] });
  try {
    await cluster.up(
      sharedManifest({
        volume: volume.path,
        firstPort: cluster.firstPort,
        version: VERSION,
        replicas: 0,
        ...(where === 'network' ? { hosts: 3, storedOn: 'h3' } : { hosts: 2 }),
        recloneAbove: 0,
        settings: { shared_buffers: '256MB', max_wal_size: '2GB' },
      }),
    );
    const uri = await cluster.uri();
    say(`${fs}, scale ${scale}: a ${where} volume of ${size / GB} GB; creating the tables`);
    await initialise(uri, scale);
    await onPrimary(uri, 'checkpoint');
    const bytes = await onPrimary(uri, 'select sum(pg_database_size(oid)) from pg_database');
    const setting: Setting = {
      context,
      cluster,
      volume: volume.path,
      uri,
      about: { fs, volume: where, scale, dataBytes: bytes },
    };
    const load = startLoad(uri, { forSeconds: LONGEST_S });
    const rows: Row[] = [];
    try {
      await sleep(quick ? 1000 : 5000);
      const rounds = Number(context.only.rounds ?? (quick ? 1 : 3));
      for (let round = 1; round <= rounds; round += 1)
        rows.push(await attach(setting, 'fresh', true), await copy(setting, 'fresh'));
      if (scale === CHURN_SCALE) {
        // This replica is kept, so that each page which the load changes is no longer shared.
        rows.push(await attach(setting, 'fresh', false));
        say(`${CHURN_S} s of TPC-B with an attached replica`);
        await sleep(CHURN_S * 1000);
        for (let round = 1; round <= rounds; round += 1)
          rows.push(await attach(setting, 'churned', true), await copy(setting, 'churned'));
      }
    } finally {
      const { tps, errors } = await load.stop();
      say(
        `the load ran at ${Math.round(tps)} transactions a second${errors.length > 0 ? `, with errors: ${errors[0]}` : ''}`,
      );
    }
    return rows;
  } finally {
    await cluster.destroy();
    await volume.destroy();
  }
}

async function attach(
  { context, cluster, volume, about }: Setting,
  state: string,
  remove: boolean,
): Promise<Row> {
  const before = await occupied(volume);
  const started = performance.now();
  const { added } = await cluster.must<{ added: string[] }>('add', 'replica');
  const wall = performance.now() - started;
  const [name = ''] = added;
  const times = attachTimes(await cluster.events(), name);
  const newBytes = (await occupied(volume)) - before;
  const ownBytes = exclusiveOf(await usage(cluster), name);
  context.say(
    `attach: ${times.total} s (checkpoint ${times.checkpoint}, clone ${times.clone}, start and catch-up ${times.start}); the command took ${seconds(wall)} s`,
  );
  if (remove) await cluster.must('remove', name);
  return {
    ...about,
    state,
    way: 'attach',
    checkpoint: times.checkpoint,
    clone: times.clone,
    start: times.start,
    total: times.total,
    command: seconds(wall),
    newBytes,
    ownBytes,
  };
}

async function copy(
  { context, cluster, volume, uri, about }: Setting,
  state: string,
): Promise<Row> {
  const { secrets } = await cluster.call('GET /v1/secrets', {});
  const [upstream] = targetsOf(uri);
  if (secrets === null || upstream === undefined)
    throw new Error('the cluster has no accounts yet');
  const before = await occupied(volume);
  const backup = await baseBackup(volume, upstream, secrets.replication);
  const newBytes = (await occupied(volume)) - before;
  await backup.remove();
  const total = seconds(backup.copyMs + backup.startMs);
  context.say(
    `pg_basebackup: ${total} s (copy ${seconds(backup.copyMs)}, start to streaming ${seconds(backup.startMs)})`,
  );
  return {
    ...about,
    state,
    way: 'pg_basebackup',
    checkpoint: null,
    clone: seconds(backup.copyMs),
    start: seconds(backup.startMs),
    total,
    command: null,
    newBytes,
    ownBytes: newBytes,
  };
}

async function onPrimary(uri: string, sql: string): Promise<number> {
  const client = await connectToWriter(targetsOf(uri));
  if (client === null) throw new Error('there is no primary');
  try {
    const { rows } = await client.query<Record<string, unknown>>(sql);
    return Number(Object.values(rows[0] ?? {})[0] ?? 0);
  } finally {
    await client.end();
  }
}

/**
 * For each kind of volume, scale and state: how much faster the attach is than pg_basebackup, the
 * duration of its clone step, and how much space it took as a fraction of the data.
 */
function ratiosOf(rows: readonly Row[]): Record<string, number | null> {
  const found: Record<string, number | null> = {};
  for (const { fs, volume, scale, state } of rows) {
    const key = `${volume === 'network' ? 'network_' : ''}${fs}_${scale}_${state}`;
    const of = (way: string, column: string): number | null =>
      median(
        rows
          .filter(
            (row) =>
              row['fs'] === fs &&
              row['volume'] === volume &&
              row['scale'] === scale &&
              row['state'] === state &&
              row['way'] === way,
          )
          .map((row) => Number(row[column])),
      );
    found[`${key}_basebackup_over_attach`] = ratio(
      of('pg_basebackup', 'total'),
      of('attach', 'total'),
    );
    found[`${key}_clone_seconds`] = significant(of('attach', 'clone'));
    found[`${key}_own_share`] = ratio(of('attach', 'ownBytes'), of('attach', 'dataBytes'));
    found[`${key}_new_share`] = ratio(of('attach', 'newBytes'), of('attach', 'dataBytes'));
  }
  return found;
}
