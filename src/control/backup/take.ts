/** A backup that the process of a command or of the console takes. */
import type { Cluster } from '../../common/client/cluster.ts';
import type { Control } from '../../common/control.ts';
import { repositoriesOf } from '../../contract/repositories.ts';
import { backUp, type DestinationOptions } from '../../jobs/backup/back-up.ts';
import { awaitReclones } from '../observe/reclones.ts';
import { drive } from '../operate/drive.ts';
import { reportGap } from './gaps.ts';

export async function backUpHere(
  control: Control,
  cluster: Cluster,
  destination: DestinationOptions,
  request: Omit<Parameters<typeof backUp>[3], 'noteCheck'>,
): ReturnType<typeof backUp> {
  const { source = 'primary', group } = request;
  if (source !== 'primary')
    await awaitReclones(
      control,
      cluster,
      (one) => (group ?? one.group) === one.group && [one.subject, 'replica'].includes(source),
    );
  const what = { kind: 'backup', group: request.group ?? null, cancellable: true } as const;
  const parts = await drive(control, cluster.name, what, (driven) =>
    backUp(driven, cluster, destination, {
      ...request,
      noteCheck: (check) => cluster.call('POST /v1/page-check', check),
    }),
  );
  // The group is degraded until its archiving host has seen the backup that it has lacked.
  const { group: name, systemIdentifier } = parts[0]!.info;
  const status = await cluster.status().catch(() => null);
  const repositories = repositoriesOf(status?.groups.find((one) => one.name === name));
  if (repositories.some(({ backups }) => backups?.restorableFrom == null))
    await reportGap(control, { cluster: cluster.name, group: name, systemIdentifier });
  return parts;
}
