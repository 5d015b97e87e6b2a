/** The backups of a group, and the times to which they lead. */
import { fullSchedule } from '../../../manifest/schedule.ts';
import * as z from 'zod';
import type { Cluster } from '../../../common/client/cluster.ts';
import { whyNotInPlace } from '../../../decide/cluster/restore.ts';
import { hasCode } from '../../../system/errors.ts';
import type { Backups } from '../../api/storage.ts';
import { route } from '../route.ts';
import { SharedAnswers } from '../shared-answers.ts';
import { archivesOf, repositoriesOf } from '../../../contract/repositories.ts';

const LIMITS = { connectMs: 2_000, timeoutMs: 120_000 };
const STATUS_MS = 3_000;

const answers = new SharedAnswers<Omit<Backups, 'ageMs'>>();

/** Only the archiving host is certain to reach the repository. The others are asked if it is away. */
async function read(cluster: Cluster, own: string, group: string): Promise<Omit<Backups, 'ageMs'>> {
  const status = await cluster
    .callHost(own, 'GET /v1/status', {}, { timeoutMs: STATUS_MS })
    .catch(() => null);
  const archiving = archivesOf(status?.groups.find(({ name }) => name === group))[0]?.host ?? own;
  cluster.learn(status?.agents ?? []);
  let failure: unknown;
  for (const host of new Set([archiving, own, ...cluster.hosts].slice(0, 7))) {
    try {
      const answer = await cluster.callHost(host, 'GET /v1/backups/window', { group }, LIMITS);
      const { spec } = answer.document;
      const { archive, backup } = repositoriesOf(spec.groups[group])[0] ?? {};
      return {
        window: answer.window,
        host,
        cluster: spec.cluster,
        group,
        isSharded: spec.groups[group]!.sharding !== undefined,
        inPlace: whyNotInPlace(spec, group, answer.hasOtherSite) === null,
        keyFile: archive?.packing?.keyFile ?? null,
        schedule: backup
          ? {
              full: fullSchedule(backup),
              incremental: backup.incremental,
              timezone: backup.timezone,
              keep: backup.keep,
            }
          : null,
      };
    } catch (error) {
      failure ??= error;
      const isAway = hasCode(error, 'agent-unreachable', 'older-release');
      if (status !== null && host === archiving && !isAway) break;
    }
  }
  throw failure;
}

export const storage = route({
  method: 'GET',
  path: '/api/storage',
  role: 'viewer',
  request: z.object({ group: z.string().max(64) }),
  async handle({ cluster, serving }, { group }): Promise<Backups> {
    const { value, ageMs } = await answers.get(group, () => read(cluster, serving.host, group));
    return { ...value, ageMs };
  },
});
