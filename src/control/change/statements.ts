/** The statements for roles and databases that a dry run shows. */
import { withNamedCluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { drawSecrets } from '../../engine/accounts.ts';
import { NO_SERVER } from '../../engine/declared/facts.ts';
import { planDeclared, reportOf } from '../../engine/declared/plan.ts';
import {
  declaredIn,
  type DeclaredReport,
  declares,
  type GivenPassword,
  nodesOf,
  notChecked,
  NOTHING_APPLIED,
  withFiles,
} from '../../model/declared.ts';
import type { Plan } from '../plan/change.ts';
import { ASK_MS } from './apply.ts';

export async function previewDeclared(
  control: Control,
  { manifest: { spec }, before, present }: Plan,
  passwords: GivenPassword[] = [],
): Promise<DeclaredReport[]> {
  const groups = Object.values(spec.groups).filter(declares);
  if (groups.length === 0) return [];
  if (present.document !== null)
    return withNamedCluster(control, spec.cluster, async (cluster) => {
      const options = { signal: control.signal, timeoutMs: ASK_MS };
      return (await cluster.call('POST /v1/declared', { spec, passwords }, options)).groups;
    });
  if (spec.standbyOf !== undefined) return [];
  if (before !== null)
    return groups.map(({ name }) => notChecked(name, 'the cluster does not run'));
  const { superuser, monitor } = drawSecrets();
  return groups.map((group) =>
    reportOf(
      group.name,
      planDeclared({
        declared: declaredIn(group),
        applied: NOTHING_APPLIED,
        nodes: nodesOf(group).map((node) => ({ group: node, facts: NO_SERVER })),
        stored: withFiles([], passwords).filter((one) => one.group === group.name),
        superuser: superuser.user,
        monitor: monitor.user,
      }),
    ),
  );
}
