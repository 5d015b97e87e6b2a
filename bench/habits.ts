/**
 * What frameworks send around a query, through the router and through pgbouncer in session mode. The
 * figure of a load is its ratio to pgbouncer, divided by that of the plain select.
 */
import { uriAt } from '../src/members/router/testing/router-process.ts';
import { PgorbitError } from '../src/system/errors.ts';
import { chosen, roundsOf, type Bench, type BenchResult, type Row } from './lib/bench.ts';
import { loggedRun } from './lib/pgbench-log.ts';
import { cpuSeconds, familyOf } from './lib/proc.ts';
import { pgbouncer, router, type Contender } from './lib/proxies.ts';
import { median, ratio, significant } from './lib/stats.ts';
import { replicasOf, server } from './router.ts';

const Q = 'select abalance from pgbench_accounts where aid = :k';
/** Each statement is a request of its own. */
const LOADS: Record<string, string[]> = {
  select: [Q],
  search_path: ['set search_path = tenant:k, public', Q],
  tenant: ['set app.tenant = :k', Q, 'reset app.tenant'],
  set_config: ["select set_config('app.tenant', ':k', false)", Q],
  discard: [Q, 'discard all'],
  lock: ['select pg_advisory_lock(:k)', Q, 'select pg_advisory_unlock(:k)'],
  local: ['begin', 'set local app.tenant = :k', Q, 'commit'],
  local_config: ['begin', "select set_config('app.tenant', ':k', true)", Q, 'commit'],
  function: ['select balance(:k)'],
  alias: [Q.replace(' from', ' as c:k from')],
};
const WARM_S = 3;

export const bench: Bench = {
  summary: 'the habits of applications, through the router and through pgbouncer',
  run: async (context) => {
    const loads = new Set(['select', ...chosen(context, 'steps', Object.keys(LOADS))]);
    const groups = chosen(context, 'groups', ['rw', 'split', 'replica'], ['rw', 'split']);
    const primary = await server(1);
    await primary.value(`create function balance(k int) returns int language plpgsql
      as 'begin return (${Q.replace(':k', 'k')}); end'`);
    const replicas = groups.includes('replica') ? await replicasOf(primary, 1) : [];
    const contenders = [await pgbouncer(primary, 'session', 50)];
    for (const name of groups) {
      const servers = name === 'replica' ? [primary, ...replicas] : [primary];
      const endpoint = name === 'rw' ? 'write' : 'split';
      contenders.push(await router(name, servers, { isSplitGlobal: true }, endpoint));
      await turn(contenders.at(-1)!, [...loads], WARM_S);
    }
    const { rows, ratios }: BenchResult = { rows: [], ratios: {} };
    for (const round of roundsOf(context, 3))
      for (const load of loads) {
        context.say(`round ${round}: ${load}`);
        for (const one of round % 2 === 1 ? contenders : contenders.toReversed())
          rows.push({ round, load, server: one.name, ...(await turn(one, [load], 1)) });
      }
    const tpsOf = (load: string, name: string): number | null =>
      median(
        rows
          .filter((row) => row['load'] === load && row['server'] === name)
          .map(({ tps }) => Number(tps)),
      );
    const shareOf = (load: string, name: string): number | null =>
      ratio(tpsOf(load, name), tpsOf(load, 'pgbouncer'));
    for (const name of groups)
      for (const load of loads)
        if (load === 'select') ratios[`select: ${name} / pgbouncer`] = shareOf(load, name);
        else ratios[`${load}: ${name}`] = ratio(shareOf(load, name), shareOf('select', name));
    return { rows, ratios };
  },
};

async function turn(
  { name, port, pid }: Contender,
  loads: string[],
  seconds: number,
): Promise<Row> {
  const cpu = (): number => familyOf(pid!).reduce((sum, one) => sum + cpuSeconds(one), 0);
  const before = cpu();
  const { transactions, stdout, stderr } = await loggedRun(
    [`--time=${seconds}`, '--client=4', '--file=-', uriAt(port)],
    `\\set k random(1, 10000)\n${loads.flatMap((load) => LOADS[load]!).join(';\n')};\n`,
  );
  const tps = Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]);
  if (tps > 0 && !stderr.includes('error'))
    return {
      tps: significant(tps, 4),
      cpuUs: Math.round(((cpu() - before) / transactions.length) * 1e6),
    };
  throw new PgorbitError('operation-failed', `pgbench failed through ${name}: ${stderr || stdout}`);
}
