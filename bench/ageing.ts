/**
 * Gives one cluster with tiny data the events of a year, and looks after each quarter whether
 * anything has grown: the processes, the agents' files, and the times of `status` and a failover.
 */
import { TestCluster } from '../test/support/cluster.ts';
import { footprintOf } from './ageing/footprint.ts';
import { growthOf } from './ageing/growth.ts';
import { AgeingCluster } from './ageing/year.ts';
import type { Bench, Row } from './lib/bench.ts';
import { median } from './lib/stats.ts';

const YEAR = { backups: 365, primaries: 50, manifests: 100, logins: 100_000 };
const QUICK_YEAR = { backups: 8, primaries: 8, manifests: 8, logins: 800 };
const QUARTERS = 4;
const WEEKS = 52;

export const bench: Bench = {
  summary: "whether anything grows in a cluster that gets a year's events",
  run: async ({ quick, say }) => {
    const year = quick ? QUICK_YEAR : YEAR;
    const days = year.backups;
    const cluster = await TestCluster.open();
    const ageing = await AgeingCluster.start(cluster);
    const quarters: Record<string, number>[] = [];
    let failovers: number[] = [];
    for (let day = 1; day <= days; day += 1) {
      /** Today's share of `total`, if that is spread evenly over the year. */
      const due = (total: number): number =>
        Math.floor((total * day) / days) - Math.floor((total * (day - 1)) / days);
      await Promise.all([ageing.backUp(), ageing.logIn(due(year.logins))]);
      if (due(WEEKS) > 0) await ageing.expireBackups();
      if (due(year.manifests) > 0) await ageing.changeManifest();
      if (due(year.primaries) > 0) failovers.push(...(await ageing.changePrimary()));
      if (day % 10 === 0) say(`day ${day}`);
      if (due(QUARTERS) === 0) continue;
      await ageing.settle();
      quarters.push({ ...(await footprintOf(cluster)), 'failover, s': median(failovers)! });
      failovers = [];
      say(JSON.stringify(quarters.at(-1)));
    }
    const rows: Row[] = growthOf(quarters).map((row) => ({ ...row, round: 1 }));
    return { rows, ratios: { grown: rows.filter(({ grown }) => grown).length } };
  },
};
