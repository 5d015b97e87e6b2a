/** Interrupts commands at random moments, and checks the cluster afterwards. */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { SEED, seeded } from '../../src/system/testing/random.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { askMember } from './ask.ts';
import type { TestCluster } from './cluster.ts';
import type { Ended } from './program.ts';

const random = seeded(SEED);

/** Random moments within a command that takes about `ms`: one in each of `count` equal parts. */
export const moments = (count: number, ms: number): number[] =>
  Array.from({ length: count }, (_, i) => Math.round((i * ms + random(ms)) / count));
/** Pairs each moment with SIGKILL or SIGINT in turn, starting with a random one of the two. */
export const rounds = (
  count: number,
  ms: number,
): { signal: 'SIGKILL' | 'SIGINT'; at: number }[] => {
  const first = random(2);
  return moments(count, ms).map((at, i) => ({
    signal: (i + first) % 2 === 0 ? 'SIGKILL' : 'SIGINT',
    at,
  }));
};

export async function interrupt(
  cluster: TestCluster,
  args: string[],
  signal: 'SIGKILL' | 'SIGINT',
  at: number,
): Promise<Ended> {
  const running = cluster.start(args);
  await sleep(at);
  const ended = await running.stop(signal);
  // Exit code 0 means that the command finished before the signal.
  expect(
    [0, signal === 'SIGINT' ? 130 : 137],
    `${args.join(' ')} after ${at} ms: ${ended.stderr}`,
  ).toContain(ended.code);
  // SIGINT kills the process only while Node is starting, before pgorbit has a handler.
  if (ended.signal === 'SIGINT') expect(ended.stdout + ended.stderr).toBe('');
  // After Ctrl-C, the command says what continues, or that it was already completed.
  else if (ended.code === 130)
    expect(ended.stdout + ended.stderr).toMatch(
      /Interrupted by a signal\. \S|is gone|healthy|part of the cluster|replicas?:|are? gone/,
    );
  return ended;
}

/**
 * Verifies that manifest, status, processes, folders and slots agree, and that all members have
 * the same rows.
 */
export async function expectWhole(cluster: TestCluster): Promise<string[]> {
  const groupFolder = join(cluster.volume, 'test', 'main');
  const status = await cluster.waitHealthy();
  const group = status.groups[0];
  const names = (group?.members ?? []).map((member) => member.name).sort();
  const { document } = await cluster.call('GET /v1/cluster', {});
  expect(Object.keys(document?.spec.groups['main']?.members ?? {}).sort()).toEqual(names);
  // Old data that were set aside are deleted when the member streams again.
  await expect.poll(() => readdirSync(groupFolder).sort()).toEqual(names);
  await expect
    .poll(() =>
      askMember(
        cluster,
        "select coalesce(string_agg(slot_name, ',' order by slot_name), '') from pg_replication_slots",
      ),
    )
    .toBe(
      names
        .filter((name) => name !== group?.primary)
        .map((name) => `pgorbit_${name}`)
        .join(','),
    );
  expect((await cluster.leftovers()).postmasters.map(({ dataDir }) => dataDir).sort()).toEqual(
    names.map((name) => join(groupFolder, name, 'data')),
  );
  await askMember(
    cluster,
    'create table if not exists probe (id int generated always as identity); insert into probe default values',
  );
  const rows = await askMember(cluster, 'select count(*) from probe');
  for (const name of names)
    await expect
      .poll(() => askMember(cluster, 'select count(*) from probe', name).catch(String))
      .toBe(rows);
  expect(existsSync(join(cluster.home, 'test', 'up.lock'))).toBe(false);
  return names;
}
