/**
 * Failovers, switchovers, and the return of the old primary, while a client records which commits
 * were acknowledged. Runs with shared storage and with a quorum group.
 */
import type { Bench, BenchContext, BenchResult } from './lib/bench.ts';
import { blackouts, busy } from './failover/blackouts.ts';
import { hangs } from './failover/hangs.ts';
import { impatient, quorum } from './failover/quorum.ts';
import { shared } from './failover/shared.ts';

const KINDS: Record<string, (context: BenchContext) => Promise<BenchResult>> = {
  shared,
  quorum,
  impatient,
  hangs,
  blackouts,
  busy,
};

export const bench: Bench = {
  summary:
    'failovers after several kinds of failures, and switchovers: commit: async on a shared volume, and commit: quorum with three voters on local storage, also with a primary that hangs; and what short blackouts cost',
  run: async (context) => {
    const all: Required<BenchResult> = { rows: [], ratios: {}, goals: [] };
    for (const kind of (context.only.groups ?? 'shared,quorum,impatient,hangs,blackouts').split(
      ',',
    )) {
      const run = KINDS[kind];
      if (run === undefined)
        throw new Error(`--groups accepts ${Object.keys(KINDS).join(', ')}, but not "${kind}"`);
      const { rows, ratios, goals } = await run(context);
      all.rows.push(...rows);
      all.goals.push(...(goals ?? []));
      Object.assign(all.ratios, ratios);
    }
    return all;
  },
};
