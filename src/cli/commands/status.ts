import type { Cluster } from '../../common/client/cluster.ts';
import { isHalfRestored } from '../../control/backup/restoring.ts';
import { dismissalsHere } from '../../control/hosts/dismiss-here.ts';
import { readStatus } from '../../control/observe/status.ts';
import { overallState } from '../../decide/cluster/health.ts';
import { PgorbitError } from '../../system/errors.ts';
import { sleep } from '../../system/lifecycle.ts';
import type { Define } from '../command.ts';
import type { Context } from '../context.ts';
import { readDrift } from '../../control/observe/declared.ts';
import { redraw } from '../terminal.ts';
import { renderDrift } from '../print/drift.ts';
import { renderStatus } from '../print/status.ts';
import type { StatusDocument } from '../../model/api.ts';
import { type DatanodeLoad, measureDatanodes } from '../../control/shards/load.ts';
import { renderDatanodes } from '../print/datanodes.ts';
import { withClusterToRead } from '../../control/observe/host-view.ts';
import { healthOf } from '../../model/health.ts';
import { clusterReasons } from '../../decide/health/compat.ts';

/** How often `--watch` refreshes the status. */
const REDRAW_MS = 1000;

export const define: Define = (command) => {
  command.option('-w, --watch', 'refresh it every second until Ctrl-C');
  command.option('--check', 'exit with an error unless the cluster is healthy');
  command.example('pgorbit status\npgorbit status --json | jq .groups[].primary');
  command.run<{ watch?: boolean; check?: boolean }>(async (context, _operands, options) => {
    if (options.watch === true && options.check === true)
      throw new PgorbitError('usage', '--watch has no end, and --check has a single result', {
        hint: 'leave one of the two out',
      });
    if (options.watch === true && context.out.json)
      throw new PgorbitError(
        'usage',
        '--watch shows a table again and again, and --json prints a single document',
        { hint: 'call `pgorbit status --json` as often as you need it' },
      );
    for (const { message, hint } of await dismissalsHere(context))
      context.progress.warn(`${message}; ${hint}`);
    await withClusterToRead(context, async (cluster) => {
      if (await isHalfRestored(context.home, cluster.name))
        context.progress.warn(
          `cluster ${cluster.name} is only half restored: unless \`pgorbit restore\` is still running, run it again, or \`pgorbit destroy\``,
        );
      if (options.watch === true) return watch(context, cluster);
      const { text, document } = await look(context, cluster);
      context.out.text(text);
      const { drift, ageMs } = await readDrift(context, cluster, document, true);
      context.out.text(renderDrift(drift, ageMs));
      context.out.document({
        ...document,
        ...(drift.length > 0 && { drift }),
        ...(ageMs !== undefined && { driftAgeMs: ageMs }),
      });
      if (options.check === true) requireHealthy(document);
    });
  });
};

function requireHealthy(status: StatusDocument): void {
  const state = overallState(status);
  if (state === 'healthy') return;
  const reasons = [
    ...status.groups.flatMap(({ name, reason }) =>
      reason === '' ? [] : `group ${name}: ${reason}`,
    ),
    healthOf(clusterReasons(status)).reason,
  ].filter(Boolean);
  throw new PgorbitError(
    'unhealthy',
    [`cluster ${status.cluster} is ${state}`, ...reasons].join('; '),
    {
      hint: '`pgorbit events` shows what has happened',
    },
  );
}

async function look(
  context: Context,
  cluster: Cluster,
): Promise<{ text: string; document: StatusDocument & { datanodes?: DatanodeLoad[] } }> {
  const status = await readStatus(context, cluster);
  const text = renderStatus(status, context.style);
  const datanodes = await measureDatanodes(context, cluster, status);
  if (datanodes.length === 0) return { text, document: status };
  return {
    text: `${text}\n${renderDatanodes(datanodes, status.leaving)}`,
    document: { ...status, datanodes },
  };
}

async function watch(context: Context, cluster: Cluster): Promise<void> {
  while (!context.signal.aborted) {
    const { text } = await look(context, cluster);
    context.out.text(redraw(text));
    await sleep(REDRAW_MS, context.signal);
  }
}
