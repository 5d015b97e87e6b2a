/** The check of `pgorbit doctor` for the repositories that the manifests name, and their keys. */
import type { ArchiveSettings, ClusterSpec } from '../../model/spec.ts';
import { hasCode, toReport } from '../../system/errors.ts';
import { repositoryOf } from '../../jobs/repository.ts';
import { withNamedCluster } from '../../common/client/cluster.ts';
import { lastKnownDocument, ownAgents } from '../../common/client/joined.ts';
import type { Control } from '../../common/control.ts';
import { listAgents, listClusters, readApplied } from '../../common/client/admin.ts';
import type { Finding } from './finding.ts';
import { readKey, requireUnexposed } from '../../backup/pack/key.ts';
import { isS3 } from '../../backup/s3/settings.ts';
import { formatBytes } from '../../common/units.ts';
import { isLow } from '../../members/disk-problems.ts';
import { statfs } from '../../system/paths/fs.ts';
import { archivesOf } from '../../contract/repositories.ts';

/** Warns about a repository's disk by the rule of the problem `disk-low`. Pure. */
export function spaceWarning(
  folder: string,
  { bavail, blocks, bsize }: { bavail: number; blocks: number; bsize: number },
): Omit<Finding, 'what'> | null {
  const freeBytes = bavail * bsize;
  if (!isLow({ freeBytes, totalBytes: blocks * bsize }, null, false)) return null;
  return {
    state: 'warn',
    found: `${folder} has only ${formatBytes(freeBytes)} free`,
    mend: 'enlarge its disk, or remove old backups with `pgorbit backup rm --keep N --repo REPOSITORY`',
  };
}

/** An agent of this machine answers at once, while a call to the cluster waits for a majority. */
async function specInForce(control: Control, name: string): Promise<ClusterSpec> {
  const known = await lastKnownDocument(control, await ownAgents(control.home, name));
  return (known ?? (await withNamedCluster(control, name, (one) => one.document()))).spec;
}

/** The specs of all clusters that this machine has a part in. */
export async function specsHere(control: Control): Promise<ClusterSpec[]> {
  const agents = await listAgents(control.home);
  const specs: ClusterSpec[] = [];
  for (const name of new Set([
    ...(await listClusters(control.home)),
    ...agents.map((one) => one.cluster),
  ])) {
    const spec = await specInForce(control, name).catch(
      async () => (await readApplied(control.home, name))?.spec,
    );
    if (spec != null) specs.push(spec);
  }
  return specs;
}

export async function checkRepositories(
  control: Control,
  specs: readonly ClusterSpec[],
): Promise<Omit<Finding, 'what'>> {
  const archives = new Map<string, ArchiveSettings>();
  for (const archive of specs.flatMap(({ groups }) => Object.values(groups).flatMap(archivesOf)))
    archives.set(archive.to, archive);
  // The agents do not get the key from the environment either.
  const plain = { ...control, env: { ...control.env, PGORBIT_BACKUP_KEY_FILE: undefined } };
  let lowSpace: Omit<Finding, 'what'> | null = null;
  for (const { to, packing } of archives.values()) {
    try {
      await repositoryOf(plain, to, { keyFile: packing?.keyFile ?? undefined });
      if (packing?.keyFile) requireUnexposed(await readKey(packing.keyFile));
      if (!isS3(to)) lowSpace ??= spaceWarning(to, await statfs(to));
    } catch (error) {
      const { message, hint } = toReport(error);
      // Another host may be the only one that is meant to reach the repository.
      return hasCode(error, 'no-such-backup')
        ? {
            state: 'warn',
            found: message,
            mend: 'mount it, if this machine is to archive or restore',
          }
        : { state: hasCode(error, 'backup-key') ? 'fail' : 'warn', found: message, mend: hint };
    }
  }
  if (lowSpace !== null) return lowSpace;
  const names = [...archives.keys()].join(', ');
  return { state: 'ok', found: names === '' ? 'no cluster here has one' : `${names} can be read` };
}
