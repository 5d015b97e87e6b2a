/** Measures what ten times the size costs, by processor time, memory and counts. */
import { chosen, type Bench, type Row } from './lib/bench.ts';
import { significant } from './lib/stats.ts';
import type { Comparison, SizePart } from './size/part.ts';

const PARTS: Record<string, () => Promise<{ part: SizePart }>> = {
  tenants: () => import('./size/tenants.ts'),
  files: () => import('./size/files.ts'),
  hosts: () => import('./size/hosts.ts'),
  backups: () => import('./size/backups.ts'),
  backlog: () => import('./size/backlog.ts'),
};

function ratioOf({ values: [small, large] }: Comparison): number | null {
  if (typeof small !== 'number' || typeof large !== 'number' || small === 0) return null;
  return significant(large / small);
}

export const bench: Bench = {
  summary: 'processor time, memory and counts at one size and at ten times that size',
  run: async (context) => {
    const rows: Row[] = [];
    const goals: Row[] = [];
    for (const name of chosen(context, 'steps', Object.keys(PARTS))) {
      const { part } = await PARTS[name]!();
      for (const comparison of await part(context)) {
        const { measure, sizes, values, goal } = comparison;
        rows.push({
          part: name,
          measure,
          sizes: sizes.join(' and '),
          small: values[0],
          large: values[1],
          ratio: ratioOf(comparison),
          failed: values.filter((value) => value === false).length,
        });
        if (goal !== undefined) goals.push({ part: name, measure, goal: goal.text, met: goal.met });
      }
    }
    return { rows, ratios: {}, goals };
  },
};
