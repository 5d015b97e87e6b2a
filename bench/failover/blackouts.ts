/**
 * The cluster of the production guide on three machines, with the defaults. pgbench runs through
 * every router while machines lose all their packets for a moment. The rows count what that has
 * ended or restarted.
 */
import { writeFile } from 'node:fs/promises';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { upAndJoin } from '../../chaos/machines/join.ts';
import { Lab, whyNoLab } from '../../chaos/machines/lab.ts';
import type { Machine } from '../../chaos/machines/machine.ts';
import type { StatusDocument } from '../../src/model/api.ts';
import { sleep } from '../../src/system/lifecycle.ts';
import { ensureBuilt } from '../../test/support/built.ts';
import { productionExample } from '../../test/support/production-example.ts';
import { roundsOf, type BenchContext, type BenchResult, type Row } from '../lib/bench.ts';

const CLIENTS = 4;
/** Busy loops that, together with pgbench, raise the load average to at least 40. */
const BURNERS = 40;
const HEALTHY_MS = 120_000;

interface Trial {
  /** The length of each blackout, and the time from its beginning to that of the next, in seconds. */
  lasts: number;
  every: number;
  times: number;
}

/** Blackouts of 1, 2 and 3 s of each machine in turn. */
export const blackouts = (context: BenchContext): Promise<BenchResult> =>
  onMachines(async (lab) => {
    const rows: Row[] = [];
    for (const round of roundsOf(context, 1))
      for (const lasts of [1, 2, 3])
        rows.push({ round, ...(await measure(context, lab, { lasts, every: 12, times: 3 })) });
    return rows;
  });

/** A load average of 40, with a blackout of 2 s each minute. */
export const busy = (context: BenchContext): Promise<BenchResult> =>
  onMachines(async (lab) => {
    for (let i = 0; i < BURNERS; i += 1)
      lab.machines[i % 3]!.start(['sh', '-c', 'while :; do :; done']);
    while (loadavg()[0]! < 0.8 * BURNERS) await sleep(1_000);
    const rows: Row[] = [];
    for (const round of roundsOf(context, 3)) {
      const row = await measure(context, lab, { lasts: 2, every: 60, times: 3 });
      rows.push({ round, ...row, step: `${row['step']}, busy` });
    }
    return rows;
  });

async function onMachines(run: (lab: Lab) => Promise<Row[]>): Promise<BenchResult> {
  const why = await whyNoLab();
  if (why !== null) throw new Error(`the machines cannot be created: ${why}`);
  await ensureBuilt();
  const lab = await Lab.create({ machines: ['db1', 'db2', 'db3'], diskSize: '3G' });
  try {
    const [h1, h2, h3] = lab.machines as [Machine, Machine, Machine];
    const manifest = join(lab.shared, 'shop.yaml');
    await writeFile(manifest, productionExample());
    await upAndJoin({ h1, h2, h3 }, manifest);
    const { code, stderr } = await h1.run(['sh', '-c', 'pgbench -iq -s 3 "$(pgorbit uri)"']);
    if (code !== 0) throw new Error(`pgbench -i has failed: ${stderr}`);
    const rows = await run(lab);
    const sum = (column: string): number => rows.reduce((all, row) => all + Number(row[column]), 0);
    const ratios = { blackout_ended_sessions: sum('ended'), blackout_restarts: sum('restarts') };
    return { rows, ratios };
  } finally {
    await lab.destroy();
  }
}

async function measure({ say }: BenchContext, lab: Lab, trial: Trial): Promise<Row> {
  const { lasts, every, times } = trial;
  const before = await healthy(lab);
  const uris: string[] = [];
  for (const machine of lab.machines) uris.push((await machine.cli('uri')).stdout.trim());
  const options = ['-n', '-P', '1', '-c', String(CLIENTS), '-T', String(5 + every * times)];
  const runs = lab.machines.map((machine, i) => machine.run(['pgbench', ...options, uris[i]!]));
  await sleep(5_000);
  const loads: number[] = [];
  for (let i = 0; i < times; i += 1) {
    const one = [lab.machines[i % 3]!];
    const others = lab.machines.filter((machine) => machine !== one[0]);
    const undo = await lab.switch.block({ from: one, to: others }, { from: others, to: one });
    await sleep(lasts * 1_000).finally(undo);
    await sleep((every - lasts) * 1_000);
    loads.push(loadavg()[0]!);
    say(`${one[0]!.name} was cut off for ${lasts} s, at a load average of ${loads[i]!.toFixed(0)}`);
  }
  const results = await Promise.all(runs);
  const after = await healthy(lab);
  for (const { code, stderr } of results)
    if (code !== 0) say(stderr.replaceAll(/^progress.*\n/gm, ''));
  const pids = processesIn(after);
  const said = results.map(({ stdout, stderr }) => stdout + stderr).join('');
  const failed = results.filter(({ code }) => code !== 0).length;
  return {
    group: 'blackouts',
    step: `${times} blackouts of ${lasts} s`,
    load: Math.round(loads.reduce((sum, one) => sum + one) / times),
    acknowledged: [...said.matchAll(/actually processed: (\d+)/g)].reduce(
      (sum, [, count]) => sum + Number(count),
      0,
    ),
    ended: Math.max(failed, said.match(/client \d+ .*aborted/g)?.length ?? 0),
    restarts: processesIn(before).filter((pid, i) => pid !== pids[i]).length,
    terms: after.groups[0]!.term - before.groups[0]!.term,
  };
}

const processesIn = ({ agents, groups }: StatusDocument): (number | null)[] =>
  [...agents, ...groups.flatMap(({ members, routers }) => [...members, ...routers])].map(
    ({ pid }) => pid,
  );

async function healthy(lab: Lab): Promise<StatusDocument> {
  for (const end = performance.now() + HEALTHY_MS; ; await sleep(500)) {
    const { code, stdout } = await lab.machine('db1').cli('status', '--check', '--json');
    if (code === 0) return JSON.parse(stdout) as StatusDocument;
    if (performance.now() > end) throw new Error(`the cluster is not healthy: ${stdout}`);
  }
}
