import { describe, expect, it } from 'vitest';
import { decideGroup } from '../src/decide/group/decide.ts';
import { EVERYTHING } from '../src/system/testing/long-tests.ts';
import { runSeed, type Outcome } from './run.ts';
import { STANDBY, TOPOLOGIES } from './world/topology.ts';

describe('simulated groups', () => {
  it.each(TOPOLOGIES)(
    'obey all rules and recover, with failovers and commits: %s',
    async (topology) => {
      const lives: Outcome[] = [];
      for (let seed = 1; seed <= (EVERYTHING ? 25 : 8); seed += 1)
        lives.push(await runSeed({ seed, topology }));
      expect(
        lives.flatMap(({ violation }, i) =>
          violation === null ? [] : `seed ${i + 1}: ${violation.rule}: ${violation.message}`,
        ),
      ).toEqual([]);
      const first = lives.slice(0, 8);
      expect(Math.max(...first.map(({ term }) => term))).toBeGreaterThan(2);
      expect(Math.min(...first.map(({ commits }) => commits))).toBeGreaterThan(50);
    },
  );

  it.each([8139, 16426, 26632])(
    'stop a primary without a lease whose postmaster hangs: %i',
    async (seed) => {
      expect((await runSeed({ seed })).violation).toBeNull();
    },
  );

  it.each([1289, 1843, 2564])(
    'kill a primary whose disk hangs before its successor opens: %i',
    async (seed) => {
      expect((await runSeed({ seed })).violation).toBeNull();
    },
  );

  it.each(['late-news', 'lowered-timeout', 'unattended-primary'])(
    'keep to one writer after: %s',
    async (fault) => {
      for (let seed = 1; seed <= (EVERYTHING ? 20 : 3); seed += 1) {
        const life = await runSeed({
          seed,
          topology: 'local-async',
          faults: [fault],
          wishes: 'none',
        });
        expect(life.violation).toBeNull();
      }
    },
  );

  it.each(['local-async', 'local-default'] as const)(
    'lose no commit in crashes that leave the disks: %s',
    async (topology) => {
      for (let seed = 1; seed <= (EVERYTHING ? 20 : 3); seed += 1) {
        const faults = ['kill-primary'];
        const life = await runSeed({ seed, topology, faults, wishes: 'none', disksStay: true });
        expect(life.violation).toBeNull();
      }
    },
  );

  it.each([1231, 2270])('repair members that have WAL from after a fork: %i', async (seed) => {
    expect((await runSeed({ seed })).violation).toBeNull();
  });

  it.each([1561, 2229])(
    'overwrite nothing for a delta restore that is still being verified: %i',
    async (seed) => {
      expect((await runSeed({ seed })).violation).toBeNull();
    },
  );

  it.each([244, 2486])(
    'are restored again after a failed delta restore of their only data: %i',
    async (seed) => {
      expect((await runSeed({ seed })).violation).toBeNull();
    },
  );

  it('never write again after another cluster has taken their image over', async () => {
    for (let seed = 1; seed <= (EVERYTHING ? 200 : 10); seed += 1) {
      const wanted = { topology: 'ceph-async', faults: ['take-over'], wishes: 'none' } as const;
      expect((await runSeed({ ...wanted, seed, checkRecovery: false })).violation).toBeNull();
    }
  });

  it('drop the WAL of an absent new member when a reverted primary resumes', async () => {
    expect((await runSeed({ seed: 31714 })).violation).toBeNull();
  });

  it('give the same result for the same seed, with or without a trace', async () => {
    const story = async (seed: number): Promise<string[]> => {
      const lines: string[] = [];
      await runSeed({ seed, trace: (line) => lines.push(line) });
      return lines;
    };
    expect(await story(7)).toEqual(await story(7));
    expect(await story(7)).not.toEqual(await story(8));
    expect(await runSeed({ seed: 7 })).toEqual(await runSeed({ seed: 7, trace: () => undefined }));
  });

  it.each([
    ['revert-disk', false],
    ['revert-stopped', false],
    ['revert-decided', false],
    ['wipe-disk', false],
    ['revert-unheard', true],
  ])('lose commits to a reverted disk only if a voter is absent, too: %s', async (fault, loses) => {
    const lives: Outcome[] = [];
    for (let seed = 1; seed <= (EVERYTHING || loses ? 8 : 4); seed += 1)
      lives.push(
        await runSeed({ seed, topology: 'local-quorum', faults: [fault], wishes: 'none' }),
      );
    expect(lives.flatMap(({ violation }) => violation ?? [])).toEqual([]);
    expect(lives.some(({ forfeited }) => forfeited > 0)).toBe(loses);
  });

  it.each([
    ['hang-postmaster', true],
    ['hang-server', true],
    ['hang-disk', true],
    ['block-port', true],
    ['disk-slow', false],
  ])('replace a primary only if it hangs: %s', async (fault, replaces) => {
    let replaced = false;
    for (let seed = 1; seed <= 4 && !replaced; seed += 1) {
      const { violation } = await runSeed({
        seed,
        topology: 'local-quorum',
        faults: [fault],
        wishes: 'none',
        decide: (input) => {
          replaced ||= input.record?.stallFailovers !== undefined;
          return decideGroup(input);
        },
      });
      expect(violation).toBeNull();
    }
    expect(replaced).toBe(replaces);
  });

  it('obey all rules while drifted replicas are recloned, or keep their data', async () => {
    const ends = new Set<boolean>();
    for (const topology of TOPOLOGIES.filter((name) => !name.startsWith('local')))
      for (let seed = 1; seed <= (EVERYTHING ? 25 : 3); seed += 1) {
        const { violation } = await runSeed({
          seed,
          topology,
          drifts: true,
          decide: (input) => {
            const last = input.record?.results[0];
            if (last?.kind === 'reclone' && last.begun?.by === 'pgorbit') ends.add(last.ok);
            return decideGroup(input);
          },
        });
        expect(violation, `${topology}, seed ${seed}`).toBeNull();
      }
    expect(ends).toEqual(new Set([true, false]));
  });

  it('include standbys that follow a logger', async () => {
    let streaming = 0;
    for (let seed = 1; seed <= 20; seed += 1) {
      if (streaming > 0) break;
      await runSeed({
        seed,
        topology: 'local-quorum',
        checkRecovery: false,
        wishes: 'loggers',
        decide: (input) => {
          const goal = input.record?.members[STANDBY]?.goal;
          const upstream =
            goal?.kind === 'follow' ? input.record?.members[goal.upstream.member] : undefined;
          if (
            upstream?.role === 'logger' &&
            input.seen[STANDBY]?.report.streamingFrom === `${upstream.address}:${upstream.port}`
          )
            streaming += 1;
          return decideGroup(input);
        },
      });
    }
    expect(streaming).toBeGreaterThan(0);
  });
});
