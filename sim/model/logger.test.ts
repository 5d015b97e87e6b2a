import { describe, expect, it } from 'vitest';
import { FAULTS } from '../faults/faults.ts';
import { Prng } from '../kernel/prng.ts';
import { drawTopology } from '../world/topology.ts';
import { World } from '../world/world.ts';
import { ModelLogger } from './logger.ts';
import { ModelPostgres } from './postgres.ts';
import type { ServerOptions } from './server.ts';
import { newData } from './storage.ts';
import type { Wal } from './wal.ts';
import type { Marker } from '../../src/contract/member-files.ts';

const UPSTREAM = 9001;
const MARKER: Marker = {
  format: 1,
  clusterId: '',
  cluster: '',
  group: 'main',
  member: '',
  incarnation: 1,
  term: 1,
  systemIdentifier: null,
  madeAt: '',
};

const world = (): World =>
  new World({ seed: 1 }, drawTopology(1, new Prng(1, 'run'), 'local-quorum'));

/** The given number of records on timeline 1, followed by those on timeline 2. */
const walOf = (first: number, second = 0): Wal =>
  [...Array<number>(first).fill(1), ...Array<number>(second).fill(2)].map((timeline, commit) => ({
    timeline,
    commit,
  }));

/** The options of a server that starts in a folder with this WAL. */
const on = (host: string, port: number, wal: Wal, oldest = 0): ServerOptions => ({
  port,
  home: `/${host}/n${port}`,
  folder: {
    host,
    marker: { ...MARKER, member: `n${port}` },
    fenced: null,
    lock: null,
    data: { ...newData(), wal, flushed: wal.length, slots: new Set(['slot']), oldest },
  },
});

/**
 * A logger with `own` records of timeline 1 follows an upstream that switched to timeline 2 at
 * position 59 and has WAL from `oldest` on.
 */
async function followed(
  own: number,
  oldest: number,
): Promise<{ logger: ModelLogger; upstream: ModelLogger }> {
  const here = world();
  const source = walOf(59, 20);
  const upstream = new ModelLogger(here, on('h1', UPSTREAM, source, oldest));
  const wal = [...source.slice(0, Math.min(own, 59)), ...walOf(own).slice(59)];
  const logger = new ModelLogger(here, on('h2', UPSTREAM + 1, wal));
  await here.clock.run(100);
  logger.follow({ port: UPSTREAM, name: 'logger@1', slot: 'slot', term: 1 });
  await here.clock.run(2_000);
  return { logger, upstream };
}

describe('a logger whose upstream has switched to another timeline', () => {
  it('truncates its WAL at the fork and continues from there', async () => {
    const { logger, upstream } = await followed(66, 48);
    expect(logger.data.wal).toEqual(upstream.data.wal);
  });

  it('gets nothing from an upstream that has removed the WAL at the fork', async () => {
    const { logger } = await followed(66, 64);
    expect(logger.data.wal).toHaveLength(59);
    expect(logger.receiver?.stream ?? null).toBeNull();
  });
});

it('WAL that is not flushed is never removed', () => {
  const here = world();
  const primary = new ModelPostgres(here, on('h1', UPSTREAM, walOf(70)));
  primary.inRecovery = false;
  primary.data.flushed = 60;
  FAULTS['wal-gone']!(here, new Prng(1, 'faults'));
  expect(primary.data.oldest).toBe(48);
});
