/** The check of `pgorbit doctor` for memory. */
import { freemem, totalmem } from 'node:os';
import { listClusters, readApplied } from '../../common/client/admin.ts';
import { formatBytes } from '../../common/units.ts';
import type { ClusterSpec } from '../../model/spec.ts';
import { usableMemory } from '../../system/memory-limit.ts';
import type { Finding } from './finding.ts';

const GB = 1024 ** 3;
type Result = Omit<Finding, 'what'>;

export async function checkMemory(home: string): Promise<Result> {
  const limit = usableMemory();
  const found = `${formatBytes(limit)}${limit < totalmem() ? ' for this container' : ''}, ${formatBytes(Math.min(limit, freemem()))} free`;
  const applied = await Promise.all(
    (await listClusters(home)).map((cluster) => readApplied(home, cluster)),
  );
  return judgeSizing(
    limit,
    found,
    applied.flatMap((one) => one?.spec ?? []),
  );
}

export function judgeSizing(limit: number, found: string, specs: readonly ClusterSpec[]): Result {
  if (limit < GB)
    return {
      state: 'warn',
      found,
      mend: 'a demo of three members wants 1 GB; set shared_buffers to 32MB in the manifest',
    };
  const unsized = specs.flatMap(({ cluster, groups }) =>
    Object.values(groups)
      .filter(({ memory, settings }) => (memory ?? settings['shared_buffers']) === undefined)
      .map(({ name }) => `group ${name} of ${cluster}`),
  );
  return limit < 2 * GB || unsized.length === 0
    ? { state: 'ok', found }
    : {
        state: 'warn',
        found: `${found}; shared_buffers has PostgreSQL's small default in ${unsized.join(', ')}`,
        mend: 'add `memory: auto` to the group in the manifest, or run `pgorbit set GROUP memory=auto`; this restarts its members',
      };
}
