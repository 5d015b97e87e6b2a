/** Runs pgbench once, and measures its rate and the processor time of each node. */
import { sleep } from '../../src/system/lifecycle.ts';
import { cleanUpWith } from '../../test/support/cleanup.ts';
import { startProgram, type Running } from '../../test/support/program.ts';
import type { BenchContext, Row } from '../lib/bench.ts';
import { tool } from '../lib/pgbench.ts';
import { cpuSecondsWithChildren, familyOf } from '../lib/proc.ts';
import { significant } from '../lib/stats.ts';
import { canShare, limit, SHARE } from './shares.ts';

export interface Node {
  /** The name of the column with the microseconds that all nodes of this kind need for a transaction. */
  kind: 'gtm' | 'datanodes' | 'coordinators' | 'servers';
  pid: number;
}

export interface Turn {
  /** Each gets a pgbench with an equal part of the clients. */
  uris: readonly string[];
  clients: number;
  args: readonly string[];
  nodes: readonly Node[];
  isShared?: boolean;
}

const secondsOf = ({ pid }: Node): number =>
  familyOf(pid).reduce((sum, one) => sum + cpuSecondsWithChildren(one), 0);

/** The mean of the progress reports that lie between two times in seconds since 1970. */
function rateBetween(stderr: string, from: number, to: number): number {
  const rates = [...stderr.matchAll(/^progress: ([\d.]+) s, ([\d.]+) tps/gm)]
    .filter(([, at]) => Number(at) - 1 >= from && Number(at) <= to)
    .map(([, , rate]) => Number(rate));
  if (rates.length === 0) throw new Error(`pgbench has reported no progress: ${stderr}`);
  return rates.reduce((sum, rate) => sum + rate, 0) / rates.length;
}

/** Resolves when all its clients have connected, which can take many seconds. */
function untilWorking({ child, ended }: Running): Promise<void> {
  return new Promise((resolve, reject) => {
    child.stderr!.on('data', (text: string) => / s, [1-9][\d.]* tps/.test(text) && resolve());
    void ended.then(({ stderr }) => reject(new Error(`pgbench has ended: ${stderr}`)));
  });
}

/**
 * The clients connect before the nodes are limited.
 * @param isCold whether the nodes have yet to open their connections, compile their code and read their data
 */
export async function measure({ quick }: BenchContext, turn: Turn, isCold: boolean): Promise<Row> {
  const { uris, clients, args, nodes, isShared = false } = turn;
  const [warmUp, seconds] = quick ? [1, 3] : [isCold ? 20 : 3, 8];
  const options = ['-n', '-Mprepared', '-P1', '--progress-timestamp', '-T300'];
  options.push(`-c${clients / uris.length}`);
  // Without setsid, pgbench would share one scheduling group with this process.
  const running = uris.map((uri) =>
    startProgram('setsid', [tool('pgbench'), ...options, ...args, uri]),
  );
  const stop = cleanUpWith(async () => void (await Promise.all(running.map((one) => one.stop()))));
  await Promise.all(running.map(untilWorking));
  await sleep(warmUp * 1000);
  const lift = isShared && canShare() ? limit(nodes.map(({ pid }) => pid)) : null;
  const [before, from] = [nodes.map(secondsOf), Date.now() / 1000];
  await sleep(seconds * 1000);
  const [after, to] = [nodes.map(secondsOf), Date.now() / 1000];
  await lift?.();
  await stop();
  const ends = await Promise.all(running.map(({ ended }) => ended));
  const failed = ends.find(({ stderr }) => /pgbench: error|, [1-9]\d* failed/.test(stderr));
  if (failed !== undefined) throw new Error(`pgbench has failed: ${failed.stderr}`);
  const rate = ends.reduce((sum, { stderr }) => sum + rateBetween(stderr, from, to), 0);
  const cores = nodes.map((_, i) => (after[i]! - before[i]!) / (to - from));
  const times = nodes.map(({ kind }) => {
    const all = cores.reduce((sum, one, i) => sum + (nodes[i]!.kind === kind ? one : 0), 0);
    return [kind, significant((all / rate) * 1e6)] as const;
  });
  // Without limits, the busiest node shows what the share would allow.
  const factor = isShared && lift === null ? SHARE / Math.max(...cores) : 1;
  return { rate: significant(rate * factor, 4), ...Object.fromEntries(times) };
}
